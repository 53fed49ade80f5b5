//! Settings that `docker update` can change: limits and the restart policy.

use super::{given, or_empty, read_back};
use crate::protocol::{ApiError, Result};
use api::model::Resources;
use docker_types::host_config::{self, HostConfig};
use engine::{Config, RestartPolicy};

/// The kernel's default period of a CPU quota, in microseconds.
const CPU_PERIOD_US: u64 = 100_000;

/// Returns the CPU limit that a quota stands for, in billionths of a core.
pub(super) fn nano_cpus_of_quota(host: &HostConfig) -> Option<u64> {
    let quota = u64::try_from(host.cpu_quota).ok()?;
    given(quota.saturating_mul(1_000_000_000) / given(host.cpu_period).unwrap_or(CPU_PERIOD_US))
}

/// Sets the limits that are given, and keeps the others.
pub(super) fn apply(host: &HostConfig, to: &mut Resources) {
    let unsigned = |value: Option<i64>| u32::try_from(value?).ok();
    to.nano_cpus_max = given(host.nano_cpus)
        .or(nano_cpus_of_quota(host))
        .or(to.nano_cpus_max);
    to.cpu_shares = given(host.cpu_shares).or(to.cpu_shares);
    to.cpuset = given(host.cpuset_cpus.clone()).or(to.cpuset.take());
    to.memory_bytes_max = given(host.memory).or(to.memory_bytes_max);
    to.memory_bytes_reserved = given(host.memory_reservation).or(to.memory_bytes_reserved);
    to.memory_swap_bytes_max = given(host.memory_swap).or(to.memory_swap_bytes_max);
    to.memory_swappiness = unsigned(host.memory_swappiness).or(to.memory_swappiness);
    to.oom_kill_disable |= host.oom_kill_disable == Some(true);
    to.pids_max = unsigned(host.pids_limit).and_then(given).or(to.pids_max);
}

/// Returns a warning for each limit that is stored and has no effect. dockerd does the same if the kernel lacks one.
pub(super) fn warnings(host: &HostConfig) -> Vec<String> {
    let is_v2 = runtime::is_cgroup_v2();
    let are_set = [
        (
            "MemorySwappiness",
            is_v2 && host.memory_swappiness > Some(0),
        ),
        (
            "OomKillDisable",
            is_v2 && host.oom_kill_disable == Some(true),
        ),
        ("CpusetMems", !host.cpuset_mems.is_empty()),
        ("CpuRealtimePeriod", host.cpu_realtime_period != 0),
        ("CpuRealtimeRuntime", host.cpu_realtime_runtime != 0),
        ("KernelMemory", host.kernel_memory != 0),
        ("KernelMemoryTCP", host.kernel_memory_tcp != 0),
        ("BlkioWeight", host.blkio_weight != 0),
        (
            "BlkioWeightDevice",
            !or_empty(&host.blkio_weight_device).is_empty(),
        ),
        (
            "BlkioDeviceReadBps",
            !or_empty(&host.blkio_device_read_bps).is_empty(),
        ),
        (
            "BlkioDeviceWriteBps",
            !or_empty(&host.blkio_device_write_bps).is_empty(),
        ),
        (
            "BlkioDeviceReadIOps",
            !or_empty(&host.blkio_device_read_iops).is_empty(),
        ),
        (
            "BlkioDeviceWriteIOps",
            !or_empty(&host.blkio_device_write_iops).is_empty(),
        ),
        ("CpuCount", host.cpu_count != 0),
        ("CpuPercent", host.cpu_percent != 0),
        ("IOMaximumIOps", host.io_maximum_iops != 0),
        ("IOMaximumBandwidth", host.io_maximum_bandwidth != 0),
    ];
    let set = are_set.into_iter().filter(|(_, is_set)| *is_set);
    set.map(|(field, _)| format!("HostConfig.{field} has no effect in clusterd"))
        .collect()
}

pub(super) fn restart_policy(policy: &host_config::RestartPolicy) -> Result<Option<RestartPolicy>> {
    Ok(Some(match policy.name.as_str() {
        "" => return Ok(None),
        "no" => RestartPolicy::No,
        "always" => RestartPolicy::Always,
        "unless-stopped" => RestartPolicy::UnlessStopped,
        "on-failure" => RestartPolicy::OnFailure(policy.maximum_retry_count),
        other => {
            return Err(ApiError::invalid(format!(
                "invalid restart policy: unknown policy '{other}'; use no, always, unless-stopped or on-failure"
            )));
        }
    }))
}

/// A checked request of `/containers/X/update`.
pub(crate) struct Update {
    restart: Option<RestartPolicy>,
    limits: HostConfig,
}

impl Update {
    pub fn new(limits: HostConfig) -> Result<Self> {
        Ok(Self {
            restart: restart_policy(&limits.restart_policy)?,
            limits,
        })
    }

    pub fn warnings(&self) -> Vec<String> {
        warnings(&self.limits)
    }

    pub fn apply(self, config: &mut Config) {
        let (mut new, mut request) = (self.limits, read_back::request(config));
        let old = &mut request.host_config;
        if new.pids_limit.is_some_and(|limit| limit <= 0) {
            config.spec.resources.pids_max = None;
        }
        if new.cpu_quota < 0 {
            config.spec.resources.nano_cpus_max = None;
        }
        if new.nano_cpus != 0 {
            (old.cpu_quota, old.cpu_period) = (0, 0);
        } else if new.cpu_quota != 0 || new.cpu_period != 0 {
            // A quota and its period can change one at a time.
            new.cpu_quota = given(new.cpu_quota).unwrap_or(old.cpu_quota);
            new.cpu_period = given(new.cpu_period).unwrap_or(old.cpu_period);
            (old.cpu_quota, old.cpu_period, old.nano_cpus) = (new.cpu_quota, new.cpu_period, 0);
        }
        config.restart = self.restart.unwrap_or(config.restart);
        apply(&new, &mut config.spec.resources);
        replace(&mut old.cpuset_mems, new.cpuset_mems);
        replace(&mut old.cpu_realtime_period, new.cpu_realtime_period);
        replace(&mut old.cpu_realtime_runtime, new.cpu_realtime_runtime);
        replace(&mut old.kernel_memory, new.kernel_memory);
        replace(&mut old.kernel_memory_tcp, new.kernel_memory_tcp);
        replace(&mut old.blkio_weight, new.blkio_weight);
        read_back::store(&request, config);
    }
}

fn replace<T: Default + PartialEq>(old: &mut T, new: T) {
    if let Some(new) = given(new) {
        *old = new;
    }
}
