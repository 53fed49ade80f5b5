//! Cgroups of containers, on cgroup v1 and v2: finds, kills and removes them.

use crate::error::{IoContext, Result};
use crate::process::ProcessId;
use crate::spec::{CGROUP_PARENT, SHIMS_CGROUP};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Maximum wait for killed processes to leave a cgroup. On some machines the first process (pid 1) is slow to reap.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns true if this machine uses cgroup v2 alone, not v1 or a mix of both.
#[must_use]
pub fn is_cgroup_v2() -> bool {
    Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

/// Returns the cgroup directories of a process whose last component is `name`, the container's id.
pub(crate) fn of_process(pid: i32, name: &str) -> Vec<PathBuf> {
    let Ok(table) = fs::read_to_string(format!("/proc/{pid}/cgroup")) else {
        return Vec::new();
    };
    let mut mounts = MountTable::open();
    let mut found = Vec::new();
    for line in table.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
            continue;
        };
        if Path::new(path).file_name().and_then(|n| n.to_str()) != Some(name) {
            continue;
        }
        if let Some(dir) = mounts
            .hierarchy(controllers)
            .map(|(root, point)| dir_in_mount(Path::new(path), &root, &point))
            .filter(|dir| dir.is_dir())
        {
            found.push(dir);
        }
    }
    found
}

/// Returns the directory of a cgroup in a mount that shows the hierarchy from `root` on.
fn dir_in_mount(cgroup: &Path, root: &Path, mount_point: &Path) -> PathBuf {
    let relative = cgroup
        .strip_prefix(root)
        .or_else(|_| cgroup.strip_prefix("/"));
    mount_point.join(relative.unwrap_or(cgroup))
}

/// Returns the directories of the cgroup `name` (`parent/child`) in all hierarchies.
pub(crate) fn by_name(name: &str) -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mut found: Vec<PathBuf> = mounts
        .lines()
        .filter_map(|line| {
            let (left, right) = line.split_once(" - ")?;
            let is_cgroup = matches!(right.split(' ').next()?, "cgroup" | "cgroup2");
            let point = left.split(' ').nth(4).filter(|_| is_cgroup)?;
            Some(Path::new(point).join(name))
        })
        .filter(|dir| dir.is_dir())
        .collect();
    // A hierarchy may be mounted twice at the same place.
    found.sort();
    found.dedup();
    found
}

/// Moves this shim out of the daemon's cgroup. Otherwise systemd would report it at each start of the daemon's unit.
pub(crate) fn leave_daemon() {
    // The hierarchy of cgroup v2, and the one that systemd uses beside cgroup v1.
    let roots = [
        "/sys/fs/cgroup",
        "/sys/fs/cgroup/unified",
        "/sys/fs/cgroup/systemd",
    ];
    let roots = roots.map(Path::new).into_iter();
    for root in roots.filter(|root| root.join("cgroup.procs").exists()) {
        let dir = root.join(CGROUP_PARENT).join(SHIMS_CGROUP);
        // The last container of the node may remove the cgroup at the same time.
        let mut attempts = (0..5).map(|_| {
            fs::create_dir_all(&dir)?;
            fs::write(dir.join("cgroup.procs"), "0")
        });
        // A shim that stays in the daemon's cgroup works all the same.
        let _ = attempts.any(|done| done.is_ok());
    }
}

/// This process's mounts, read only as far as needed: cgroups come early, and each container of the node adds lines.
struct MountTable {
    read: String,
    rest: Option<BufReader<fs::File>>,
}

impl MountTable {
    fn open() -> Self {
        let file = fs::File::open("/proc/self/mountinfo").ok();
        Self {
            read: String::new(),
            rest: file.map(|file| BufReader::with_capacity(2048, file)),
        }
    }

    /// Does the same as [`mount_of`] for the whole table.
    fn hierarchy(&mut self, controllers: &str) -> Option<(PathBuf, PathBuf)> {
        let mut searched = 0;
        loop {
            if let Some(found) = mount_of(&self.read[searched..], controllers) {
                return Some(found);
            }
            searched = self.read.len();
            let mut line = Vec::new();
            let count = self.rest.as_mut()?.read_until(b'\n', &mut line).ok()?;
            if count == 0 {
                return None;
            }
            self.read.push_str(&String::from_utf8_lossy(&line));
        }
    }
}

/// Returns the root and the mount point of the hierarchy with these controllers. An empty string selects cgroup v2.
fn mount_of(mountinfo: &str, controllers: &str) -> Option<(PathBuf, PathBuf)> {
    mountinfo.lines().find_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        let mut left = left.split(' ').skip(3);
        let (root, point) = (left.next()?, left.next()?);
        let mut right = right.split(' ');
        let (kind, _, options) = (right.next()?, right.next()?, right.next()?);
        let matches = match controllers {
            "" => kind == "cgroup2",
            list if list.starts_with("name=") => {
                kind == "cgroup" && options.split(',').any(|o| o == list)
            }
            list => kind == "cgroup" && list.split(',').all(|c| options.split(',').any(|o| o == c)),
        };
        matches.then(|| (PathBuf::from(root), PathBuf::from(point)))
    })
}

/// Returns true if the kernel has killed a process in one of the cgroups because memory ran out.
pub(crate) fn was_oom_killed(cgroups: &[PathBuf]) -> bool {
    let count = |text: &str| {
        text.lines()
            .find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse::<u64>().ok())
            .unwrap_or(0)
    };
    cgroups.iter().any(|dir| {
        ["memory.events", "memory.oom_control"]
            .iter()
            .filter_map(|file| fs::read_to_string(dir.join(file)).ok())
            .any(|text| count(&text) > 0)
    })
}

