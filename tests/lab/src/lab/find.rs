//! Finds the processes and cgroups of a lab.
//!
//! The kernel reuses pids and namespace ids, so they don't identify a process that may have ended. Instead, a process
//! is identified by its mounts: a node's tmpfs, a folder in the node's state folder, or a root file system whose
//! writable layer is in that folder.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;

use super::{disk, folders, holder};
use crate::procfs::{self, Mount, Process, ProcessId};

/// Properties of mounts that identify one node's processes.
#[derive(Clone, Debug)]
pub struct Marks {
    /// Source text of the node's tmpfs mounts.
    source: String,
    /// Device and path of the state folder.
    state: Option<(String, String)>,
    state_dir: PathBuf,
}

impl Marks {
    /// Returns the marks of a node, given its folder.
    #[must_use]
    pub fn of(node_dir: &Path) -> Self {
        Self {
            source: folders::marker(node_dir),
            state: procfs::device_path(&node_dir.join("state")),
            state_dir: state_dir(node_dir),
        }
    }

    /// Returns whether a mount belongs to the node.
    fn matches(&self, mount: &Mount) -> bool {
        if mount.source == self.source {
            return true;
        }
        if let Some((device, path)) = &self.state
            && mount.device == *device
            && Path::new(&mount.root).starts_with(path)
        {
            return true;
        }
        // The path is as seen in the node: /var/lib/clusterd/containers/ID/upper. The container's id identifies the
        // lab.
        mount
            .options
            .split(',')
            .filter_map(|option| option.strip_prefix("upperdir="))
            .filter_map(|upper| Path::new(upper).strip_prefix(folders::STATE).ok())
            .any(|inside| inside.components().count() > 0 && self.state_dir.join(inside).exists())
    }
}

/// Returns the machine's path to a node's state folder. On the node's own file system, it leads through the holder.
fn state_dir(node_dir: &Path) -> PathBuf {
    let has_disk = node_dir.join(disk::IMAGE).exists();
    let holders = has_disk.then(|| holder::find(node_dir).ok()).flatten();
    match holders.as_deref() {
        Some([holder, ..]) => {
            let inside = node_dir.join(disk::MOUNT_POINT).join("state");
            format!("/proc/{}/root{}", holder.pid, inside.display()).into()
        }
        _ => node_dir.join("state"),
    }
}

/// Returns the live processes of a lab, except the caller: the recorded ones, those whose mounts match, those in the
/// same network namespaces, and all their descendants.
pub fn processes(marks: &[Marks], recorded: &[ProcessId]) -> Result<Vec<Process>> {
    let all = procfs::processes()?;
    let own = ProcessId::own()?;
    let own_namespaces = ["mnt", "net"].map(|kind| procfs::namespace(own.pid, kind));
    let mut known: BTreeMap<String, bool> = BTreeMap::new();
    let mut found: BTreeSet<ProcessId> = recorded.iter().copied().collect();
    let mut networks = BTreeSet::new();
    let namespaces = all.iter().filter_map(|process| {
        let namespace = procfs::namespace(process.id.pid, "mnt")?;
        (Some(&namespace) != own_namespaces[0].as_ref()).then_some((process, namespace))
    });
    let namespaces: Vec<_> = namespaces.collect();
    for (process, namespace) in &namespaces {
        if known.contains_key(namespace) {
            continue;
        }
        // An ended process shows no mounts, nor does the proxy in its changed root.
        let mounts = procfs::mounts(process.id.pid);
        if !mounts.is_empty() {
            let is_marked = |mount| marks.iter().any(|m| m.matches(mount));
            known.insert(namespace.clone(), mounts.iter().any(is_marked));
        }
    }
    for (process, namespace) in &namespaces {
        if known.get(namespace) == Some(&true) {
            found.insert(process.id);
            networks.extend(procfs::namespace(process.id.pid, "net"));
        }
    }
    networks.retain(|n| Some(n) != own_namespaces[1].as_ref());
    for process in &all {
        if procfs::namespace(process.id.pid, "net").is_some_and(|n| networks.contains(&n)) {
            found.insert(process.id);
        }
    }
    add_descendants(&all, &mut found);
    found.remove(&own);
    Ok(all
        .into_iter()
        .filter(|p| found.contains(&p.id) && p.id.is_alive())
        .collect())
}

fn add_descendants(all: &[Process], found: &mut BTreeSet<ProcessId>) {
    loop {
        let pids: BTreeSet<i32> = all
            .iter()
            .filter(|p| found.contains(&p.id))
            .map(|p| p.id.pid)
            .collect();
        let before = found.len();
        found.extend(
            all.iter()
                .filter(|p| pids.contains(&p.parent))
                .map(|p| p.id),
        );
        if found.len() == before {
            return;
        }
    }
}

