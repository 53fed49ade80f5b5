//! Section `linux.resources` of the OCI configuration: limits of the container's cgroup.

use super::devices;
use super::input::{ContainerError, ContainerInput};
use super::node_support::NodeSupport;
use api::model::Resources;
use serde_json::{Value, json};

/// Period of the CPU quota in microseconds; the kernel's default.
const CPU_PERIOD_US: u64 = 100_000;

pub(super) fn resources(input: &ContainerInput<'_>) -> Result<Value, ContainerError> {
    let mut resources = limits(&input.spec.resources, input.support)?;
    // A rehearsal gets a limit on any node. It can do without, because the kernel kills it first.
    if input.support.lacks_memory_controller && input.spec.is_background() {
        resources["memory"] = Value::Null;
    }
    resources["devices"] = json!(devices::rules(input.spec, input.devices)?);
    Ok(resources)
}

/// Returns the limits of a container's cgroup on this node, without the rules for devices.
///
/// # Errors
/// When the limits contradict each other, or this node can't apply one.
pub fn cgroup_limits(
    resources: &Resources,
) -> Result<runtime::oci::LinuxResources, ContainerError> {
    Ok(serde_json::from_value(limits(
        resources,
        &NodeSupport::read(),
    )?)?)
}

fn limits(limits: &Resources, support: &NodeSupport) -> Result<Value, ContainerError> {
    let mut resources = json!({});
    if let Some(memory) = memory(limits, support)? {
        resources["memory"] = memory;
    }
    if support.cgroup_v2 && support.swap_limit && forbids_swap(limits) {
        // libcgroups computes this value from the section `memory`, but only if the memory has a limit.
        resources["unified"] = json!({ "memory.swap.max": "0" });
    }
    if let Some(nano_cpus) = limits.nano_cpus_max {
        let quota = u128::from(nano_cpus) * u128::from(CPU_PERIOD_US) / 1_000_000_000;
        // The kernel refuses quotas below 1 ms.
        let quota = u64::try_from(quota.max(1_000)).unwrap_or(u64::MAX);
        resources["cpu"] = json!({ "quota": quota, "period": CPU_PERIOD_US });
    }
    // A weight is no limit, and copies of stacks get one on any node. Docker drops it too.
    if let Some(shares) = limits.cpu_shares.filter(|_| !support.lacks_cpu_controller) {
        resources["cpu"]["shares"] = json!(shares);
    }
    if let Some(cores) = &limits.cpuset {
        resources["cpu"]["cpus"] = json!(cores);
    }
    if let Some(pids) = limits.pids_max {
        resources["pids"] = json!({ "limit": pids });
    }
    Ok(resources)
}

/// Returns true if the container gets no swap with cgroup v2.
fn forbids_swap(limits: &Resources) -> bool {
    match limits.memory_swap_bytes_max {
        None | Some(0) => limits.memory_swappiness == Some(0),
        Some(both) => u64::try_from(both).is_ok_and(|both| limits.memory_bytes_max == Some(both)),
    }
}

