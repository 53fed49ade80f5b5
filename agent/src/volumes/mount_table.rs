//! Mounts of this node, from `/proc/self/mountinfo`. Unlike a look at the files, this never waits for a network file system.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A mounted file system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MountPoint {
    /// Path of the mount point.
    pub path: PathBuf,
    /// True if mounts below it also appear in other mount namespaces.
    pub is_shared: bool,
    /// Type of the file system, such as `ext4`.
    pub kind: String,
}

/// Returns all mounts, in the order in which they were made.
pub(super) fn mount_points() -> io::Result<Vec<MountPoint>> {
    let table = fs::read("/proc/self/mountinfo")?;
    Ok(table
        .split(|byte| *byte == b'\n')
        .filter_map(parse)
        .collect())
}

/// Returns the mounts at `path` and below it. The path must not contain links.
pub(super) fn mounts_in(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mounts = mount_points()?.into_iter().map(|mount| mount.path);
    Ok(mounts.filter(|mount| mount.starts_with(path)).collect())
}

/// Returns the mount that contains `path`. The path must not contain links.
pub(super) fn mount_of(mounts: &[MountPoint], path: &Path) -> Option<MountPoint> {
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.path));
    // Of several mounts at one path, the last one is visible.
    above
        .max_by_key(|mount| mount.path.components().count())
        .cloned()
}

/// Reads a line: id, parent, device, root, mount point, options, any number of optional fields, `-`, and the file system.
fn parse(line: &[u8]) -> Option<MountPoint> {
    let mut fields = line.split(|byte| *byte == b' ').skip(4);
    let path = runtime::mount_path(fields.next()?);
    let kind = fields
        .clone()
        .skip_while(|field| *field != b"-")
        .nth(1)
        .unwrap_or_default();
    let mut optional = fields.skip(1).take_while(|field| *field != b"-");
    Some(MountPoint {
        path,
        kind: String::from_utf8_lossy(kind).into_owned(),
        is_shared: optional.any(|field| field.starts_with(b"shared:")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_of_a_path_is_found() {
        let table: &[&[u8]] = &[
            b"22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw",
            b"90 22 0:50 / /mnt/my\\040disk rw master:3 - ext4 /dev/vdb rw",
            b"91 22 0:51 / /mnt rw - tmpfs none rw",
            b"",
        ];
        let mounts: Vec<MountPoint> = table.iter().filter_map(|line| parse(line)).collect();
        assert_eq!(mounts.len(), 3);
        let of = |path: &str| {
            let mount = mount_of(&mounts, Path::new(path)).unwrap();
            (mount.path.display().to_string(), mount.is_shared)
        };
        assert_eq!(of("/srv/a"), ("/".into(), true));
        assert_eq!(of("/mnt/my disk/a"), ("/mnt/my disk".into(), false));
        assert_eq!(of("/mnt/other"), ("/mnt".into(), false));
        assert_eq!(of("/mntx"), ("/".into(), true));
    }
}
