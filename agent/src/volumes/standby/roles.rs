//! Turns standby copies into volumes and back, and removes them. Each step can be repeated.

use super::{INSTANT, failed, remove, sync_dir};
use crate::volumes::directory::{create_parent, remove_all};
use crate::volumes::{VolumeError, VolumeRecord, Volumes, emptied};
use api::model::{CopyId, Timestamp};
use std::fs;

impl Volumes {
    /// Returns the files of a standby copy, for a change before its promotion. If that is undone, the next round compares all files.
    pub(crate) fn open_standby(&self, name: &str) -> Result<std::path::PathBuf, VolumeError> {
        self.with_standbys(&[name], || {
            let store = self.store(name);
            store
                .settle()
                .map_err(failed(name))?
                .ok_or_else(|| VolumeError::OtherInstant(name.to_owned()))?;
            remove(&store.index)
                .and_then(|_| sync_dir(&store.dir))
                .map_err(failed(name))?;
            Ok(store.data)
        })
    }

    /// Makes a standby copy the volume with the identity `id`. Sets another volume of this name aside.
    ///
    /// # Errors
    /// If the copy has another instant than `taken_at`.
    pub(crate) fn activate_standby(
        &self,
        name: &str,
        id: CopyId,
        taken_at: Timestamp,
    ) -> Result<(), VolumeError> {
        self.with_standbys(&[name], || {
            let store = self.store(name);
            if !self.has_copy(name, id) {
                let instant = store.settle().map_err(failed(name))?;
                let instant = instant.filter(|instant| instant.taken_at == taken_at);
                let instant = instant.ok_or_else(|| VolumeError::OtherInstant(name.to_owned()))?;
                self.locked(name, || {
                    self.set_aside_locked(name, "replaced by a standby copy")?;
                    self.install(name, id, instant.labels, &store.volume)
                })?;
            }
            let removed = remove_all(name, &store.dir);
            self.notify();
            removed
        })
    }

    /// Makes the volume with this identity a standby copy. With `keeps_instant`, it has the instant from which it was
    /// activated, so no container must have used it. Otherwise the next round completes it.
    pub(crate) fn demote(
        &self,
        name: &str,
        id: CopyId,
        keeps_instant: bool,
    ) -> Result<(), VolumeError> {
        self.with_standbys(&[name], || {
            self.locked(name, || {
                if !self.has_copy(name, id) {
                    return Ok(());
                }
                VolumeError::unless_used(name, &self.containers(name))?;
                let (store, dir) = (self.store(name), self.dir_of(name));
                emptied::unmark(name, &dir)?;
                if !keeps_instant {
                    remove(&dir.join(INSTANT)).map_err(failed(name))?;
                }
                if store.instant().map_err(failed(name))?.is_some() {
                    return self.delete(name);
                }
                remove_all(name, &store.dir)?;
                create_parent(name, &store.dir)?;
                fs::rename(&dir, &store.volume)
                    .and_then(|()| sync_dir(&store.dir))
                    .and_then(|()| sync_dir(&self.standby_dir()))
                    .and_then(|()| sync_dir(self.dir()))
                    .map_err(VolumeError::io(name, "rename", &dir))?;
                self.notify();
                Ok(())
            })
        })
    }

    /// Sets the volume aside, unless it has another identity than `id`.
    pub(crate) fn set_superseded_aside(
        &self,
        name: &str,
        id: Option<CopyId>,
    ) -> Result<(), VolumeError> {
        self.locked(name, || match id.is_none_or(|id| self.has_copy(name, id)) {
            true => self
                .set_aside_locked(name, "its services have continued on another node")
                .map(drop),
            false => Ok(()),
        })
    }

    /// Sets a standby copy aside. Deletes one without a whole instant.
    pub(crate) fn set_standby_aside(&self, name: &str) -> Result<(), VolumeError> {
        self.with_standbys(&[name], || {
            let store = self.store(name);
            if let Some(instant) = store.settle().map_err(failed(name))? {
                let record = VolumeRecord {
                    created_at: instant.taken_at.0,
                    labels: instant.labels,
                    ..VolumeRecord::default()
                };
                let reason = "a standby copy of data that the volume no longer has";
                // With the time of now, it would seem later than the data that a restore has just replaced.
                self.rename_aside((name, instant.taken_at), &store.volume, record, reason)?;
            }
            let removed = remove_all(name, &store.dir);
            self.notify();
            removed
        })
    }

    /// Deletes a standby copy.
    ///
    /// # Errors
    /// If it has an instant of another source.
    pub(crate) fn discard_standby(
        &self,
        name: &str,
        source: Option<CopyId>,
    ) -> Result<(), VolumeError> {
        self.with_standbys(&[name], || {
            let store = self.store(name);
            let instant = store.instant().map_err(failed(name))?;
            if instant.is_some_and(|instant| Some(instant.source) != source) {
                return Err(VolumeError::OtherSource(name.to_owned()));
            }
            store.invalidate().map_err(failed(name))?;
            let removed = remove_all(name, &store.dir);
            self.notify();
            removed
        })
    }
}
