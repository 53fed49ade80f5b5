//! Directory of a volume: `_data` has its files, and `volume.json` its properties.

use super::error::VolumeError;
use super::seed::{copy_dir, is_empty, move_content};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use support::atomic_file;

/// Number of files up to which the size of a volume is computed.
const SIZE_FILES_MAX: usize = 50_000;

/// Returns the path of a volume's files.
pub(super) fn data_path(dir: &Path) -> PathBuf {
    dir.join("_data")
}

/// Returns the directory with the files of the volume in `dir`. A new or empty one is filled with a copy of `seed`. `finish`
/// runs before a new directory gets its name. The result survives a power loss.
pub(super) fn open_or_create(
    name: &str,
    dir: &Path,
    seed: Option<&Path>,
    finish: impl FnOnce() -> Result<(), VolumeError>,
) -> Result<PathBuf, VolumeError> {
    let data = data_path(dir);
    // Filled under a temporary name, so that an interrupted copy is not taken for the volume.
    let temporary = dir.join("_new");
    let opened = if data.is_dir() {
        fill_through(name, &temporary, &data, seed)
    } else {
        create_parent(name, dir)?;
        stage(name, &temporary, seed)
            .and_then(|()| finish())
            .and_then(|()| {
                atomic_file::rename(&temporary, &data)
                    .and_then(|()| atomic_file::sync_name(dir))
                    .map_err(VolumeError::io(name, "create", &data))
            })
    };
    // If this fails, the next attempt removes the directory.
    let _ = fs::remove_dir_all(&temporary);
    opened.map(|()| data)
}

/// Creates a temporary directory with a copy of `seed`.
fn stage(name: &str, temporary: &Path, seed: Option<&Path>) -> Result<(), VolumeError> {
    remove_all(name, temporary)?;
    let created = DirBuilder::new().mode(0o755).create(temporary);
    created.map_err(VolumeError::io(name, "create", temporary))?;
    match seed {
        Some(seed) => copy_dir(seed, temporary).map_err(VolumeError::io(name, COPY, temporary)),
        None => Ok(()),
    }
}

/// Does the same as [`fill`], but the files appear only when all are on disk. Another container may have mounted `data`, so
/// that directory itself stays.
fn fill_through(
    name: &str,
    temporary: &Path,
    data: &Path,
    seed: Option<&Path>,
) -> Result<(), VolumeError> {
    let Some(seed) = seed else { return Ok(()) };
    if !needs_seed(name, data, seed)? {
        return Ok(());
    }
    stage(name, temporary, Some(seed))?;
    let filled = match move_content(temporary, data) {
        // The user has mounted another disk there.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy_dir(seed, data),
        moved => moved,
    };
    filled.map_err(VolumeError::io(name, COPY, data))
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
    if !needs_seed(name, data, seed)? {
        return Ok(());
    }
    copy_dir(seed, data).map_err(VolumeError::io(name, COPY, data))
}

fn needs_seed(name: &str, data: &Path, seed: &Path) -> Result<bool, VolumeError> {
    if !is_empty(data).map_err(VolumeError::io(name, "read", data))? {
        return Ok(false);
    }
    let has_files = !is_empty(seed).map_err(VolumeError::io(name, "read", seed))?;
    // An empty directory of the image passes on its owner, unless the volume has one.
    Ok(has_files || (belongs_to_root(data) && !belongs_to_root(seed)))
}

fn belongs_to_root(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|meta| meta.uid() == 0)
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
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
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
