//! The process that keeps the namespaces of a node, or of the bridge, alive.
//!
//! It runs the `lab` binary again, because a process must be single-threaded to create these namespaces. It creates
//! them, mounts the node's own folders, prints `ready` and then sleeps until it is killed.

use std::{
    ffi::OsString,
    fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, anyhow, bail};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::signal::{SigSet, Signal},
};

use super::{folders, record::Record};
use crate::procfs::ProcessId;

/// The hidden subcommand of `lab` that runs a holder.
pub const COMMAND: &str = "__hold";

/// Kind of namespaces that a holder keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only a network namespace, for the bridge.
    Switch,
    /// All namespaces of a host.
    Node,
}

/// Starts a holder and waits until its namespaces are ready.
///
/// `dir` is the node's folder. Its last part becomes the hostname.
pub fn spawn(record: &Record, role: Role, dir: &Path) -> Result<ProcessId> {
    let lab_binary = record.bin_dir.join("lab");
    let mut command = Command::new(&lab_binary);
    command.arg(COMMAND).arg(dir);
    match role {
        Role::Switch => command.arg("switch"),
        Role::Node => command.args(&record.shared),
    };
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", lab_binary.display()))?;
    let stdout = child
        .stdout
        .take()
        .ok_or_else(|| anyhow!("no stdout of the holder"))?;
    let mut line = String::new();
    BufReader::new(stdout).read_line(&mut line)?;
    if line.trim() != "ready" {
        let output = child.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!(
            "cannot create the namespaces of {}: {}",
            dir.display(),
            stderr.trim()
        );
    }
    Ok(ProcessId::of(i32::try_from(child.id())?)?)
}

/// Finds holders in `dir` by their command line. A holder that was started just before a crash may be missing in the
/// record and have no marks yet.
pub(super) fn find(dir: &Path) -> Result<Vec<ProcessId>> {
    let mut found = Vec::new();
    for process in crate::procfs::processes()? {
        let line = fs::read(format!("/proc/{}/cmdline", process.id.pid)).unwrap_or_default();
        let words: Vec<&[u8]> = line.split(|b| *b == 0).collect();
        if words.get(1) == Some(&COMMAND.as_bytes())
            && let Some(place) = words.get(2)
            && Path::new(String::from_utf8_lossy(place).as_ref()).starts_with(dir)
        {
            found.push(process.id);
        }
    }
    Ok(found)
}

/// Runs the holder. Returns only if the namespaces can't be created.
pub fn main(args: &[OsString]) -> Result<()> {
    let dir = args
        .first()
        .map(Path::new)
        .ok_or_else(|| anyhow!("no folder given"))?;
    let switch = args.get(1).is_some_and(|a| a == "switch");
    nix::unistd::setsid().context("setsid")?;
    if switch {
        unshare(CloneFlags::CLONE_NEWNET).context("cannot unshare the network namespace")?;
    } else {
        let shared: Vec<PathBuf> = args[1..].iter().map(PathBuf::from).collect();
        become_node(dir, &shared)?;
    }
    let mut signals = SigSet::all();
    signals.remove(Signal::SIGTERM);
    signals.thread_block().context("cannot block signals")?;
    std::io::stdout().write_all(b"ready\n")?;
    // Close the output: a caller may wait for its end.
    let null = fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/null")?;
    nix::unistd::dup2_stdout(&null)?;
    nix::unistd::dup2_stderr(&null)?;
    std::env::set_current_dir("/")?;
    loop {
        nix::unistd::pause();
    }
}

fn become_node(dir: &Path, shared: &[PathBuf]) -> Result<()> {
    let name = dir
        .file_name()
        .ok_or_else(|| anyhow!("{} has no name", dir.display()))?;
    unshare(
        CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC,
    )
    .context("cannot unshare namespaces")?;
    nix::unistd::sethostname(name).context("cannot set the host name")?;
    // Keep mounts of the node and of the machine separate.
    mount(
        None::<&str>,
        "/",
        None::<&str>,
        MsFlags::MS_REC | MsFlags::MS_PRIVATE,
        None::<&str>,
    )
    .context("cannot make the mounts private")?;
    mount_sys(dir)?;
    folders::mount_all(dir, shared)?;
    for file in ["hosts", "resolv.conf"] {
        let own = dir.with_file_name(file);
        let point = Path::new("/etc").join(file);
        // The file may be missing on the machine, or be a dangling link.
        if own.exists() && point.exists() {
            bind(&own, &point)?;
        }
    }
    Ok(())
}

/// Mounts a new `/sys` that shows the node's network interfaces, and keeps the cgroup mounts.
fn mount_sys(dir: &Path) -> Result<()> {
    let cgroups = Path::new("/sys/fs/cgroup");
    let saved = dir.join("cgroup");
    fs::create_dir_all(&saved).with_context(|| format!("cannot create {}", saved.display()))?;
    let no = None::<&str>;
    mount(
        Some(cgroups),
        &saved,
        no,
        MsFlags::MS_BIND | MsFlags::MS_REC,
        no,
    )
    .context("cannot move the cgroup mounts out of /sys")?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("sysfs"), "/sys", Some("sysfs"), flags, no).context("cannot mount sysfs")?;
    mount(Some(&saved), cgroups, no, MsFlags::MS_MOVE, no)
        .context("cannot move the cgroup mounts back to /sys")
}

fn bind(what: &Path, on: &Path) -> Result<()> {
    mount(Some(what), on, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .with_context(|| format!("cannot mount {} on {}", what.display(), on.display()))
}
