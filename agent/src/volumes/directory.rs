//! Directory of a volume: `_data` has its files, and `volume.json` its properties.

use super::error::VolumeError;
use super::seed::{copy_dir, is_empty};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Number of files up to which the size of a volume is computed.
const SIZE_FILES_MAX: usize = 50_000;

/// Returns the path of a volume's files.
pub(super) fn data_path(dir: &Path) -> PathBuf {
    dir.join("_data")
}

/// Returns the directory with the files of the volume in `dir`. A new or empty one is filled with a copy of `seed`. `finish`
/// runs before a new directory gets its name.
pub(super) fn open_or_create(
    name: &str,
    dir: &Path,
    seed: Option<&Path>,
    finish: impl FnOnce() -> Result<(), VolumeError>,
) -> Result<PathBuf, VolumeError> {
    let data = data_path(dir);
    if data.is_dir() {
        fill(name, &data, seed)?;
        return Ok(data);
    }
    // Filled under a temporary name, so that an interrupted copy is not taken for the volume.
    let temporary = dir.join("_new");
    remove_all(name, &temporary)?;
    create_parent(name, dir)?;
    DirBuilder::new()
        .mode(0o755)
        .create(&temporary)
        .map_err(VolumeError::io(name, "create", &temporary))?;
    let filled = match seed {
        Some(seed) => copy_dir(seed, &temporary).map_err(VolumeError::io(name, COPY, &data)),
        None => Ok(()),
    };
    if let Err(error) = filled.and_then(|()| finish()) {
        // If this fails, the next attempt removes the directory.
        let _ = fs::remove_dir_all(&temporary);
        return Err(error);
    }
    fs::rename(&temporary, &data).map_err(VolumeError::io(name, "create", &data))?;
    Ok(data)
}

const COPY: &str = "copy the image's files into";

/// Creates the volume's directory, through which only root reaches the files.
pub(super) fn create_parent(name: &str, dir: &Path) -> Result<(), VolumeError> {
    let mut builder = DirBuilder::new();
    let created = builder.recursive(true).mode(0o711).create(dir);
    created.map_err(VolumeError::io(name, "create", dir))
}

/// Copies the image's files into an existing volume that is still empty. So the services of a volume may start in any order.
pub(super) fn fill(name: &str, data: &Path, seed: Option<&Path>) -> Result<(), VolumeError> {
    let Some(seed) = seed else { return Ok(()) };
    let read = |dir| is_empty(dir).map_err(VolumeError::io(name, "read", dir));
    // An empty directory of the image passes on its owner, unless the volume has one.
    let is_roots = |dir| fs::metadata(dir).is_ok_and(|meta| meta.uid() == 0);
    if !read(data)? || (read(seed)? && (is_roots(seed) || !is_roots(data))) {
        return Ok(());
    }
    copy_dir(seed, data).map_err(VolumeError::io(name, COPY, data))
}

/// Removes the files of a volume. An interrupted removal continues when a volume of this name is created or removed.
pub(super) fn remove_data(name: &str, dir: &Path) -> Result<(), VolumeError> {
    let (data, temporary) = (data_path(dir), dir.join("_new"));
    remove_all(name, &temporary)?;
    if data.exists() {
        fs::rename(&data, &temporary).map_err(VolumeError::io(name, "remove", &data))?;
    }
    remove_all(name, &temporary)
}

pub(super) fn remove_all(name: &str, path: &Path) -> Result<(), VolumeError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(VolumeError::io(name, "remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// Returns the disk space of a directory in bytes, or `None` if it has too many files to count them quickly.
pub(super) fn size(dir: &Path) -> Option<u64> {
    let mut count = 0;
    support::disk_space::walk(dir, |_, _| {
        count += 1;
        count <= SIZE_FILES_MAX
    })
}
