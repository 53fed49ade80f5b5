//! Keeps a volume that has lost all its files from overwriting its standby copies.
//!
//! A round marks a volume that has files. If it is found empty later, it gets a new identity, which no standby accepts
//! unasked. That also holds after a database has filled it anew.

use super::{failed, remove};
use crate::volumes::copies::write_identity;
use crate::volumes::local::directory_is_empty;
use crate::volumes::{VolumeError, Volumes};
use api::model::CopyId;
use std::fs::File;
use std::path::Path;

/// Mark in the volume's directory.
pub(super) const HAD_FILES: &str = "had-files";

impl Volumes {
    /// Gives a marked volume a new identity if `files`, its files or a copy of them, is empty. The caller holds its lock.
    pub(in crate::volumes) fn note_if_emptied(
        &self,
        name: &str,
        files: &Path,
    ) -> Result<(), VolumeError> {
        let dir = self.dir_of(name);
        if dir.join(HAD_FILES).exists() && directory_is_empty(name, files)? {
            tracing::warn!(
                volume = name,
                "all files have disappeared, so the standby copies keep their instant"
            );
            write_identity(&dir, CopyId::random()).map_err(failed(name))?;
            remove(&dir.join(HAD_FILES)).map_err(failed(name))?;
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
            let mark = self.dir_of(name).join(HAD_FILES);
            if is_guarded == Some(false) {
                remove(&mark).map_err(failed(name))?;
            }
            self.note_if_emptied(name, staged)?;
            if !self.has_copy(name, id) {
                return Err(VolumeError::Replaced(name.to_owned()));
            }
            if is_guarded == Some(true) && !mark.exists() && !directory_is_empty(name, staged)? {
                File::create(&mark).map_err(failed(name))?;
            }
            Ok(())
        })
    }
}
