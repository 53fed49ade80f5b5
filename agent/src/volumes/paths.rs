//! Inspects the sources of binds, so that the leader can choose a node that has them.

use super::mount_table::{MountPoint, mount_of, mount_points};
use api::model::PathKind;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Types of file systems whose files are the same on each machine that mounts them.
const SHARED_TYPES: [&str; 19] = [
    "9p",
    "beegfs",
    "ceph",
    "cifs",
    "fuse.ceph-fuse",
    "fuse.glusterfs",
    "fuse.juicefs",
    "fuse.mfs",
    "fuse.rclone",
    "fuse.s3fs",
    "fuse.sshfs",
    "gfs2",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
    "vboxsf",
    "virtiofs",
];

/// Returns what this node has at each path.
pub(crate) fn kinds<'a>(paths: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, PathKind> {
    let mounts = std::cell::LazyCell::new(|| mount_points().unwrap_or_default());
    paths
        .into_iter()
        .map(|path| (path.clone(), kind(&mounts, Path::new(path))))
        .collect()
}

fn kind(mounts: &[MountPoint], path: &Path) -> PathKind {
    let is_shared = |path: &Path| {
        mount_of(mounts, path).is_some_and(|mount| SHARED_TYPES.contains(&mount.kind.as_str()))
    };
    // Before any access to the path, which would wait for a server that is down.
    if is_shared(path) {
        return PathKind::Shared;
    }
    let Ok(path) = path.canonicalize() else {
        return PathKind::Missing;
    };
    if is_shared(&path) {
        return PathKind::Shared;
    }
    if !path.is_dir() {
        return PathKind::File;
    }
    let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
    match entries.any(|entry| entry.file_name() != "lost+found") {
        true => PathKind::Folder,
        false => PathKind::Empty,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_told_apart() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("disk/lost+found")).unwrap();
        fs::create_dir(root.join("nas")).unwrap();
        fs::write(root.join("file"), "").unwrap();
        std::os::unix::fs::symlink("nas", root.join("link")).unwrap();
        let mounts = [MountPoint {
            path: root.join("nas"),
            is_shared: false,
            kind: "nfs4".into(),
        }];
        let found = ["", "disk", "file", "none", "nas/new", "link"]
            .map(|name| kind(&mounts, &root.join(name)));
        use PathKind::*;
        assert_eq!(found, [Folder, Empty, File, Missing, Shared, Shared]);
    }
}
