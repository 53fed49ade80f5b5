//! Runs commands in the namespaces of a node or of the bridge.

use std::{
    ffi::{CString, OsString},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::{ffi::OsStrExt, process::CommandExt},
    },
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, bail};
use nix::sched::{CloneFlags, setns};

use super::record::Record;
use crate::procfs::ProcessId;

/// The namespaces of a node.
const NODE: CloneFlags = CloneFlags::CLONE_NEWNET
    .union(CloneFlags::CLONE_NEWNS)
    .union(CloneFlags::CLONE_NEWUTS)
    .union(CloneFlags::CLONE_NEWIPC);

/// The namespaces of a holder process, kept by a pidfd: a process that reuses the pid is never entered.
pub struct Namespaces {
    holder: OwnedFd,
    which: CloneFlags,
}

impl Namespaces {
    /// Returns the namespaces of a node.
    pub fn of_node(record: &Record, node: &str) -> Result<Self> {
        let node = record.node(node)?;
        Self::open(
            record.holder(&node.name)?,
            NODE,
            &format!("{} of lab {}", node.name, record.name),
            &format!("lab reboot --name {} {}", record.name, node.name),
        )
    }

    /// Returns the network namespace of the bridge.
    pub fn of_switch(record: &Record) -> Result<Self> {
        let what = format!("the switch of lab {}", record.name);
        let remedy = format!("lab down --name {}", record.name);
        Self::open(record.switch, CloneFlags::CLONE_NEWNET, &what, &remedy)
    }

    fn open(
        holder: Option<ProcessId>,
        which: CloneFlags,
        what: &str,
        remedy: &str,
    ) -> Result<Self> {
        match holder.map(|h| h.open()) {
            Some(Ok(holder)) => Ok(Self { holder, which }),
            Some(Err(e)) if e.raw_os_error() != Some(libc::ESRCH) => {
                Err(e).with_context(|| format!("cannot reach {what}"))
            }
            _ => {
                bail!("{what} is off (its holder process has ended): run `{remedy}`")
            }
        }
    }

    /// Makes `command` run in these namespaces, in the caller's working directory if it exists there.
    pub fn apply<'a>(&self, command: &'a mut Command) -> Result<&'a mut Command> {
        let holder = self.holder.try_clone()?;
        let which = self.which;
        let folder = match command.get_current_dir() {
            Some(dir) => dir.to_owned(),
            None => std::env::current_dir().unwrap_or_else(|_| Path::new("/").to_owned()),
        };
        let folder = CString::new(folder.as_os_str().as_bytes())?;
        // SAFETY: runs between fork and exec. It only makes system calls (setns, chdir) on values created
        // before the fork; it neither allocates nor takes a lock.
        unsafe {
            command.pre_exec(move || {
                setns(holder.as_fd(), which).map_err(io::Error::from)?;
                if nix::unistd::chdir(folder.as_c_str()).is_err() {
                    nix::unistd::chdir(c"/").map_err(io::Error::from)?;
                }
                Ok(())
            });
        }
        Ok(command)
    }
}

/// Returns the `PATH` for a node: the built binaries first, then the caller's `PATH` and the system's folders.
#[must_use]
pub fn path(bin_dir: &Path) -> OsString {
    let old = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = vec![bin_dir.to_owned(), super::power::SHUTDOWN_BIN.into()];
    folders.extend(std::env::split_paths(&old).filter(|f| f != bin_dir));
    for system in [
        "/usr/local/sbin",
        "/usr/local/bin",
        "/usr/sbin",
        "/usr/bin",
        "/sbin",
        "/bin",
    ] {
        if !folders.iter().any(|f| f == Path::new(system)) {
            folders.push(system.into());
        }
    }
    std::env::join_paths(folders).unwrap_or(old)
}

/// Returns a command that runs in a node, with the built binaries first in its `PATH`.
pub fn command(record: &Record, node: &str, words: &[OsString]) -> Result<Command> {
    let Some((program, args)) = words.split_first() else {
        bail!("no command given: use `lab run {node} -- COMMAND...`");
    };
    let mut command = Command::new(program);
    command.args(args).env("PATH", path(&record.bin_dir));
    command.env("DOCKER_HOST", "unix:///run/clusterd/docker.sock");
    Namespaces::of_node(record, node)?.apply(&mut command)?;
    Ok(command)
}