/// Returns the limits of memory and swap, or `None` if there are none.
fn memory(limits: &Resources, support: &NodeSupport) -> Result<Option<Value>, ContainerError> {
    let refuse = |setting: &'static str, cause: &str, cure: &str| {
        Err(ContainerError::Setting {
            setting,
            cause: cause.into(),
            cure: cure.into(),
        })
    };
    let max = limits.memory_bytes_max;
    let swap = match (max, limits.memory_swap_bytes_max) {
        (_, None | Some(0)) if limits.memory_swappiness == Some(0) && support.cgroup_v2 => max,
        // The container may use as much swap as memory, the same as in Docker.
        (_, None | Some(0)) => max.map(|max| max.saturating_mul(2)),
        (None, Some(1..)) => {
            return refuse(
                "memswap_limit",
                "it limits memory and swap together, and the memory has no limit",
                "set mem_limit too",
            );
        }
        (Some(max), Some(both @ 1..)) if both.unsigned_abs() < max => {
            return refuse(
                "memswap_limit",
                "it limits memory and swap together, and is below the memory limit",
                "raise it to mem_limit or above",
            );
        }
        (_, Some(both)) => u64::try_from(both).ok(),
    };
    let is_unlimited = limits.memory_swap_bytes_max.is_some_and(|both| both < 0);
    if limits.memory_swap_bytes_max > Some(0) && !support.swap_limit && support.swap {
        return refuse(
            "memswap_limit",
            "the node's kernel doesn't count swap",
            "start it with the parameter swapaccount=1, or remove the limit",
        );
    }
    let mut memory = json!({});
    let number = |value: u64| json!(i64::try_from(value).unwrap_or(i64::MAX));
    if let Some(max) = max {
        memory["limit"] = number(max);
    }
    if let Some(reserved) = limits.memory_bytes_reserved {
        memory["reservation"] = number(reserved);
    }
    if support.swap_limit && max.is_some() {
        match swap {
            _ if is_unlimited => memory["swap"] = json!(-1),
            Some(swap) => memory["swap"] = number(swap),
            None => {}
        }
    }
    if !support.cgroup_v2
        && let Some(swappiness) = limits.memory_swappiness
    {
        memory["swappiness"] = json!(swappiness);
    }
    let is_empty = memory.as_object().is_none_or(serde_json::Map::is_empty);
    Ok((!is_empty).then_some(memory))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn support(cgroup_v2: bool) -> NodeSupport {
        NodeSupport {
            cgroup_v2,
            swap_limit: true,
            swap: true,
            ..NodeSupport::default()
        }
    }

    #[test]
    fn memory_limits_include_as_much_swap() {
        let limits = Resources {
            memory_bytes_max: Some(64 * MIB),
            memory_bytes_reserved: Some(32 * MIB),
            ..Resources::default()
        };
        assert_eq!(
            memory(&limits, &support(true)).unwrap(),
            Some(json!({ "limit": 64 * MIB, "reservation": 32 * MIB, "swap": 128 * MIB }))
        );
        let without_swap = NodeSupport::default();
        assert_eq!(
            memory(&limits, &without_swap).unwrap(),
            Some(json!({ "limit": 64 * MIB, "reservation": 32 * MIB }))
        );
        let unlimited = Resources {
            memory_swap_bytes_max: Some(-1),
            ..limits
        };
        let memory = memory(&unlimited, &support(false)).unwrap().unwrap();
        assert_eq!(memory["swap"], json!(-1));
        assert_eq!(
            super::memory(&Resources::default(), &support(false)).unwrap(),
            None
        );
    }

    #[test]
    fn no_swap_is_written_as_zero_with_cgroup_v2() {
        for (max, both, swappiness, is_zero) in [
            (Some(MIB), Some(1 << 20), None, true),
            (Some(MIB), None, Some(0), true),
            (None, None, Some(0), true),
            (Some(MIB), None, None, false),
            (Some(MIB), Some(2 << 20), None, false),
            (None, Some(-1), None, false),
        ] {
            let given = Resources {
                memory_bytes_max: max,
                memory_swap_bytes_max: both,
                memory_swappiness: swappiness,
                ..Resources::default()
            };
            let v2 = limits(&given, &support(true)).unwrap();
            assert_eq!(
                v2["unified"]["memory.swap.max"] == "0",
                is_zero,
                "{given:?}"
            );
            assert!(limits(&given, &support(false)).unwrap()["unified"].is_null());
        }
    }

    #[test]
    fn settings_of_cgroup_v1_are_ignored_with_v2() {
        let old = Resources {
            memory_swappiness: Some(10),
            oom_kill_disable: true,
            ..Resources::default()
        };
        let v1 = memory(&old, &support(false)).unwrap();
        assert_eq!(v1, Some(json!({ "swappiness": 10 })));
        assert_eq!(memory(&old, &support(true)).unwrap(), None);
    }

    #[test]
    fn a_limit_of_memory_and_swap_below_that_of_memory_is_refused() {
        let refused = |limits: Resources, support: NodeSupport| {
            memory(&limits, &support).unwrap_err().to_string()
        };
        let small = Resources {
            memory_bytes_max: Some(64 * MIB),
            memory_swap_bytes_max: Some(1),
            ..Resources::default()
        };
        assert!(refused(small, support(false)).contains("below the memory limit"));
    }
}
