//! Removes a lab completely, whatever state it is in.
//!
//! A failed step doesn't stop the following ones. The error lists all failures.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};

use super::{
    disk,
    find::{self, Marks},
    folders, holder, links, names,
    record::{self, Record},
};
use crate::{paths, procfs::ProcessId};

const LIMIT: Duration = Duration::from_secs(30);

/// Removes a lab. Succeeds if it doesn't exist.
///
/// With `keep_logs`, the logs stay in the lab's folder, and their paths are returned.
pub fn down(name: &str, keep_logs: bool) -> Result<Vec<PathBuf>> {
    names::check(name)?;
    let _lock = record::lock()?;
    remove(name, keep_logs)
}

/// Time after which the logs of a failed test are deleted.
const LOGS_KEPT: Duration = Duration::from_secs(24 * 3600);

/// Removes the labs of processes that have ended, such as killed tests, and old logs.
pub fn down_orphans() -> Result<()> {
    let _lock = record::lock()?;
    let mut problems = Vec::new();
    for name in record::all()? {
        let is_obsolete = match Record::load(&name) {
            Ok(Some(record)) => record.owner.is_some_and(|o| !o.is_alive()),
            // A folder without a record contains only kept logs.
            Ok(None) => age(&paths::labs()?.join(&name)).is_some_and(|age| age > LOGS_KEPT),
            Err(_) => false,
        };
        if is_obsolete {
            problems.extend(remove(&name, false).err().map(|e| format!("{e:#}")));
        }
    }
    conclude("labs of ended tests", problems).map(drop)
}

fn age(path: &Path) -> Option<Duration> {
    fs::metadata(path).ok()?.modified().ok()?.elapsed().ok()
}

fn remove(name: &str, keep_logs: bool) -> Result<Vec<PathBuf>> {
    let dir = paths::labs()?.join(name);
    let mut problems = Vec::new();
    // If the record is damaged, the folder's marks still identify nearly all processes.
    let record = Record::load(name).unwrap_or_else(|e| {
        problems.push(format!("{e:#}"));
        None
    });
    let nodes = node_dirs(&dir);
    let marks: Vec<Marks> = nodes.iter().map(|n| Marks::of(n)).collect();
    let recorded: Vec<ProcessId> = record
        .iter()
        .flat_map(|r| {
            r.switch
                .into_iter()
                .chain(r.hosts().filter_map(|n| n.holder))
        })
        .collect();

    let mut cgroups = find::cgroups_left(&nodes);
    if let Err(e) = kill_all(&dir, &marks, &recorded, &mut cgroups) {
        problems.push(format!("{e:#}"));
    }
    problems.extend(cgroups.iter().flat_map(|path| remove_cgroup(path)));
    let link = record
        .as_ref()
        .map_or_else(|| names::link(name), |r| r.link.clone());
    if let Err(e) = links::remove(&link) {
        problems.push(format!("{e:#}"));
    }
    let logs = if keep_logs && problems.is_empty() {
        remove_all_but_logs(&dir, &nodes, &mut problems)
    } else {
        vec![]
    };
    // Keep the record if something is left, for the next attempt.
    if problems.is_empty() && logs.is_empty() {
        remove_dir(&dir, &mut problems);
    }
    if record::all()?.iter().all(|other| other == name) {
        remove_mount_points();
    }
    conclude(name, problems)?;
    Ok(logs)
}

fn conclude(name: &str, problems: Vec<String>) -> Result<()> {
    if problems.is_empty() {
        return Ok(());
    }
    bail!(
        "lab {name} is not completely removed; run `lab down --name {name}` again:\n  {}",
        problems.join("\n  ")
    )
}

