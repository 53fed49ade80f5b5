//! Reads the few counters of a container that are needed again and again.

use crate::client::Runtime;
use crate::error::Result;
use crate::resources::Usage;
use std::fs;
use std::path::PathBuf;

/// Files that a meter reads, each with its names in cgroup v1 and v2.
const FILES: [[&str; 2]; 5] = [
    ["cpu.stat", "cpu.stat"],
    ["memory.oom_control", "memory.events"],
    ["cpuacct.usage", "cpu.stat"],
    ["memory.usage_in_bytes", "memory.current"],
    ["memory.stat", "memory.stat"],
];

/// Paths of a container's counters. Holds no descriptor.
#[derive(Debug)]
pub struct Meter {
    files: Vec<PathBuf>,
}

/// Values of a [`Meter`]. A counter that the kernel doesn't have is 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reading {
    /// Processor time since the container's start.
    pub cpu_ns: u64,
    /// Memory without the inactive page cache, as in `docker stats`. Absent if the kernel doesn't count it.
    pub memory_bytes: Option<u64>,
    /// Number of the periods of the limit of CPU in which the container has used up its time. A period has 100 ms by default.
    pub throttled_periods: u64,
    /// Number of processes that the kernel has killed for lack of memory.
    pub oom_kills: u64,
}

impl Runtime {
    /// Finds the counters of a container.
    ///
    /// # Errors
    /// When the container doesn't run.
    pub fn meter(&self, id: &str) -> Result<Meter> {
        Ok(Meter::find(&self.running(id)?.cgroups))
    }
}

impl Meter {
    fn find(cgroups: &[PathBuf]) -> Self {
        let path = |name: &str| {
            let mut paths = cgroups.iter().map(|dir| dir.join(name));
            paths.find(|path| path.exists())
        };
        let files = FILES
            .iter()
            .filter_map(|[v1, v2]| path(v1).or_else(|| path(v2)));
        let mut files = Vec::from_iter(files);
        files.sort();
        files.dedup();
        Self { files }
    }

    /// Returns the current values, or `None` once the container's cgroups are removed.
    #[must_use]
    pub fn read(&self) -> Option<Reading> {
        let read = |path| Some((path, fs::read_to_string(path).ok()?));
        let texts: Vec<(&PathBuf, String)> = self.files.iter().map(read).collect::<Option<_>>()?;
        let usage = Usage::parse(|name| {
            let found = texts.iter().find(|(path, _)| path.ends_with(name));
            found.map(|(_, text)| text.clone()).unwrap_or_default()
        });
        let details = &usage.memory_details;
        let cache = details.get("total_inactive_file");
        let cache = cache.or(details.get("inactive_file")).copied();
        let counter = |key: &str| {
            let mut lines = texts.iter().flat_map(|(_, text)| text.lines());
            lines
                .find_map(|line| line.strip_prefix(key)?.parse().ok())
                .unwrap_or(0)
        };
        let memory_bytes = usage.memory_bytes.saturating_sub(cache.unwrap_or(0));
        Some(Reading {
            cpu_ns: usage.cpu_ns,
            memory_bytes: (!details.is_empty()).then_some(memory_bytes),
            throttled_periods: counter("nr_throttled "),
            oom_kills: counter("oom_kill "),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_give_the_same_reading_until_they_are_removed() {
        let v1 = [
            ("cpuacct.usage", "30000\n"),
            ("cpu.stat", "nr_throttled 7\n"),
            ("memory.oom_control", "oom_kill_disable 0\noom_kill 2\n"),
            ("memory.usage_in_bytes", "4096\n"),
            ("memory.stat", "inactive_file 1\ntotal_inactive_file 96\n"),
        ];
        let v2 = [
            ("cpu.stat", "usage_usec 30\nnr_throttled 7\n"),
            ("memory.events", "oom 3\noom_kill 2\n"),
            ("memory.current", "4096\n"),
            ("memory.stat", "inactive_file 96\n"),
        ];
        for files in [&v1[..], &v2[..]] {
            let dir = tempfile::tempdir().unwrap();
            for (name, text) in files {
                fs::write(dir.path().join(name), text).unwrap();
            }
            let meter = Meter::find(&[dir.path().to_owned()]);
            let reading = meter.read().unwrap();
            assert_eq!(
                (reading.cpu_ns, reading.memory_bytes),
                (30_000, Some(4_000))
            );
            assert_eq!((reading.throttled_periods, reading.oom_kills), (7, 2));
            drop(dir);
            assert_eq!(meter.read(), None);
        }
    }
}
