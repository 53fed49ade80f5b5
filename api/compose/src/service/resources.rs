//! Limits and reservations: the keys of a service, such as `mem_limit`, and `deploy.resources`.

use crate::field::{Field, Report};
use crate::keys::{self, LIMITS, RESERVATIONS, RESOURCES};
use crate::quantity;
use api::model::{ContainerSpec, Resources};
use api::yaml::{Node, Value, shorten};

/// Smallest memory limit that a container can start with, the same as Docker's.
const MEMORY_MIN: u64 = 6 << 20;
/// Docker's default of `cpu_period` in microseconds.
const PERIOD_US: u64 = 100_000;
const ONLY_CGROUP_V1: &str = "ignored on nodes with cgroup v2, which has no such setting";

/// Reads one of the keys of the service `service`. Returns false for any other key.
pub(super) fn read(
    report: &mut Report<'_>,
    key: &Field<'_>,
    service: &Field<'_>,
    container: &mut ContainerSpec,
) -> bool {
    let to = &mut container.resources;
    match key.key {
        "mem_limit" => to.memory_bytes_max = memory(report, key),
        "mem_reservation" => {
            to.memory_bytes_reserved = quantity::bytes(report, key).filter(|n| *n > 0);
        }
        "memswap_limit" => to.memory_swap_bytes_max = swap(report, key),
        "mem_swappiness" => {
            // -1 is the node's own setting.
            let swappiness = key.number(report, -1_i64, 100);
            to.memory_swappiness = swappiness.and_then(|n| u32::try_from(n).ok());
            if to.memory_swappiness > Some(0) {
                report.warn(key, ONLY_CGROUP_V1);
            }
        }
        "cpus" => to.nano_cpus_max = quantity::cores(report, key).filter(|n| *n > 0),
        "cpu_shares" => {
            to.cpu_shares = key
                .number(report, 0, u64::from(u32::MAX))
                .filter(|n| *n > 0)
        }
        "cpu_quota" => {
            let quota = key.number(report, -1, i64::from(u32::MAX));
            let period = service.get("cpu_period").and_then(whole);
            if service.get("cpus").is_some() {
                report.refuse_with(
                    key,
                    "the limit is also set by cpus",
                    "remove one of the two",
                );
            } else if let Some(quota) = quota.and_then(|n| u64::try_from(n).ok()).filter(|n| *n > 0)
            {
                let period = period.filter(|n| *n > 0).unwrap_or(PERIOD_US);
                to.nano_cpus_max = Some(quota.saturating_mul(1_000_000_000) / period);
            }
        }
        // Used together with `cpu_quota`; alone it changes nothing.
        "cpu_period" => {
            key.number(report, 0, u64::from(u32::MAX));
        }
        "cpuset" => to.cpuset = cpuset(report, key),
        "pids_limit" => to.pids_max = pids(report, key),
        "oom_kill_disable" => {
            to.oom_kill_disable = key.flag(report).unwrap_or_default();
            if to.oom_kill_disable {
                report.warn(key, ONLY_CGROUP_V1);
            }
        }
        "oom_score_adj" => {
            let score = key.number(report, -1000, 1000);
            container.oom_score_adj = score.filter(|score| *score != 0);
        }
        "shm_size" => container.shm_size = quantity::bytes(report, key).filter(|n| *n > 0),
        "cgroup_parent" => {
            let parent = key.text(report, "the name of a cgroup");
            container.cgroup_parent = parent.filter(|text| !text.is_empty()).map(Into::into);
        }
        _ => return false,
    }
    true
}