/// Kills all processes of one node and removes the cgroups of its containers.
pub(super) fn kill_node(dir: &Path, holder: Option<ProcessId>) -> Result<()> {
    let marks = [Marks::of(dir)];
    // Stop all processes first, so that none records the end of another.
    for process in find::processes(&marks, holder.as_slice())? {
        process.id.signal(libc::SIGSTOP)?;
    }
    let mut cgroups = find::cgroups_left(&[dir.to_owned()]);
    kill_all(dir, &marks, holder.as_slice(), &mut cgroups)?;
    let problems: Vec<String> = cgroups
        .iter()
        .flat_map(|path| remove_cgroup(path))
        .collect();
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// Kills the processes of a lab or a node repeatedly until none is left: a killed process may have started others.
fn kill_all(
    dir: &Path,
    marks: &[Marks],
    recorded: &[ProcessId],
    cgroups: &mut BTreeSet<String>,
) -> Result<()> {
    let end = Instant::now() + LIMIT;
    let mut recorded = recorded.to_vec();
    loop {
        recorded.extend(holder::find(dir)?);
        let found = find::processes(marks, &recorded)?;
        if found.is_empty() {
            recorded.iter().for_each(ProcessId::reap);
            return Ok(());
        }
        cgroups.extend(find::cgroups_of(&found));
        // An ending process has no marks any more, and the last one takes its time to unmount the node's file system.
        recorded.extend(found.iter().map(|process| process.id));
        for process in &found {
            process.id.signal(libc::SIGKILL)?;
        }
        thaw(cgroups);
        if Instant::now() >= end {
            let names = found
                .iter()
                .map(|p| format!("{} ({})", p.id.pid, p.command));
            bail!(
                "these processes are still alive after SIGKILL: {}",
                names.collect::<Vec<_>>().join(", ")
            );
        }
        thread::sleep(Duration::from_millis(5));
        found.iter().for_each(|p| p.id.reap());
    }
}

/// Resumes paused containers. With cgroup v1, a frozen process doesn't end before that.
fn thaw(cgroups: &BTreeSet<String>) {
    for root in find::cgroup_roots() {
        for path in cgroups {
            let group = root.join(path.trim_start_matches('/'));
            // Only the freezer's hierarchy has this file.
            let _ = fs::write(group.join("freezer.state"), "THAWED");
        }
    }
}

fn node_dirs(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|e| e.path())
        .filter(|p| p.join("state").is_dir())
        .collect()
}

/// Removes a cgroup in every hierarchy. Retries, because the kernel frees it shortly after its last process has ended.
pub fn remove_cgroup(path: &str) -> Vec<String> {
    let mut problems = Vec::new();
    for root in find::cgroup_roots() {
        let group = root.join(path.trim_start_matches('/'));
        let done = crate::wait_for("the cgroup is empty", Duration::from_secs(5), || {
            remove_cgroup_tree(&group).map_err(Into::into)
        });
        if let Err(e) = done {
            problems.push(format!("cannot remove cgroup {}: {e:#}", group.display()));
        }
    }
    problems
}

fn remove_cgroup_tree(group: &Path) -> std::io::Result<bool> {
    if !group.is_dir() {
        return Ok(true);
    }
    for child in fs::read_dir(group)?.flatten() {
        if child.file_type()?.is_dir() {
            remove_cgroup_tree(&child.path())?;
        }
    }
    match fs::remove_dir(group) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e),
        _ => Ok(true),
    }
}

fn remove_all_but_logs(dir: &Path, nodes: &[PathBuf], problems: &mut Vec<String>) -> Vec<PathBuf> {
    let mut logs = Vec::new();
    for node in nodes {
        for (_, name) in folders::ON_DISK {
            remove_dir(&node.join(name), problems);
        }
        let _ = fs::remove_file(node.join(disk::IMAGE));
        let log = node.join("log").join("clusterd.log");
        logs.extend(log.is_file().then_some(log));
    }
    if !logs.is_empty() {
        let _ = fs::remove_file(dir.join("lab.json"));
    }
    logs
}

fn remove_dir(dir: &Path, problems: &mut Vec<String>) {
    match fs::remove_dir_all(dir) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            problems.push(format!("cannot remove {}: {e}", dir.display()));
        }
        _ => {}
    }
}

/// Removes the mount points on the machine after the last lab. Folders in use are not empty and stay.
fn remove_mount_points() {
    let own = i32::try_from(std::process::id()).unwrap_or_default();
    let mounted: BTreeSet<String> = crate::procfs::mounts(own)
        .into_iter()
        .map(|m| m.point)
        .collect();
    if !mounted.contains(folders::STATE) {
        let _ = fs::remove_dir(folders::STATE);
    }
    for root in find::cgroup_roots() {
        let _ = fs::remove_dir(root.join("clusterd/background"));
        let _ = fs::remove_dir(root.join("clusterd"));
    }
}
