//! Takes a process's privileges away.

use nix::{
    sys::{
        prctl,
        resource::{Resource, getrlimit, setrlimit},
    },
    unistd::{Gid, Uid, chdir, chroot, setgroups, setresgid, setresuid},
};
use std::{io, path::Path};

/// The user `nobody`, and its group.
const NOBODY: u32 = 65_534;

/// Makes `dir` the root folder, and changes to a user without rights. Call it while the process has one thread.
pub(super) fn confine(dir: &Path) -> io::Result<()> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    chroot(dir)?;
    chdir("/")?;
    let (user, group) = (Uid::from_raw(NOBODY), Gid::from_raw(NOBODY));
    setgroups(&[])?;
    setresgid(group, group, group)?;
    setresuid(user, user, user)?;
    prctl::set_no_new_privs()?;
    // Other processes of this user can't read the memory then, and no core dump contains it.
    prctl::set_dumpable(false)?;
    Ok(())
}
