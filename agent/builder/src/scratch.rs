//! Temporary folders, each with at most one mount.

use crate::error::{Error, Result};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs;
use std::path::{Path, PathBuf};

/// Mount point and upper folder of [`images::mount_rootfs`].
const MOUNT: &str = "rootfs";
const UPPER: &str = "upper";

/// A folder that is unmounted and removed on drop.
pub(crate) struct Scratch(pub PathBuf);

impl Scratch {
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Mounts layers below a writable one, and returns the root.
    pub fn mount_layers(&self, layers: &[PathBuf]) -> Result<PathBuf> {
        let image = images::Image {
            id: images::Digest::of(b""),
            config: images::ImageConfig::default(),
            layers: layers.to_vec(),
        };
        Ok(images::mount_volatile_rootfs(&image, &self.0)?)
    }

    /// Unmounts the layers, and returns the folder with the changes.
    pub fn unmount_layers(&self) -> Result<PathBuf> {
        let root = self.0.join(MOUNT);
        umount2(&root, MntFlags::MNT_DETACH)
            .map_err(|errno| Error::io("unmount", &root)(errno.into()))?;
        Ok(self.0.join(UPPER))
    }

    /// Mounts a file system in memory, and returns its root.
    pub fn mount_memory(&self) -> Result<PathBuf> {
        let root = self.0.join(MOUNT);
        fs::create_dir(&root)
            .and_then(|()| {
                Ok(mount(
                    Some("tmpfs"),
                    &root,
                    Some("tmpfs"),
                    MsFlags::MS_NODEV,
                    Some("mode=700"),
                )?)
            })
            .map_err(Error::io("mount", &root))?;
        Ok(root)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let removed = images::unmount_rootfs(&self.0)
            .map_err(Error::from)
            .and_then(|()| fs::remove_dir_all(&self.0).map_err(Error::io("remove", &self.0)));
        if let Err(error) = removed {
            tracing::warn!(%error, "files of a build remain until the next start");
        }
    }
}