/// Returns the processes in the cgroups and in all cgroups below them, in the order of their ids.
pub(crate) fn processes(cgroups: &[PathBuf]) -> Vec<i32> {
    let mut found = BTreeSet::new();
    let mut dirs = cgroups.to_vec();
    // A cgroup may be removed at any time.
    while let Some(dir) = dirs.pop() {
        let list = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
        found.extend(list.lines().filter_map(|line| line.parse::<i32>().ok()));
        let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
        let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        dirs.extend(children.map(|entry| entry.path()));
    }
    found.into_iter().collect()
}

/// Returns the cgroup of a process relative to `container` (`parent/child`), if it is below that one. Only with cgroup v2.
pub(crate) fn sub_cgroup_of(pid: i32, container: &str) -> Option<String> {
    let table = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let path = table.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let below = path.strip_prefix(container)?.strip_prefix('/')?;
    is_cgroup_v2().then(|| below.to_owned())
}

/// Keeps the kernel from killing processes when the memory limit is reached. libcontainer ignores this setting.
pub(crate) fn disable_oom_kill(cgroups: &[PathBuf]) -> io::Result<()> {
    let files = cgroups.iter().map(|dir| dir.join("memory.oom_control"));
    match files.into_iter().find(|file| file.exists()) {
        Some(file) => fs::write(file, "1"),
        None => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Pauses or continues the processes in the cgroups.
pub(crate) fn freeze(cgroups: &[PathBuf], frozen: bool) -> io::Result<()> {
    for (name, values) in [
        ("freezer.state", ["THAWED", "FROZEN"]),
        ("cgroup.freeze", ["0", "1"]),
    ] {
        if let Some(file) = cgroups
            .iter()
            .map(|dir| dir.join(name))
            .find(|file| file.exists())
        {
            return fs::write(file, values[usize::from(frozen)]);
        }
    }
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns true if [`freeze`] has paused the cgroups. Their processes may still finish a system call.
pub(crate) fn is_freezing(cgroups: &[PathBuf]) -> io::Result<bool> {
    Ok(read_first(cgroups, ["freezer.self_freezing", "cgroup.freeze"])?.trim() == "1")
}

/// Returns true if all processes in the cgroups are frozen.
pub(crate) fn is_frozen(cgroups: &[PathBuf]) -> io::Result<bool> {
    let state = read_first(cgroups, ["freezer.state", "cgroup.events"])?;
    Ok(state
        .lines()
        .any(|line| matches!(line, "FROZEN" | "frozen 1")))
}

/// Reads the file of cgroup v1, or else that of cgroup v2.
fn read_first(cgroups: &[PathBuf], names: [&str; 2]) -> io::Result<String> {
    let mut files = names
        .iter()
        .flat_map(|name| cgroups.iter().map(move |dir| dir.join(name)));
    fs::read_to_string(
        files
            .find(|file| file.exists())
            .ok_or(io::ErrorKind::Unsupported)?,
    )
}

/// Kills all processes in the cgroups and returns their number.
pub(crate) fn kill(cgroups: &[PathBuf]) -> usize {
    let mut killed = 0;
    for process in processes(cgroups).into_iter().filter_map(ProcessId::of) {
        killed += 1;
        // Callers repeat until no process is left, so a failure needs no handling here.
        let _ = process.signal(libc::SIGKILL);
    }
    killed
}

/// Kills the processes that have outlived a container's first one, and removes the cgroups.
pub(crate) fn kill_and_remove(cgroups: &[PathBuf]) -> Result<()> {
    let until = Instant::now() + EXIT_TIMEOUT;
    while kill(cgroups) > 0 && Instant::now() < until {
        // A paused process handles no signal. Fails without a freezer.
        let _ = freeze(cgroups, false);
        std::thread::sleep(Duration::from_millis(1));
    }
    cgroups.iter().try_for_each(|dir| {
        remove_tree(dir).context(|| format!("can't remove the cgroup {}", dir.display()))
    })
}

/// Removes the cgroups with their children.
pub(crate) fn remove(cgroups: &[PathBuf]) -> Result<()> {
    for dir in cgroups {
        remove_tree(dir).context(|| format!("can't remove the cgroup {}", dir.display()))?;
        if let Some(parent) = dir.parent().filter(|p| p.ends_with(CGROUP_PARENT)) {
            // These succeed only for the last container: a cgroup that is removed must be empty.
            let _ = fs::remove_dir(parent.join(SHIMS_CGROUP));
            let _ = fs::remove_dir(parent.join(support::background::CGROUP));
            let _ = fs::remove_dir(parent);
        }
    }
    Ok(())
}

fn remove_tree(dir: &Path) -> io::Result<()> {
    // The kernel returns ENODEV while another process removes the cgroup.
    let is_gone =
        |error: &io::Error| matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV));
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if is_gone(&error) => return Ok(()),
        Err(error) => return Err(error),
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    let until = Instant::now() + EXIT_TIMEOUT;
    loop {
        match fs::remove_dir(dir) {
            Err(error) if is_gone(&error) => return Ok(()),
            // A zombie is not listed in `cgroup.procs`, and still keeps the cgroup busy.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < until => {
                std::thread::sleep(Duration::from_millis(1));
            }
            done => return done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cgroup_is_found_in_a_mount_of_a_part_of_its_hierarchy() {
        for (cgroup, root) in [("/clusterd/web", "/"), ("/guest/clusterd/web", "/guest")] {
            let dir = dir_in_mount(Path::new(cgroup), Path::new(root), Path::new("/memory"));
            assert_eq!(dir, Path::new("/memory/clusterd/web"));
        }
    }
}