/// Returns the container cgroups (those below a folder `clusterd`) of these processes, as paths inside their hierarchy.
#[must_use]
pub fn cgroups_of(processes: &[Process]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for process in processes {
        let text =
            fs::read_to_string(format!("/proc/{}/cgroup", process.id.pid)).unwrap_or_default();
        let paths = text.lines().filter_map(|line| line.splitn(3, ':').nth(2));
        found.extend(
            paths
                .filter(|path| is_container_cgroup(path))
                .map(str::to_owned),
        );
    }
    found
}

/// Returns the container cgroups without processes. Their names are container ids, which are folder names in the lab.
pub fn cgroups_left(node_dirs: &[PathBuf]) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for dir in node_dirs {
        folder_names(&state_dir(dir), 3, &mut ids);
    }
    // The folder of a task has the task's id, and its cgroup that of its container.
    let tasks: Vec<api::model::TaskId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
    ids.extend(tasks.iter().map(|task| task.container_id()));
    let mut found = BTreeSet::new();
    for root in cgroup_roots() {
        for entry in fs::read_dir(&root).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().starts_with("clusterd") {
                continue;
            }
            for child in fs::read_dir(entry.path()).into_iter().flatten().flatten() {
                let name = child.file_name().to_string_lossy().into_owned();
                if ids.contains(&name)
                    && let Ok(path) = child.path().strip_prefix(&root)
                {
                    found.insert(format!("/{}", path.display()));
                }
            }
        }
    }
    found
}

/// Returns the mount points of the cgroup hierarchies.
#[must_use]
pub fn cgroup_roots() -> BTreeSet<PathBuf> {
    let own = i32::try_from(std::process::id()).unwrap_or_default();
    let mounts = procfs::mounts(own);
    let groups = mounts
        .into_iter()
        .filter(|m| m.kind == "cgroup" || m.kind == "cgroup2");
    groups.map(|m| PathBuf::from(m.point)).collect()
}

fn is_container_cgroup(path: &str) -> bool {
    let mut parts = path.split('/').filter(|p| !p.is_empty());
    // clusterd.service is the cgroup of the systemd unit, which contains no containers. All labs share the other two.
    parts.any(|p| p.starts_with("clusterd") && !p.ends_with(".service"))
        && parts
            .next()
            .is_some_and(|name| !matches!(name, "shims" | "background"))
}

fn folder_names(dir: &Path, depth: usize, names: &mut BTreeSet<String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|t| t.is_dir()) {
            let name = entry.file_name().to_string_lossy().into_owned();
            // Shorter names are fixed folder names, not ids.
            if name.len() >= 12 {
                names.insert(name);
            }
            if depth > 1 {
                folder_names(&entry.path(), depth - 1, names);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(root: &str, source: &str, options: &str) -> Mount {
        Mount {
            device: "8:1".into(),
            root: root.into(),
            point: "/anywhere".into(),
            kind: "x".into(),
            source: source.into(),
            options: options.into(),
        }
    }

    #[test]
    fn mounts_identify_only_their_own_lab() {
        let dir = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(dir.path().join("state/containers/0123456789ab/upper"))
            .expect("folders");
        let marks = Marks {
            source: "cluster-lab:/l/demo/node1".into(),
            state: Some(("8:1".into(), "/l/demo/node1/state".into())),
            state_dir: dir.path().join("state"),
        };
        assert!(marks.matches(&mount("/", "cluster-lab:/l/demo/node1", "")));
        assert!(!marks.matches(&mount("/", "cluster-lab:/l/demo/node10", "")));
        assert!(marks.matches(&mount("/l/demo/node1/state/volumes/v", "/dev/sda1", "")));
        assert!(!marks.matches(&mount("/l/demo/node1/state2", "/dev/sda1", "")));
        assert!(!marks.matches(&mount("/l/demo", "/dev/sda1", "rw")));
        let upper = |id| {
            format!("rw,lowerdir=/a,upperdir=/var/lib/clusterd/containers/{id}/upper,workdir=/w")
        };
        assert!(marks.matches(&mount("/", "overlay", &upper("0123456789ab"))));
        assert!(!marks.matches(&mount("/", "overlay", &upper("ba9876543210"))));
    }

    #[test]
    fn descendants_are_found_at_any_depth() {
        let process = |pid, parent| Process {
            id: ProcessId {
                pid,
                start_ticks: 1,
            },
            parent,
            state: 'S',
            command: String::new(),
        };
        let all = [process(5, 4), process(4, 3), process(3, 1), process(9, 1)];
        let mut found = BTreeSet::from([all[2].id]);
        add_descendants(&all, &mut found);
        assert_eq!(found.iter().map(|p| p.pid).collect::<Vec<_>>(), [3, 4, 5]);
    }

    #[test]
    fn only_cgroups_below_clusterd_are_containers() {
        assert!(is_container_cgroup("/clusterd/0123"));
        assert!(is_container_cgroup("/system.slice/clusterd.slice/c1"));
        assert!(!is_container_cgroup("/clusterd"));
        assert!(!is_container_cgroup("/system.slice/clusterd.service"));
        assert!(!is_container_cgroup("/user.slice/session"));
    }
}
