//! Protects the standby copies and the services of a volume that has lost all its files. All functions block.
//!
//! A guarded volume gets a mark once it has files. If a round finds it empty later, it gets a new identity, which no standby
//! accepts unasked, also after a database has filled it anew. If a start finds it empty, it counts as lost.

use super::copies::write_identity;
use super::directory::{data_path, remove_all};
use super::local::directory_is_empty;
use super::{VolumeError, Volumes};
use api::model::{CopyId, data_title};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Mark in the volume's directory.
const HAD_FILES: &str = "had-files";
/// Name of the mark after the volume has got its new identity.
const EMPTIED: &str = "emptied";

/// Removes both marks from a volume's directory.
pub(super) fn unmark(name: &str, dir: &Path) -> Result<(), VolumeError> {
    for mark in [HAD_FILES, EMPTIED] {
        match fs::remove_file(dir.join(mark)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(VolumeError::io(name, "write to", dir)(error));
            }
            _ => {}
        }
    }
    Ok(())
}

impl Volumes {
    /// Refuses to start a container with an emptied volume that services wait for. Removes the volume unless `is_shared` with
    /// other containers, so that the managers see the loss. The caller holds its lock.
    pub(super) fn check_not_emptied(
        &self,
        name: &str,
        is_shared: impl Fn() -> bool,
    ) -> Result<(), VolumeError> {
        let (dir, rules) = (self.dir_of(name), self.retention().rules(name));
        let data = data_path(&dir);
        let is_marked = dir.join(HAD_FILES).exists() || dir.join(EMPTIED).exists();
        if rules.is_guarded && rules.must_exist && is_marked && directory_is_empty(name, &data)? {
            if !is_shared() {
                fs::remove_dir(&data).map_err(VolumeError::io(name, "remove", &data))?;
                remove_all(name, &dir)?;
                self.notify();
            }
            return Err(VolumeError::Disappeared {
                title: format!("the content of {}", data_title(name)),
                name: name.to_owned(),
            });
        }
        if self.retention().has_standbys(name) {
            self.note_if_emptied(name, &data)?;
        }
        if is_marked && directory_is_empty(name, &data)? {
            unmark(name, &dir)?;
        }
        self.mark_files(name, &data);
        Ok(())
    }

    /// Marks a guarded volume if `files`, its files or a copy of them, isn't empty.
    pub(crate) fn mark_files(&self, name: &str, files: &Path) {
        let dir = self.dir_of(name);
        if self.retention().rules(name).is_guarded
            && !dir.join(HAD_FILES).exists()
            && directory_is_empty(name, files).is_ok_and(|is_empty| !is_empty)
        {
            // A full disk must not prevent a start or a backup. The next call tries again.
            let _ = unmark(name, &dir).map(|()| File::create(dir.join(HAD_FILES)));
        }
    }

    /// Gives a marked volume a new identity if `files` is empty. The caller holds its lock.
    fn note_if_emptied(&self, name: &str, files: &Path) -> Result<(), VolumeError> {
        let dir = self.dir_of(name);
        if dir.join(HAD_FILES).exists() && directory_is_empty(name, files)? {
            tracing::warn!(
                volume = name,
                "all files have disappeared, so the standby copies keep their instant"
            );
            write_identity(&dir, CopyId::random())
                .and_then(|_| {
                    support::atomic_file::rename(&dir.join(HAD_FILES), &dir.join(EMPTIED))
                })
                .map_err(VolumeError::io(name, "write to", &dir))?;
            self.notify();
        }
        Ok(())
    }

    /// Checks that `staged`, an instant of a volume, may be sent as one of the copy `id`. `is_guarded` sets or removes
    /// the mark; `None` leaves it.
    pub(crate) fn check_source(
        &self,
        name: &str,
        id: CopyId,
        staged: &Path,
        is_guarded: Option<bool>,
    ) -> Result<(), VolumeError> {
        self.locked(name, || {
            let dir = self.dir_of(name);
            if is_guarded == Some(false) {
                unmark(name, &dir)?;
            }
            self.note_if_emptied(name, staged)?;
            if !self.has_copy(name, id) {
                return Err(VolumeError::Replaced(name.to_owned()));
            }
            let mark = dir.join(HAD_FILES);
            if is_guarded == Some(true) && !mark.exists() && !directory_is_empty(name, staged)? {
                File::create(&mark).map_err(VolumeError::io(name, "write to", &dir))?;
            }
            Ok(())
        })
    }
}
