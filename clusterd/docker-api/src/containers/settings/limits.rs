//! Settings that `docker update` can change: limits and the restart policy.

use super::given;
use crate::protocol::{ApiError, Result, refuse_unknown, typed};
use api::model::Resources;
use engine::{Config, RestartPolicy};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The kernel's default period of a CPU quota, in microseconds.
const CPU_PERIOD_US: u64 = 100_000;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Limits {
    memory: u64,
    memory_reservation: u64,
    memory_swap: i64,
    memory_swappiness: Option<i64>,
    oom_kill_disable: bool,
    #[serde(alias = "NanoCPUs")]
    nano_cpus: u64,
    cpu_quota: i64,
    cpu_period: u64,
    cpu_shares: u64,
    cpuset_cpus: String,
    pids_limit: i64,
}

impl Limits {
    /// Sets the limits that are given, and keeps the others.
    pub fn apply(self, to: &mut Resources) {
        let period = given(self.cpu_period).unwrap_or(CPU_PERIOD_US);
        let quota = u64::try_from(self.cpu_quota)
            .unwrap_or(0)
            .saturating_mul(1_000_000_000)
            / period;
        to.nano_cpus_max = given(self.nano_cpus).or(given(quota)).or(to.nano_cpus_max);
        to.cpu_shares = given(self.cpu_shares).or(to.cpu_shares);
        to.cpuset = given(self.cpuset_cpus).or(to.cpuset.take());
        to.memory_bytes_max = given(self.memory).or(to.memory_bytes_max);
        to.memory_bytes_reserved = given(self.memory_reservation).or(to.memory_bytes_reserved);
        to.memory_swap_bytes_max = given(self.memory_swap).or(to.memory_swap_bytes_max);
        to.memory_swappiness = self
            .memory_swappiness
            .and_then(|value| value.try_into().ok())
            .or(to.memory_swappiness);
        to.oom_kill_disable |= self.oom_kill_disable;
        to.pids_max = self
            .pids_limit
            .try_into()
            .ok()
            .and_then(given)
            .or(to.pids_max);
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Restart {
    name: String,
    maximum_retry_count: u32,
}

impl Restart {
    pub fn convert(&self) -> Result<Option<RestartPolicy>> {
        Ok(Some(match self.name.as_str() {
            "" => return Ok(None),
            "no" => RestartPolicy::No,
            "always" => RestartPolicy::Always,
            "unless-stopped" => RestartPolicy::UnlessStopped,
            "on-failure" => RestartPolicy::OnFailure(self.maximum_retry_count),
            other => {
                return Err(ApiError::invalid(format!(
                    "invalid restart policy {other:?}; use no, always, unless-stopped or on-failure"
                )));
            }
        }))
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct UpdateBody {
    restart_policy: Restart,
    #[serde(flatten)]
    limits: Limits,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

/// A checked request of `/containers/X/update`.
pub(crate) struct Update {
    restart: Option<RestartPolicy>,
    limits: Limits,
}

impl Update {
    pub fn parse(request: Value) -> Result<Self> {
        let UpdateBody {
            restart_policy,
            limits,
            rest,
        } = typed(&request)?;
        refuse_unknown("Update", &rest)?;
        if limits.pids_limit < 0 || limits.cpu_quota < 0 {
            return Err(ApiError::invalid(
                "clusterd can't remove PidsLimit or CpuQuota from a container; set a high limit",
            ));
        }
        Ok(Self {
            restart: restart_policy.convert()?,
            limits,
        })
    }

    pub fn apply(self, config: &mut Config) {
        config.restart = self.restart.unwrap_or(config.restart);
        self.limits.apply(&mut config.spec.resources);
    }
}
