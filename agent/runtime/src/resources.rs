//! Resources of a running container: use, limits, and pausing.

use crate::cgroup;
use crate::client::{Runtime, run_blocking};
use crate::container_dir::{CONFIG, START, StartRecord};
use crate::error::{Error, IoContext, Result};
use crate::oci;
use libcgroups::common::{CgroupConfig, CgroupManager, ControllerOpt, create_cgroup_manager};
use std::collections::BTreeMap;
use std::{fs, io};

/// Length of the clock tick in which the kernel reports some times.
pub const TICK_NS: u64 = 10_000_000;

/// Counters of a container's cgroups. One that the kernel doesn't have is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    pub cpu_ns: u64,
    pub cpu_user_ns: u64,
    pub cpu_kernel_ns: u64,
    pub memory_bytes: u64,
    pub memory_bytes_max: Option<u64>,
    /// Content of the kernel's `memory.stat`.
    pub memory_details: BTreeMap<String, u64>,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub processes: u64,
}

impl Usage {
    /// Parses the files of cgroup v1 or v2. `read` returns an empty text for a missing file.
    pub(crate) fn parse(read: impl Fn(&str) -> String) -> Self {
        let number = |file| read(file).trim().parse::<u64>().ok();
        let table = |file| -> BTreeMap<String, u64> {
            let row = |line: &str| {
                let (key, value) = line.split_once(' ')?;
                Some((key.to_owned(), value.parse().ok()?))
            };
            read(file).lines().filter_map(row).collect()
        };
        let (ticks, micros) = (table("cpuacct.stat"), table("cpu.stat"));
        let cpu = |kind: &str| match ticks.get(kind) {
            Some(ticks) => ticks * TICK_NS,
            None => micros
                .get(&format!("{kind}_usec"))
                .map_or(0, |us| us * 1000),
        };
        let disks = read("io.stat") + &read("blkio.throttle.io_service_bytes");
        let transferred = |keys: [&str; 2]| {
            let values = keys.iter().flat_map(|key| disks.split(key).skip(1));
            values
                .filter_map(|rest| rest.split_whitespace().next()?.parse::<u64>().ok())
                .sum()
        };
        Self {
            cpu_ns: number("cpuacct.usage").unwrap_or_else(|| cpu("usage")),
            cpu_user_ns: cpu("user"),
            cpu_kernel_ns: cpu("system"),
            memory_bytes: number("memory.current")
                .or_else(|| number("memory.usage_in_bytes"))
                .unwrap_or(0),
            memory_bytes_max: number("memory.max").or_else(|| number("memory.limit_in_bytes")),
            memory_details: table("memory.stat"),
            read_bytes: transferred(["rbytes=", "Read "]),
            written_bytes: transferred(["wbytes=", "Write "]),
            processes: number("pids.current").unwrap_or(0),
        }
    }
}

/// These methods fail if the container doesn't run.
impl Runtime {
    /// Reads a container's counters.
    pub fn usage(&self, id: &str) -> Result<Usage> {
        let cgroups = self.running(id)?.cgroups;
        Ok(Usage::parse(|file| {
            cgroups
                .iter()
                .find_map(|dir| fs::read_to_string(dir.join(file)).ok())
                .unwrap_or_default()
        }))
    }

    /// Returns the ids that a container's processes have on the node.
    pub fn processes(&self, id: &str) -> Result<Vec<i32>> {
        Ok(cgroup::processes(&self.running(id)?.cgroups))
    }

    /// Returns the configuration with which a container was started.
    pub fn config(&self, id: &str) -> Result<oci::Spec> {
        self.container_dir(id)
            .read(CONFIG)?
            .ok_or_else(|| Error::NotRunning(id.to_owned()))
    }

    /// Pauses or continues all processes of a container.
    pub fn set_paused(&self, id: &str, paused: bool) -> Result<()> {
        self.set_freezer(id, &self.running(id)?.cgroups, paused)
            .context(|| format!("container {id}: can't use the kernel's freezer"))
    }

    /// Changes the limits of a container. Those that `limits` doesn't have stay.
    pub async fn set_limits(&self, id: &str, limits: oci::LinuxResources) -> Result<()> {
        let start: Option<StartRecord> = self.container_dir(id).read(START)?;
        let spec = start.ok_or_else(|| Error::NotRunning(id.to_owned()))?.spec;
        run_blocking(move || {
            let config = CgroupConfig {
                cgroup_path: format!("/{}", spec.cgroup()).into(),
                systemd_cgroup: false,
                container_name: spec.id.clone(),
            };
            let options = ControllerOpt {
                resources: &limits,
                disable_oom_killer: spec.oom_kill_disable,
                oom_score_adj: None,
                freezer_state: None,
            };
            create_cgroup_manager(config)
                .map_err(io::Error::other)
                .and_then(|manager| manager.apply(&options).map_err(io::Error::other))
                .context(|| format!("can't change the limits of container {}", spec.id))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_give_the_same_counters() {
        let parse = |files: &[(&str, &str)]| {
            Usage::parse(|name| {
                files
                    .iter()
                    .filter(|file| file.0 == name)
                    .map(|file| file.1)
                    .collect()
            })
        };
        let v1 = parse(&[
            ("cpuacct.usage", "30000000\n"),
            ("cpuacct.stat", "user 1\nsystem 2\n"),
            ("memory.usage_in_bytes", "4096\n"),
            (
                "blkio.throttle.io_service_bytes",
                "8:0 Read 5\n8:0 Write 7\n8:1 Read 1\nTotal 13\n",
            ),
        ]);
        let v2 = parse(&[
            (
                "cpu.stat",
                "usage_usec 30000\nuser_usec 10000\nsystem_usec 20000\n",
            ),
            ("memory.current", "4096\n"),
            ("memory.max", "max\n"),
            (
                "io.stat",
                "8:0 rbytes=5 wbytes=7 rios=1\n8:1 rbytes=1 wbytes=0\n",
            ),
        ]);
        assert_eq!(v1, v2);
        assert_eq!(
            (v2.cpu_kernel_ns, v2.read_bytes, v2.written_bytes),
            (20_000_000, 6, 7)
        );
    }
}
