//! Gives a node less memory than the machine has.

use anyhow::{Context, Result};
use cluster_tests::lab::down::remove_cgroup;
use cluster_tests::shell::Shell;
use std::fs;
use std::path::{Path, PathBuf};

const CGROUP_V1: &str = "/sys/fs/cgroup/memory";
const CGROUP_V2: &str = "/sys/fs/cgroup";

/// A cgroup without swap for a node's daemon and containers. It must outlive the lab.
pub struct MemoryLimit {
    name: String,
    hierarchy: &'static str,
}

impl MemoryLimit {
    pub fn create(bytes: u64) -> Result<Self> {
        let is_v1 = Path::new(CGROUP_V1).exists();
        let limit = Self {
            name: format!("small-server-{}-{bytes}", std::process::id()),
            hierarchy: if is_v1 { CGROUP_V1 } else { CGROUP_V2 },
        };
        let dir = limit.dir();
        fs::create_dir_all(dir.join("daemon"))?;
        let [memory, swap] = if is_v1 {
            ["memory.limit_in_bytes", "memory.swappiness"]
        } else {
            ["memory.max", "memory.swap.max"]
        };
        fs::write(dir.join(memory), bytes.to_string())?;
        if dir.join(swap).exists() {
            fs::write(dir.join(swap), "0")?;
        }
        Ok(limit)
    }

    fn dir(&self) -> PathBuf {
        Path::new(self.hierarchy).join(&self.name)
    }

    /// Makes the cgroup the root of a node's hierarchy, so that all its containers are below it.
    pub fn enclose(&self, node: Shell<'_>) -> Result<()> {
        let Self { name, hierarchy } = self;
        // The machine's /sys lies below the node's, and the table of mounts must not list its cgroups.
        node.ok(&format!(
            "mkdir /run/sys; mount --rbind /sys /run/sys; umount -l /sys; umount -l /sys; mount --move /run/sys /sys
            mkdir /run/limited; mount --bind {hierarchy}/{name} /run/limited
            umount -l {hierarchy}; mount --move /run/limited {hierarchy}"
        ))?;
        Ok(())
    }

    /// Starts the node's daemon, and moves it into the cgroup.
    pub fn start_daemon(&self, node: Shell<'_>) -> Result<()> {
        node.0.start()?;
        let pid = node.0.clusterd()?.context("clusterd has ended")?.pid;
        Ok(fs::write(
            self.dir().join("daemon/cgroup.procs"),
            pid.to_string(),
        )?)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        for problem in remove_cgroup(&self.name) {
            eprintln!("{problem}");
        }
    }
}
