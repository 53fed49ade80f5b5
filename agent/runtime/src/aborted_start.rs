//! Cleanup after a container start that didn't finish, for example because the daemon was killed. The shim may still be
//! working, and no record names the container's processes.
//!
//! First the container's directory is renamed, which makes the shim fail at its next step. Processes that the shim has
//! forked are found by their command line, which contains the directory until they execute the container's program, and
//! from then on by their cgroup.

use crate::cgroup;
use crate::container_dir::{ContainerDir, START, StartRecord};
use crate::error::{Error, IoContext, Result};
use crate::process::with_argument;
use std::fs;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Interval between two searches for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Extension of a renamed directory. [`crate::Runtime::list`] returns it like any other container, so that an interrupted
/// cleanup is repeated.
const MOVED: &str = "gone";

/// Renames the directory of a container and returns its new path. Returns `None` if the directory doesn't exist.
pub(crate) fn move_away(dir: &Path) -> Result<Option<ContainerDir>> {
    let moved = dir.with_added_extension(MOVED);
    match fs::rename(dir, &moved) {
        Ok(()) => Ok(Some(ContainerDir(moved))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(error).context(|| format!("can't move {} to {}", dir.display(), moved.display()))
        }
    }
}

/// Kills the shim and all processes that it has started, and removes their cgroups. `dir` is the renamed directory.
pub(crate) fn kill_processes(dir: &ContainerDir, timeout: Duration) -> Result<()> {
    let Some(start) = dir.read::<StartRecord>(START).ok().flatten() else {
        // The record is written before the shim starts, so there is no shim.
        return Ok(());
    };
    let cgroup = start.spec.cgroup();
    let id = start.spec.id;
    let original_dir = dir.0.with_file_name(&id);
    let mut first_kill: Option<Instant> = None;
    loop {
        // Decided before the search, which takes long on a busy machine.
        let is_late = first_kill.is_some_and(|at| at.elapsed() > timeout);
        let mut left = with_argument(&original_dir);
        if left.is_empty() {
            // The shim forks and ends once, and a search during that step can miss both processes.
            left = with_argument(&original_dir);
        }
        for process in &left {
            process
                .signal(libc::SIGKILL)
                .context(|| format!("can't kill the shim of container {id}"))?;
        }
        if left.is_empty() && cgroup::kill(&cgroup::by_name(&cgroup)) == 0 {
            return cgroup::remove(&cgroup::by_name(&cgroup));
        }
        if is_late {
            return Err(Error::Io {
                what: format!("processes of container {id} still run after SIGKILL"),
                source: io::ErrorKind::TimedOut.into(),
            });
        }
        first_kill.get_or_insert_with(Instant::now);
        sleep(POLL_INTERVAL);
    }
}
