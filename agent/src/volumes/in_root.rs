//! Paths below a directory with content from outside, such as a volume or an image. Links in it can't lead out.

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2};
use nix::sys::stat::Mode;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

/// Number of attempts to resolve a path while the tree changes, which `openat2` reports as EAGAIN.
const ATTEMPTS: usize = 64;

/// Returns the file or directory at `path`, as a process with the root directory `root` finds it.
pub(crate) fn resolve(root: &Path, path: &str) -> io::Result<OwnedFd> {
    let flags = OFlag::O_PATH | OFlag::O_CLOEXEC;
    let root = open(root, flags | OFlag::O_DIRECTORY, Mode::empty())?;
    let path = match path.trim_matches('/') {
        "" => ".",
        path => path,
    };
    let how = OpenHow::new()
        .flags(flags)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    for _ in 0..ATTEMPTS {
        match openat2(&root, path, how) {
            Err(Errno::EAGAIN) => {}
            result => return Ok(result?),
        }
    }
    Err(Errno::EAGAIN.into())
}

/// Returns a path that leads to an open file, even after the file was renamed.
pub(crate) fn proc_path(file: &impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()).into()
}

/// Returns the current path of an open file, without links.
pub(crate) fn path_of(file: &impl AsFd) -> io::Result<PathBuf> {
    fs::read_link(proc_path(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_are_followed_and_stay_inside() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().canonicalize().unwrap();
        let root = base.join("root");
        fs::create_dir_all(root.join("run/redis")).unwrap();
        fs::create_dir(base.join("outside")).unwrap();
        fs::create_dir(root.join("var")).unwrap();
        symlink("/run", root.join("var/run")).unwrap();
        symlink(base.join("outside"), root.join("absolute")).unwrap();
        symlink("../outside", root.join("relative")).unwrap();
        let found = |path| resolve(&root, path).and_then(|fd| path_of(&fd));
        assert_eq!(found("/var/run/redis").unwrap(), root.join("run/redis"));
        assert_eq!(found("/../..").unwrap(), root);
        for path in ["absolute", "relative", "missing"] {
            let error = found(path).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::NotFound, "{path}");
        }
    }
}
