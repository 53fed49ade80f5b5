//! Networks of a stack: which of them a deploy creates, keeps or refuses.

use super::Plan;
use crate::{lookup, networks};
use api::message;
use api::model::{Network, NetworkId, NetworkSpec, StackSpec};
use api::state::Op;
use std::collections::{BTreeMap, BTreeSet};

impl Plan {
    /// Creates the missing networks and returns the ids of all that services may refer to.
    pub fn networks(
        &mut self,
        spec: &StackSpec,
        new_id: &mut impl FnMut() -> u128,
    ) -> BTreeMap<String, NetworkId> {
        let mut ids = BTreeMap::new();
        let used: BTreeSet<&String> = spec
            .services
            .values()
            .flat_map(|service| service.networks.keys())
            .collect();
        for name in spec
            .external_networks
            .iter()
            .filter(|name| used.contains(name))
        {
            match self.state.network_by_name(name) {
                Some(network) => drop(ids.insert(name.clone(), network.id)),
                None => {
                    let names = self.state.networks().values().map(|n| n.spec.name.as_str());
                    let hint = lookup::nearest(name, names).map(|near| format!(", or name {near}"));
                    self.problems.push(message!(
                        "network {name} is external and does not exist:";
                        "create it with {command}{}", hint.unwrap_or_default() => network_create(&name)
                    ));
                }
            }
        }
        for (name, wanted) in spec.networks.iter().filter(|(name, _)| used.contains(name)) {
            let id = match self.state.network_by_name(name).cloned() {
                Some(there) => self.kept_network(&there, wanted),
                None => self.new_network(wanted, NetworkId(new_id())),
            };
            ids.extend(id.map(|id| (name.clone(), id)));
        }
        ids
    }

    /// Returns the id of an existing network if the stack can go on using it.
    fn kept_network(&mut self, there: &Network, wanted: &NetworkSpec) -> Option<NetworkId> {
        let name = &wanted.name;
        if there.spec.stack != wanted.stack {
            let owner = there.spec.stack.as_ref().map_or_else(
                || "belongs to no stack".to_owned(),
                |stack| format!("belongs to stack {stack}"),
            );
            self.problems.push(message!("network {name} exists already and {owner}: declare it `external: true`, or use another name"));
            return None;
        }
        let is_shared = self.state.services().values().any(|other| {
            other.spec.stack != wanted.stack
                && other
                    .spec
                    .template
                    .networks
                    .iter()
                    .any(|on| on.network == there.id)
        });
        let changed = difference(&there.spec, wanted);
        if let Some(changed) = changed {
            let cure = match is_shared {
                true => "undo that change, because other stacks use the network",
                false => "remove the stack first, or use another name",
            };
            self.problems.push(message!(
                "network {name} can't be changed after its creation ({changed}): {cure}"
            ));
            return None;
        }
        let later = match later_setting(&there.spec, wanted) {
            Some(setting) => {
                let rest = match is_shared {
                    true => "because other stacks use the network".to_owned(),
                    false => format!("or give the network another name, such as `name: {name}2`"),
                };
                self.skipped.push(message!(
                    "network {name} can't be changed after its creation ({setting})";
                    "undo that change, {rest}"
                ));
                " (other ip_range, reserved addresses, mtu or IPv6: they apply once the stack is removed and deployed again)"
            }
            None => "",
        };
        self.reply.unchanged.push(format!("network {name}{later}"));
        Some(there.id)
    }

    pub(super) fn new_network(&mut self, wanted: &NetworkSpec, id: NetworkId) -> Option<NetworkId> {
        match networks::allocated(&self.state, id, wanted) {
            Ok(network) => {
                let made = self.push(Op::CreateNetwork(Box::new(network)));
                if made {
                    self.reply.created.push(format!("network {}", wanted.name));
                }
                made.then_some(id)
            }
            Err(refusal) => {
                self.problems.push(refusal.text);
                None
            }
        }
    }
}

/// Returns the first setting that differs and that an existing network keeps. Earlier releases accepted these without effect,
/// so a deploy by hand goes on.
fn later_setting(there: &NetworkSpec, wanted: &NetworkSpec) -> Option<&'static str> {
    // All fields are named, so that no new one is skipped. `difference` compares the other settings of a file.
    #[rustfmt::skip]
    let NetworkSpec {
        ip_range, reserved, mtu, ipv6, subnet6,
        name: _, stack: _, labels: _, subnet: _, internal: _, attachable: _, encrypted: _, docker_form: _,
    } = wanted;
    [
        (there.ip_range != *ip_range, "ip_range"),
        (there.reserved != *reserved, "reserved addresses"),
        (there.mtu != *mtu, "mtu"),
        (
            there.ipv6 != *ipv6 || (*ipv6 && there.subnet6 != *subnet6),
            "IPv6",
        ),
    ]
    .into_iter()
    .find_map(|(differs, setting)| differs.then_some(setting))
}

/// Returns the settings that differ and can't be changed, or `None` if there are none.
fn difference(there: &NetworkSpec, wanted: &NetworkSpec) -> Option<String> {
    let mut changes = Vec::new();
    if there.subnet != wanted.subnet {
        let show = |subnet: Option<ipnet::Ipv4Net>| {
            subnet.map_or_else(|| "any".to_owned(), |subnet| subnet.to_string())
        };
        changes.push(format!(
            "subnet {} to {}",
            show(there.subnet),
            show(wanted.subnet)
        ));
    }
    if there.internal != wanted.internal {
        changes.push(format!(
            "internal {} to {}",
            there.internal, wanted.internal
        ));
    }
    if there.encrypted != wanted.encrypted {
        changes.push(format!(
            "encrypted {} to {}",
            there.encrypted, wanted.encrypted
        ));
    }
    if there.attachable != wanted.attachable {
        changes.push(format!(
            "attachable {} to {}",
            there.attachable, wanted.attachable
        ));
    }
    if there.labels != wanted.labels {
        changes.push("labels".to_owned());
    }
    (!changes.is_empty()).then(|| changes.join(", "))
}
