//! Work on a container's files, on a thread whose root is the container's. No link can lead out of it.

use agent::shared::BindMount;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

const NONE: Option<&str> = None;

/// Runs `work` on a thread of its own, which may change its namespaces.
pub(crate) fn on_new_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
        thread
            .join()
            .map_err(|_| io::Error::other("the thread panicked"))?
    })
}

/// Runs `work` inside `rootfs`, with `mounts` in place. They are ordered by depth, and one at `/` replaces the root.
pub(crate) fn run<T: Send>(
    rootfs: &Path,
    mounts: &[BindMount],
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_new_thread(|| {
        unshare(CloneFlags::CLONE_FS)?;
        if !mounts.is_empty() {
            unshare(CloneFlags::CLONE_NEWNS)?;
            mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
        }
        for bind in mounts {
            match bind_in(rootfs, bind) {
                // The target is in a file system that only the container's processes have, such as /dev.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        nix::unistd::chroot(rootfs)?;
        nix::unistd::chdir("/")?;
        work()
    })
}

fn bind_in(rootfs: &Path, bind: &BindMount) -> io::Result<()> {
    // A container can create the file of any device, which must not be opened with the daemon's rights.
    let mut restricted = MsFlags::MS_REMOUNT | MsFlags::MS_NODEV;
    restricted.set(MsFlags::MS_RDONLY, bind.read_only);
    let mut depth = MsFlags::empty();
    depth.set(MsFlags::MS_REC, !bind.options.contains(&"bind"));
    for flags in [depth, restricted] {
        let inside = OpenHow::new()
            .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let target = openat2(File::open(rootfs)?, bind.target.as_str(), inside)?;
        let path = format!("/proc/self/fd/{}", target.as_raw_fd());
        mount(
            Some(&bind.source),
            path.as_str(),
            NONE,
            MsFlags::MS_BIND | flags,
            NONE,
        )?;
    }
    Ok(())
}
