//! Inspects the sources of binds, so that the leader can choose a node that has them.

use super::mount_table::{MountPoint, mount_of, mount_points};
use api::model::PathKind;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Types of file systems whose files are the same on each machine that mounts them.
pub(super) const SHARED_TYPES: [&str; 19] = [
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

/// Entries of a folder that has no data: that of a new file system, or of a checkout.
const PLACEHOLDERS: [&str; 4] = ["lost+found", ".gitkeep", ".gitignore", ".keep"];

/// Returns what this node has at each path.
pub(crate) fn kinds<'a>(paths: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, PathKind> {
    let mounts = std::cell::LazyCell::new(|| mount_points().unwrap_or_default());
    paths
        .into_iter()
        .map(|path| (path.clone(), kind(&mounts, Path::new(path))))
        .collect()
}

/// Returns true if a path is an empty folder that was a mount point at its last use: its disk is not mounted. `marks` has a
/// file for each such mount point.
pub(super) fn is_unmounted(marks: &Path, path: &str) -> bool {
    let mark = marks.join(super::name_for(path));
    let device = |path: &Path| fs::metadata(path).ok().map(|meta| meta.dev());
    let path = Path::new(path);
    if path.is_dir() && device(path) != device(&path.join("..")) {
        if !mark.exists()
            && let Err(error) = fs::create_dir_all(marks).and_then(|()| fs::write(&mark, ""))
        {
            tracing::warn!(path = %path.display(), %error, "can't record that a bind is a mount point");
        }
        return false;
    }
    let is_unmounted = mark.exists() && kind(&[], path) == PathKind::Empty;
    if !is_unmounted {
        // Usually there is none.
        let _ = fs::remove_file(mark);
    }
    is_unmounted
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
    match entries.any(|entry| PLACEHOLDERS.iter().all(|name| entry.file_name() != *name)) {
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
