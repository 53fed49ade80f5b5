//! Parent folders that a layer's archive doesn't describe. They take the attributes of the lower layers' folders, but
//! only after unpacking, so that layers can be unpacked in any order.

use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::fcntl::OFlag;
use nix::sys::stat::{Mode, fchmod, fstat};
use nix::unistd::{Gid, Uid, fchown};

use crate::error::{Error, Result};
use crate::root_dir::RootDir;

/// Paths of the folders by inode. An archive can reach one folder by several paths, through symlinks.
#[derive(Default)]
pub(crate) struct ImpliedDirs(HashMap<libc::ino_t, Vec<u8>>);

impl ImpliedDirs {
    /// Adds a new folder, and resets what it got from the umask and a parent's setgid.
    pub(super) fn add(&mut self, dir: &OwnedFd, path: &[u8]) -> nix::Result<()> {
        self.0.insert(fstat(dir)?.st_ino, path.to_vec());
        set_attributes(dir, 0, 0, 0o755)
    }

    /// Removes a folder that the archive describes.
    pub(super) fn remove(&mut self, dir: &OwnedFd) -> nix::Result<()> {
        if !self.0.is_empty() {
            self.0.remove(&fstat(dir)?.st_ino);
        }
        Ok(())
    }

    /// Copies owners and modes from `lowers`, lowest first, to the folders in `tree`.
    pub(crate) fn inherit(&self, tree: &Path, lowers: &[RootDir]) -> Result<()> {
        let tree = RootDir::open(tree)?;
        for (inode, path) in &self.0 {
            let lower = lowers.iter().rev().find_map(|lower| lower.dir(path).ok());
            // A later entry may have replaced the folder.
            let own = tree
                .resolve(path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)
                .ok();
            let own = own.filter(|dir| fstat(dir).is_ok_and(|stat| stat.st_ino == *inode));
            if let (Some(lower), Some(own)) = (lower, own) {
                fstat(&lower)
                    .and_then(|stat| set_attributes(&own, stat.st_uid, stat.st_gid, stat.st_mode))
                    .map_err(Error::os("set the owner of", &tree.full_path(path)))?;
            }
        }
        Ok(())
    }
}

fn set_attributes(dir: &OwnedFd, uid: u32, gid: u32, mode: u32) -> nix::Result<()> {
    fchown(dir, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    fchmod(dir, Mode::from_bits_truncate(mode))
}