/// Reads `deploy.resources`. Its values replace those of the service's own keys, with a notice if they differ.
pub(super) fn deploy(report: &mut Report<'_>, field: &Field<'_>, container: &mut ContainerSpec) {
    let to = &mut container.resources;
    for part in field.fields(report, "a mapping").unwrap_or_default() {
        if RESOURCES.is_unset(&part) {
            continue;
        }
        let known = match part.key {
            "limits" => &LIMITS,
            "reservations" => &RESERVATIONS,
            _ => {
                keys::refuse(report, &part, &RESOURCES);
                continue;
            }
        };
        for key in part.fields(report, "a mapping").unwrap_or_default() {
            if known.is_unset(&key) {
                continue;
            }
            match (part.key, key.key) {
                ("limits", "cpus") => {
                    let cpus = quantity::cores(report, &key);
                    replace(report, &key, &mut to.nano_cpus_max, cpus, "cpus");
                }
                ("limits", "memory") => {
                    let memory = memory(report, &key);
                    replace(report, &key, &mut to.memory_bytes_max, memory, "mem_limit");
                }
                ("limits", "pids") => {
                    let pids = pids(report, &key);
                    replace(report, &key, &mut to.pids_max, pids, "pids_limit");
                }
                ("reservations", "devices") => {
                    let requests = super::device_requests::read(report, &key);
                    container.device_requests.extend(requests);
                }
                ("reservations", "cpus") => {
                    to.nano_cpus_reserved = quantity::cores(report, &key).filter(|n| *n > 0);
                }
                ("reservations", "generic_resources") => {
                    to.generic = super::generic_resources::read(report, &key);
                }
                ("reservations", "memory") => {
                    let memory = quantity::bytes(report, &key).filter(|n| *n > 0);
                    let known = &mut to.memory_bytes_reserved;
                    replace(report, &key, known, memory, "mem_reservation");
                }
                _ => keys::refuse(report, &key, known),
            }
        }
    }
}

fn replace<T: Copy + PartialEq>(
    report: &mut Report<'_>,
    key: &Field<'_>,
    known: &mut Option<T>,
    new: Option<T>,
    other: &str,
) {
    if known.is_some() && *known != new {
        report.warn(key, format!("used instead of {other}, which differs"));
    }
    *known = new;
}

/// Refuses combinations that no container can start with.
pub(super) fn check(report: &mut Report<'_>, service: &Field<'_>, resources: &Resources) {
    if let (Some(most), Some(reserved)) =
        (resources.memory_bytes_max, resources.memory_bytes_reserved)
        && reserved > most
    {
        report.refuse_with(
            service,
            format!("{reserved} bytes of memory are reserved, but the limit is {most}"),
            "raise the limit, or lower the reservation",
        );
    }
    if let Some(swap) = resources
        .memory_swap_bytes_max
        .and_then(|n| u64::try_from(n).ok())
        && resources.memory_bytes_max.is_none_or(|most| swap < most)
    {
        report.refuse_with(
            service,
            "memswap_limit is the sum of memory and swap, so it must not be below the memory limit",
            "set mem_limit too, to the same value or less",
        );
    }
}

fn memory(report: &mut Report<'_>, key: &Field<'_>) -> Option<u64> {
    let bytes = quantity::bytes(report, key).filter(|n| *n > 0)?;
    if bytes < MEMORY_MIN {
        report.refuse_with(
            key,
            format!("{bytes} bytes are not enough memory for a container"),
            "use at least 6m; a number without a unit is in bytes",
        );
    }
    Some(bytes)
}

/// Reads the sum of memory and swap. -1 means unlimited, and 0 is the same as no value.
fn swap(report: &mut Report<'_>, key: &Field<'_>) -> Option<i64> {
    if let Value::Text(text) | Value::Number(text, _) = &key.node.value
        && text == "-1"
    {
        return Some(-1);
    }
    let bytes = quantity::bytes(report, key).filter(|n| *n > 0)?;
    i64::try_from(bytes).ok()
}

/// Reads a number of processes. 0 and -1 mean no limit.
fn pids(report: &mut Report<'_>, key: &Field<'_>) -> Option<u32> {
    let pids = key.number(report, -1, i64::from(u32::MAX))?;
    u32::try_from(pids).ok().filter(|n| *n > 0)
}

/// Reads a list of cores such as `0-2,4`.
fn cpuset(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let text = key
        .scalar(report, "cores such as 0-2,4")
        .filter(|text| !text.is_empty())?;
    let is_range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.trim().parse::<u16>(), last.trim().parse::<u16>()) {
            (Ok(first), Ok(last)) => first <= last,
            _ => false,
        }
    };
    if !text.split(',').all(is_range) {
        report.refuse_with(
            key,
            format!("{:?} is not a list of cores", shorten(&text)),
            "write their numbers, such as 0-2,4",
        );
    }
    Some(text.replace(' ', ""))
}

/// Returns a whole number, without reporting anything else.
fn whole(node: &Node) -> Option<u64> {
    match &node.value {
        Value::Number(_, Some(value)) => u64::try_from(*value).ok(),
        Value::Text(text) => text.parse().ok(),
        _ => None,
    }
}
