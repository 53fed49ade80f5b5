//! A node's own file system, in a sparse file. On the machine's file system, a sync of one node would also write back the
//! pages of the others, and a full disk would be full for all.
//!
//! Only the node's mount namespace has the mount, so the mount and its loop device end with the node's last process.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};

use super::folders::ON_DISK;
use crate::run;

/// Name of the file in the node's folder.
pub(super) const IMAGE: &str = "disk.ext4";
/// Name of the folder on which the node has it mounted.
pub(super) const MOUNT_POINT: &str = "disk";
const BYTES: u64 = 8 << 30;
const LIMIT: Duration = Duration::from_secs(60);

/// Creates an empty file system, in place of an earlier one.
pub(super) fn create(node_dir: &Path) -> Result<()> {
    // A new file, because the kernel may still be unmounting the earlier one.
    let draft = node_dir.join(IMAGE).with_added_extension("new");
    File::create(&draft)?.set_len(BYTES)?;
    let mut mkfs = Command::new("mkfs.ext4");
    let lazily = "lazy_itable_init=1,lazy_journal_init=1,nodiscard";
    mkfs.args(["-q", "-m", "0", "-E", lazily]).arg(&draft);
    run::with_timeout(&mut mkfs, b"", LIMIT)?.checked()?;
    Ok(fs::rename(draft, node_dir.join(IMAGE))?)
}

/// Mounts the node's file system if it has one, and returns the parent of the node's own folders. The caller must be in the
/// node's mount namespace.
pub(super) fn mount(node_dir: &Path) -> Result<PathBuf> {
    let (image, point) = (node_dir.join(IMAGE), node_dir.join(MOUNT_POINT));
    if !image.exists() {
        return Ok(node_dir.to_owned());
    }
    fs::create_dir_all(&point)?;
    // `mount` reuses a loop device that the previous boot still holds, so the file is never mounted twice. Without
    // barriers, a sync doesn't wait for the machine's disk.
    let mut mount = Command::new("mount");
    mount.args(["-t", "ext4", "-o", "loop,nobarrier,noinit_itable"]);
    run::with_timeout(mount.arg(&image).arg(&point), b"", LIMIT)?
        .checked()
        .context("a node's own file system needs a loop device")?;
    for (_, name) in ON_DISK {
        fs::create_dir_all(point.join(name))?;
    }
    Ok(point)
}
