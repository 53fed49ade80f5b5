//! Linux capabilities of a container's processes.

use super::input::ContainerError;
use super::node_support::NodeSupport;
use api::model::ContainerSpec;
use serde_json::{Value, json};

/// Names of all capabilities without `CAP_`, in the kernel's order: the position is the capability's number.
const NAMES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Docker's default capabilities.
const DEFAULT: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// Set of capabilities, one bit for each number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CapabilitySet(u64);

impl CapabilitySet {
    /// All capabilities that this version knows.
    pub const ALL: Self = Self((1 << NAMES.len()) - 1);

    /// Creates the set from the kernel's bits, as in `/proc/PID/status`.
    pub fn from_bits(bits: u64) -> Self {
        Self(bits & Self::ALL.0)
    }

    /// Returns true if the set has the capability, named without `CAP_`.
    pub fn has(self, name: &str) -> bool {
        number(name).is_some_and(|number| self.0 & (1 << number) != 0)
    }

    /// Returns the names as in an OCI configuration: `CAP_CHOWN`.
    fn names(self) -> Vec<String> {
        let own = NAMES.iter().enumerate();
        own.filter(|(number, _)| self.0 & (1 << number) != 0)
            .map(|(_, name)| format!("CAP_{name}"))
            .collect()
    }
}

/// Returns the number of a capability. Accepts any case, with and without `CAP_`.
fn number(name: &str) -> Option<usize> {
    let upper = name.to_ascii_uppercase();
    let short = upper.strip_prefix("CAP_").unwrap_or(&upper);
    NAMES.iter().position(|known| *known == short)
}

/// Returns the capabilities that the container's processes can have at most: Docker's defaults, changed by the service.
///
/// # Errors
/// When a capability doesn't exist, or this node doesn't have it.
pub(super) fn bounding(
    spec: &ContainerSpec,
    support: &NodeSupport,
) -> Result<CapabilitySet, ContainerError> {
    if spec.privileged {
        return Ok(support.capabilities);
    }
    let (adds_all, added) = parse("cap_add", &spec.cap_add)?;
    let (drops_all, dropped) = parse("cap_drop", &spec.cap_drop)?;
    let missing = CapabilitySet(added & !support.capabilities.0);
    if missing != CapabilitySet::default() {
        return Err(ContainerError::Setting {
            setting: "cap_add",
            cause: format!("this node can't grant {}", missing.names().join(", ")),
            cure: "use a newer kernel, or remove it".into(),
        });
    }
    let default = DEFAULT.iter().filter_map(|name| number(name));
    let default = default.fold(0, |bits, number| bits | 1 << number);
    Ok(CapabilitySet::from_bits(match (adds_all, drops_all) {
        (true, _) => support.capabilities.0 & !dropped,
        (false, true) => added,
        (false, false) => (default & support.capabilities.0 & !dropped) | added,
    }))
}

/// Returns all capabilities that this node can grant.
pub fn all_capabilities() -> runtime::oci::Capabilities {
    let names = NodeSupport::read().capabilities.names();
    let parse = |name: String| serde_json::from_value(name.into()).ok();
    names.into_iter().filter_map(parse).collect()
}

/// Returns true if the list contains `ALL`, and the bits of the other capabilities.
fn parse(setting: &'static str, names: &[String]) -> Result<(bool, u64), ContainerError> {
    let mut bits = 0;
    let mut all = false;
    for name in names {
        if name.eq_ignore_ascii_case("ALL") {
            all = true;
        } else if let Some(number) = number(name) {
            bits |= 1 << number;
        } else {
            return Err(ContainerError::Setting {
                setting,
                cause: format!("there is no capability {name:?}"),
                cure: "use a name from capabilities(7), such as NET_ADMIN, or ALL".into(),
            });
        }
    }
    Ok((all, bits))
}

/// Returns the capability sets of a process for the OCI configuration.
pub(super) fn sets(bounding: CapabilitySet, uid: u32) -> Value {
    let bounding = bounding.names();
    // Only root starts with capabilities. Others can gain them through a set-uid program.
    let own = if uid == 0 {
        bounding.clone()
    } else {
        Vec::new()
    };
    json!({ "bounding": bounding, "effective": own, "permitted": own, "inheritable": [], "ambient": [] })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounding(add: &[&str], drop: &[&str]) -> Result<Vec<String>, String> {
        let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let spec = ContainerSpec {
            cap_add: list(add),
            cap_drop: list(drop),
            ..ContainerSpec::default()
        };
        let support = NodeSupport {
            capabilities: CapabilitySet::from_bits(!(1 << 39)),
            ..NodeSupport::default()
        };
        super::bounding(&spec, &support)
            .map(CapabilitySet::names)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn capabilities_are_added_and_dropped_as_in_docker() {
        assert_eq!(bounding(&[], &[]).unwrap().len(), 14);
        let changed = bounding(&["net_admin"], &["CAP_MKNOD"]).unwrap();
        assert!(changed.contains(&"CAP_NET_ADMIN".into()));
        assert!(!changed.contains(&"CAP_MKNOD".into()));
        let only = bounding(&["CHOWN", "SYS_TIME"], &["all"]).unwrap();
        assert_eq!(only, ["CAP_CHOWN", "CAP_SYS_TIME"]);
        assert_eq!(bounding(&["ALL"], &["SYS_ADMIN"]).unwrap().len(), 39);
    }

    #[test]
    fn unknown_and_unavailable_capabilities_are_refused() {
        let unknown = bounding(&["NET_ADMINS"], &[]).unwrap_err();
        assert!(unknown.contains("cap_add") && unknown.contains("NET_ADMINS"));
        let missing = bounding(&["BPF"], &[]).unwrap_err();
        assert!(missing.contains("CAP_BPF"), "{missing}");
    }

    #[test]
    fn only_root_starts_with_capabilities() {
        let all = CapabilitySet::ALL;
        assert_eq!(sets(all, 7)["effective"], json!([]));
        assert_eq!(sets(all, 7)["bounding"].as_array().unwrap().len(), 41);
        assert_eq!(sets(all, 0)["effective"], sets(all, 0)["bounding"]);
    }
}
