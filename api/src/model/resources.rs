//! Limits and reservations of a container's resources.

use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Resources of a container. An absent limit doesn't limit, and an absent reservation reserves nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct Resources {
    /// Maximum CPU time in billionths of a core: 1 500 000 000 is one and a half cores.
    pub nano_cpus_max: Option<u64>,
    /// Maximum memory in bytes.
    pub memory_bytes_max: Option<u64>,
    /// Maximum number of processes and threads.
    pub pids_max: Option<u32>,
    /// CPU time that the task's node must have free, in billionths of a core.
    pub nano_cpus_reserved: Option<u64>,
    /// Memory in bytes that the task's node must have free, and that the kernel leaves to the container.
    pub memory_bytes_reserved: Option<u64>,
    /// Other resources that the task's node must have free.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub generic: Vec<GenericResource>,
    /// CPU weight relative to other containers, on Docker's scale with 1024 as default.
    pub cpu_shares: Option<u64>,
    /// Cores that the container may use, such as `0-2,4`.
    pub cpuset: Option<String>,
    /// Maximum of memory and swap together in bytes; -1 for no limit of swap.
    pub memory_swap_bytes_max: Option<i64>,
    /// Tendency of the kernel to swap the container's memory, from 0 to 100.
    pub memory_swappiness: Option<u32>,
    /// Keeps the kernel from killing processes of the container when it reaches its memory limit.
    pub oom_kill_disable: bool,
}

/// Units of a resource that nodes declare and tasks reserve, such as licences or disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct GenericResource {
    /// Kind, such as `ssd`.
    pub kind: String,
    /// Number of units; 1 for a unit with a name.
    pub count: u64,
    /// Name of the unit; empty for units without names.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

impl GenericResource {
    /// Returns units without names.
    #[must_use]
    pub fn counted(kind: &str, count: u64) -> Self {
        Self {
            kind: kind.into(),
            count,
            name: String::new(),
        }
    }

    /// Returns one unit with a name.
    #[must_use]
    pub fn named(kind: &str, name: &str) -> Self {
        Self {
            kind: kind.into(),
            count: 1,
            name: name.into(),
        }
    }

    /// Returns the name, or else the number of units.
    #[must_use]
    pub fn value(&self) -> String {
        match self.name.is_empty() {
            true => self.count.to_string(),
            false => self.name.clone(),
        }
    }

    /// Returns an error message if the kind or the name can't be part of an environment variable.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let is_word = |text: &str| {
            let is_allowed = |c: char| c.is_ascii_graphic() && !"=,".contains(c);
            text.len() <= GENERIC_WORD_MAX && text.chars().all(is_allowed)
        };
        let is_valid = !self.kind.is_empty() && is_word(&self.kind) && is_word(&self.name);
        (!is_valid).then(|| {
            format!(
                "generic resource \"{:.40}={:.40}\" is not valid; use up to {GENERIC_WORD_MAX} ASCII characters for its kind \
                 and its name, without spaces, commas and equals signs",
                self.kind,
                self.value()
            )
        })
    }
}

/// Maximum length of the kind and of the name of a [`GenericResource`].
const GENERIC_WORD_MAX: usize = 128;

impl std::str::FromStr for GenericResource {
    type Err = String;

    /// Reads `KIND=COUNT` or `KIND=NAME`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('=').filter(|(_, value)| !value.is_empty());
        let (kind, value) = parts.ok_or("write KIND=COUNT or KIND=NAME, such as ssd=2")?;
        let resource = match value.parse::<i128>().map(u64::try_from) {
            Ok(Ok(count)) => Self::counted(kind, count),
            Ok(Err(_)) => return Err(format!("{value} is not a number of units")),
            Err(_) => Self::named(kind, value),
        };
        resource.problem().map_or(Ok(resource), Err)
    }
}

/// Returns the environment variables that tell a task its resources, such as `DOCKER_RESOURCE_SSD=a,b`.
pub fn generic_resource_env(resources: &[GenericResource]) -> impl Iterator<Item = String> {
    let mut values = std::collections::BTreeMap::<_, Vec<_>>::new();
    for resource in resources {
        let of_kind = values.entry(resource.kind.to_uppercase()).or_default();
        of_kind.push(resource.value());
    }
    let variables = values.into_iter();
    variables.map(|(kind, values)| format!("DOCKER_RESOURCE_{kind}={}", values.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generic_resources_are_read_and_become_variables() {
        let read = ["ssd=2", "gpu=a", "gpu=b"].map(|text| text.parse().unwrap());
        let env: Vec<_> = generic_resource_env(&read).collect();
        assert_eq!(env, ["DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=2"]);
        for wrong in ["ssd", "ssd=", "=1", "ssd=-1", "a b=1", "gpu=a,b"] {
            assert!(wrong.parse::<GenericResource>().is_err(), "{wrong}");
        }
    }
}
