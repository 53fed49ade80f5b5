//! Differences between a container and its image, read from the writable layer.

use super::{ADDED_FILES, MOUNT_POINTS};
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Kind of a difference, with its number in Docker's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Modified = 0,
    Added = 1,
    Deleted = 2,
}

/// Returns the changes, sorted by path. `layers` are the image's, lowest first.
pub(super) fn list(upper: &Path, layers: &[PathBuf]) -> io::Result<Vec<(PathBuf, Change)>> {
    let mut changes = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let entries = match fs::read_dir(upper.join(&folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries.flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            let path = folder.join(entry.file_name());
            let change = match () {
                () if is_whiteout(&meta) => Change::Deleted,
                () if is_in_image(&path, layers) => Change::Modified,
                () => Change::Added,
            };
            changes.insert(Path::new("/").join(&path), change);
            if meta.is_dir() {
                folders.push(path);
            }
        }
    }
    // The node has created these, not the container.
    for own in MOUNT_POINTS
        .into_iter()
        .chain(ADDED_FILES)
        .chain(["/etc"])
        .map(Path::new)
    {
        if !changes.keys().any(|path| path.parent() == Some(own)) {
            changes.remove(own);
        }
    }
    Ok(changes.into_iter().collect())
}

fn is_whiteout(meta: &Metadata) -> bool {
    meta.file_type().is_char_device() && meta.rdev() == 0
}

fn is_in_image(path: &Path, layers: &[PathBuf]) -> bool {
    for layer in layers.iter().rev() {
        let parents = || path.ancestors().skip(1).map(|parent| layer.join(parent));
        if parents().any(|parent| parent.symlink_metadata().is_ok_and(|meta| !meta.is_dir())) {
            return false;
        }
        if let Ok(meta) = layer.join(path).symlink_metadata() {
            return !is_whiteout(&meta);
        }
        if parents()
            .any(|parent| matches!(xattr::get(parent, "trusted.overlay.opaque"), Ok(Some(_))))
        {
            return false;
        }
    }
    false
}
