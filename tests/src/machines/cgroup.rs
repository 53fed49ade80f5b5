//! The cgroups in which the machines' systemd runs.

use std::{fs, path::PathBuf};

use crate::lab::{down::remove_cgroup, record::Record};
use crate::procfs;

/// Start of the cgroups' names; the lab's name follows.
const PREFIX: &str = "cluster-machines-";

/// The cgroup of one lab's machines, removed on drop.
#[derive(Debug)]
pub struct Cgroup(String);

impl Cgroup {
    /// Returns the cgroup of a lab, after removing those that killed tests have left.
    pub fn of(lab: &str) -> Self {
        let entries = hierarchies().into_iter().flat_map(fs::read_dir);
        for entry in entries.flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Some(lab) = name.strip_prefix(PREFIX)
                && matches!(Record::load(lab), Ok(None))
            {
                drop(Self(name));
            }
        }
        Self(format!("{PREFIX}{lab}"))
    }

    /// Returns the path of one machine's cgroup in each hierarchy.
    pub fn child(&self, machine: &str) -> String {
        format!("{}/{machine}", self.0)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for problem in remove_cgroup(&self.0) {
            eprintln!("{problem}");
        }
    }
}

/// Returns the mount points of the hierarchies that systemd uses to track processes.
pub fn hierarchies() -> Vec<PathBuf> {
    let own = i32::try_from(std::process::id()).unwrap_or_default();
    procfs::mounts(own)
        .into_iter()
        .filter(|mount| {
            mount.kind == "cgroup2"
                || mount.kind == "cgroup" && mount.options.contains("name=systemd")
        })
        .map(|mount| mount.point.into())
        .collect()
}
