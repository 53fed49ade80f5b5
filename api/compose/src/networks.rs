//! `networks:`, the networks that the file declares.

mod driver;
mod ipam;

use super::external;
use super::field::{Field, Report};
use super::keys::{self, NETWORK};
use super::names;
use api::model::NetworkSpec;
use api::yaml::shorten;
use std::collections::BTreeMap;

/// Key of the network of the services that name none.
pub(super) const DEFAULT: &str = "default";
/// Key of the network that stands for Docker's default bridge. As under Docker, its services reach each other, and only the published
/// ports of the stack's other services.
pub(super) const BRIDGE: &str = "default-bridge";

/// Networks that Docker makes on each machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Predefined {
    /// The node's own interfaces.
    Host,
    /// The loopback interface only.
    None,
    /// Replaced by the stack's network [`BRIDGE`].
    Bridge,
}

/// The declared networks.
pub(super) struct Networks {
    /// Full names by key; `None` if the section could not be read.
    keys: Option<BTreeMap<String, String>>,
    /// External networks that stand for one of Docker's own, by key.
    predefined: BTreeMap<String, Predefined>,
    /// Networks of the stack, by full name.
    pub own: BTreeMap<String, NetworkSpec>,
    /// Full names of external networks.
    pub external: Vec<String>,
}

impl Networks {
    pub fn none() -> Self {
        Self {
            keys: Some(BTreeMap::new()),
            predefined: BTreeMap::new(),
            own: BTreeMap::new(),
            external: Vec::new(),
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains_key(key))
    }

    pub fn keys(&self) -> Vec<&String> {
        let own = self.keys.iter().flat_map(BTreeMap::keys);
        own.chain(self.predefined.keys()).collect()
    }

    /// Returns the network of Docker that a key stands for.
    pub fn predefined(&self, key: &str) -> Option<Predefined> {
        self.predefined.get(key).copied()
    }

    /// Returns the full name of a declared network, or of the default network.
    pub fn full_name(&self, key: &str, stack: &str) -> String {
        let declared = self.keys.as_ref().and_then(|keys| keys.get(key));
        declared
            .cloned()
            .unwrap_or_else(|| format!("{stack}_{key}"))
    }

    pub fn is_taken(&self, full: &str) -> bool {
        self.own.contains_key(full) || self.external.iter().any(|name| name == full)
    }
}

/// Reads `networks:`.
pub(super) fn read(report: &mut Report<'_>, section: &Field<'_>, stack: &str) -> Networks {
    let mut networks = Networks::none();
    if section.is_null() {
        return networks;
    }
    let Some(fields) = section.fields(report, "a mapping of networks") else {
        networks.keys = None;
        return networks;
    };
    for field in fields {
        let (mut spec, is_external) = read_one(report, &field);
        let name = if spec.name.is_empty() {
            field.key
        } else {
            &spec.name
        };
        let predefined = match name {
            "host" => Some(Predefined::Host),
            "none" => Some(Predefined::None),
            "bridge" => Some(Predefined::Bridge),
            _ => None,
        };
        if let Some(predefined) = predefined.filter(|_| is_external) {
            networks.predefined.insert(field.key.into(), predefined);
            continue;
        }
        if spec.name.is_empty() {
            spec.name = if is_external {
                field.key.into()
            } else {
                format!("{stack}_{}", field.key)
            };
        }
        if let Err(problem) = names::check_network(&spec.name) {
            report.refuse(&field, problem);
        }
        if networks.is_taken(&spec.name) {
            report.refuse(
                &field,
                format!(
                    "another network in this file is also named {:?}; rename one of them",
                    shorten(&spec.name)
                ),
            );
        }
        networks
            .keys
            .get_or_insert_default()
            .insert(field.key.into(), spec.name.clone());
        if is_external {
            networks.external.push(spec.name);
        } else {
            spec.stack = Some(stack.into());
            networks.own.insert(spec.name.clone(), spec);
        }
    }
    networks
}

/// Returns a network and whether it is external. The name is empty if the file gives none.
fn read_one(report: &mut Report<'_>, field: &Field<'_>) -> (NetworkSpec, bool) {
    let mut spec = NetworkSpec::default();
    if field.is_null() {
        return (spec, false);
    }
    let Some(fields) = field.fields(report, "a mapping or no value") else {
        return (spec, false);
    };
    let outside = external::read(report, &fields, &mut spec.name);
    let mut ignored = Vec::new();
    for key in fields {
        if NETWORK.is_unset(&key) {
            continue;
        }
        match key.key {
            "external" => {}
            "name" => spec.name = key.text(report, "a name").unwrap_or_default().into(),
            known if outside && NETWORK.honoured.contains(&known) => ignored.push(known),
            "driver" => driver::check(report, &key),
            "driver_opts" => driver::options(report, &key, &mut spec),
            "internal" => spec.internal = key.flag(report).unwrap_or_default(),
            "attachable" => spec.attachable = key.flag(report).unwrap_or_default(),
            "enable_ipv4" => {
                if key.flag(report) == Some(false) {
                    report.refuse_with(&key, "all networks have IPv4 addresses", "remove this key");
                }
            }
            "enable_ipv6" => spec.ipv6 = key.flag(report).unwrap_or_default(),
            "labels" => spec.labels = super::labels::read(report, &key),
            "ipam" => ipam::read(report, &key, &mut spec),
            _ => keys::refuse(report, &key, &NETWORK),
        }
    }
    if !spec.ipv6 && spec.subnet6.take().is_some() {
        report.warn(
            field,
            "the IPv6 subnet is ignored without enable_ipv6: true",
        );
    }
    external::ignore(report, field, &ignored);
    (spec, outside)
}
