//! Plans a volume's part of the restore point before a release: a time in its WAL archive, or a backup.

use crate::backup::Backup;
use crate::deploy::switch::occasion;
use crate::refusal::Refusal;
use crate::repositories::{find, series_suffix};
use api::model::{
    BackupKeep, BackupOptions, BackupPolicy, EffectKind, LogArchive, NodeId, RELEASES_KEPT,
    Release, ReleaseData, ServiceSpec, Timestamp, VolumeCopy, release_text,
};
use api::proto::VolumeSnapshot;
use api::state::{Op, State, Transaction};
use api::text::inert;
use scheduler::releases::Event;
use scheduler::releases::restore_point::{Occasion, is_retry};
use scheduler::releases::steps::Step;
use scheduler::volumes::backups::{Parts, current_copies};
use scheduler::volumes::{Observed, archives, observe, policies, rehearsals};

/// Number of the kept backups before releases that follow a failed one.
const RETRIES_KEPT: u32 = 3;

/// One entry of [`Release::data`].
#[derive(Clone, Copy)]
pub struct Point<'a> {
    release: &'a Release,
    index: usize,
    pub data: &'a ReleaseData,
}

/// A WAL archive that can stand in for a backup.
pub struct Archive<'a> {
    /// Node that uploads the WAL.
    pub node: NodeId,
    archive: &'a LogArchive,
}

impl<'a> Point<'a> {
    /// Returns the entry that a step saves, if it saves one.
    #[must_use]
    pub fn of_step(release: &'a Release, step: &Step) -> Option<Self> {
        let Step::Save(index) = *step else {
            return None;
        };
        Some(Self {
            release,
            index,
            data: release.data.get(index)?,
        })
    }

    /// Returns the volume's next policy, if that has `point_in_time`.
    fn archive_policy(self, state: &'a State) -> Option<&'a BackupPolicy> {
        let name = &self.data.volume;
        let file = self.release.file.as_ref();
        file.and_then(|file| file.policies.get(name)?.backup.as_ref())
            .or(archives::policy(state, name))
            .filter(|policy| policy.point_in_time_ms.is_some())
    }

    /// Returns true if the release goes on without this entry. A gate makes it depend on the repository. So do
    /// `before_release: true` and a new ready-made image, unless the release's author has accepted the lack of a restore point.
    pub(super) fn is_optional(self, state: &State, now: Timestamp) -> bool {
        if self.release.gate.is_some() {
            return false;
        }
        let consent = self.release.consent.as_ref();
        let id = EffectKind::NoRestorePoint.id(&self.release.stack);
        if consent.is_some_and(|consent| consent.accepted.contains(&id)) {
            return true;
        }
        let Ok(next) = self.with_file(state, now) else {
            return false;
        };
        // A policy that the new file drops stays in force while another stack writes the volume.
        let in_force = [&next, state]
            .into_iter()
            .find_map(|state| policies(state).get(&self.data.volume)?.backup.as_ref());
        // The policy that an unused volume has kept comes into force only when the release mounts it.
        let kept = state
            .all_policies()
            .filter(|(name, _)| *name == self.data.volume)
            .find_map(|(_, policy)| policy.backup.as_ref());
        let occasion = match consent {
            Some(_) => occasion(state, self.release),
            None => Occasion::Change,
        };
        in_force
            .or(kept)
            .is_some_and(|backup| !occasion.asks_for(backup))
    }

    /// Returns the state with the policies that the release brings.
    fn with_file(self, present: &State, at: Timestamp) -> Result<State, Refusal> {
        let mut next = present.clone();
        if let Some(file) = &self.release.file {
            let ops = vec![Op::PutStack(file.clone())];
            next.apply(present.revision() + 1, Transaction { at, ops })?;
        }
        Ok(next)
    }

    fn copy<'v>(self, observed: &'v Observed<'_>) -> Option<&'v VolumeCopy> {
        let volume = observed.volumes.get(&self.data.volume)?;
        current_copies(observed, volume)
            .into_iter()
            .find(|(name, _)| *name == self.data.copy)
            .map(|(_, copy)| copy)
    }

    /// Returns the volume's archive, unless the backup has to include other volumes of its services.
    #[must_use]
    pub fn archive(self, state: &'a State) -> Option<Archive<'a>> {
        // The database of an automatic update is stopped, so it uploads no WAL.
        let policy = self
            .archive_policy(state)
            .filter(|_| self.release.gate.is_none())?;
        let observed = observe(state);
        let volume = state.volumes().get(self.data.volume.as_str())?;
        let copy = volume.copy_on(self.copy(&observed)?.node)?;
        let archive = archives::of(state, volume, copy)?;
        let parts = Parts::of(
            state,
            &observed,
            &volume.name,
            copy.node,
            policy.options.binds,
        );
        if archive.base.is_empty() || (policy.before_release && parts.copies.len() > 1) {
            return None;
        }
        Some(Archive {
            node: copy.node,
            archive,
        })
    }

    /// Returns the entry as a time in the archive, or `None` if it needs a backup. `flushed_at` is absent if the upload has failed.
    #[must_use]
    pub fn in_archive(
        self,
        state: &State,
        found: &Archive<'_>,
        flushed_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Option<ReleaseData> {
        let mut data = ReleaseData {
            taken_at: flushed_at.unwrap_or(now),
            repository: found.archive.repository.clone(),
            snapshot: found.archive.base.clone(),
            replays: true,
            ..self.data.clone()
        };
        if flushed_at.is_none() {
            if !self.is_optional(state, now) {
                return None;
            }
            // The replication slot keeps the WAL for a later upload.
            data.failure = format!(
                "the WAL of {} can't be uploaded now, so a rollback with data works only after that upload",
                data.volume
            );
        }
        Some(data)
    }

    /// Plans the backup for a release that was created `at` this time. `is_up` means that a task can run the policy's commands.
    ///
    /// # Errors
    /// If the volume or its repository is out of reach.
    pub fn backup(self, present: &State, is_up: bool, at: Timestamp) -> Result<Backup, Refusal> {
        let name = self.data.volume.as_str();
        let next = self.with_file(present, at)?;
        let observed = observe(&next);
        let copy = self
            .copy(&observed)
            .ok_or_else(|| Refusal::first("no node has its data"))?;

        let mut options = self.options(present, &next);
        // The release may repair a service that is down. Its files are then at rest, and no task could run a command.
        if !is_up {
            options.before.clear();
            options.after.clear();
            options.dump.clear();
        }
        let repository = find(&next, &self.data.repository)?;
        let mut backup = Backup::new(&next, &observed, (name, copy.node), repository, options)?;

        let (series, last) = series(&next, self.release, name, at);
        let keep = BackupKeep {
            last,
            ..BackupKeep::default()
        };
        backup.request.series += &series;
        backup.request.due = Some(at.0);
        backup.request.keep = Some((&keep).into());
        Ok(backup)
    }

    /// Plans a backup while the services of an automatic update still run. The one in their pause then reads only the last changes.
    /// There is none for a policy whose backups stop the services, or read no files.
    ///
    /// # Errors
    /// As for [`Self::backup`].
    pub fn early_backup(self, state: &State, now: Timestamp) -> Result<Option<Backup>, Refusal> {
        let options = self.options(state, state);
        if options.stop || !options.dump.is_empty() {
            return Ok(None);
        }
        let mut backup = self.backup(state, true, now)?;
        backup.request.spares_earlier = true;
        Ok(Some(backup))
    }

    /// Returns the options of the backup. The new file decides, since it may correct a command that fails. But its commands
    /// don't fit the running tasks if it mounts the volume at another path.
    fn options(self, present: &State, next: &State) -> BackupOptions {
        let name = self.data.volume.as_str();
        let running = present
            .services_of_stack(&self.release.stack)
            .map(|service| &service.spec);
        let is_moved = mount_path(running, name) != mount_path(self.release.services.iter(), name);
        let preferred = if is_moved {
            [present, next]
        } else {
            [next, present]
        };
        preferred
            .into_iter()
            .filter_map(|state| Some(policies(state).get(name)?.backup.clone()?.options))
            .find(|options| {
                options.service.is_empty() || next.service_by_name(&options.service).is_some()
            })
            .unwrap_or_default()
    }

    /// Returns the event that gives this entry its final value.
    pub(super) fn completed(self, data: ReleaseData) -> Event {
        let mut entries = self.release.data.clone();
        entries[self.index] = data;
        Event::DataSaved(entries)
    }

    /// Returns the event after the failed backup of an optional entry.
    pub(super) fn skipped(self, cause: &str) -> Event {
        let mut data = self.data.clone();
        let reason = format!(
            "the backup of {} has failed, so it has no restore point: {}",
            data.volume,
            inert(cause)
        );
        data.failure = release_text(reason).to_string();
        self.completed(data)
    }

    /// Returns the event after a backup. Its snapshot also has the other volumes of the same services.
    pub(super) fn saved(self, state: &State, snapshot: &VolumeSnapshot) -> Event {
        let observed = observe(state);
        let mut entries = self.release.data.clone();
        entries[self.index] = self.entry(snapshot, &self.data.volume, &self.data.copy);

        for part in &snapshot.parts {
            let saved = self.entry(snapshot, &part.name, &part.copy);
            let mut users = observed.demand.services(&part.name).iter();
            let is_of_stack =
                users.any(|user| user.spec.stack.as_ref() == Some(&self.release.stack));
            let known = entries
                .iter_mut()
                .find(|entry| entry.volume == part.name && entry.copy == part.copy);
            match known {
                Some(entry)
                    if entry.snapshot.is_empty() && entry.repository == saved.repository =>
                {
                    *entry = saved
                }
                None if is_of_stack && part.copy.is_empty() => entries.push(saved),
                _ => {}
            }
        }
        Event::DataSaved(entries)
    }

    fn entry(self, snapshot: &VolumeSnapshot, volume: &str, copy: &str) -> ReleaseData {
        ReleaseData {
            volume: volume.to_owned(),
            copy: copy.to_owned(),
            repository: self.data.repository.clone(),
            snapshot: release_text(&snapshot.id).to_string(),
            taken_at: Timestamp(snapshot.at),
            is_dump: snapshot.parts.iter().any(|part| part.is_dump),
            ..ReleaseData::default()
        }
    }
}

fn mount_path<'a>(specs: impl Iterator<Item = &'a ServiceSpec>, volume: &str) -> Option<&'a str> {
    let (_, _, mount) = rehearsals::writer(specs, volume, "")?;
    Some(&mount.target)
}

/// Returns the end of the name of a backup's series, and the number of backups that it keeps. The policy's `keep` thins out none
/// of these series. Neither failed releases nor those of another stack push out the backup after the last release that worked.
#[must_use]
pub fn series(state: &State, release: &Release, volume: &str, now: Timestamp) -> (String, u32) {
    let mut name = "+releases".to_owned();
    let mut kept = RELEASES_KEPT as u32;
    if is_retry(state, &release.stack, now) {
        name += "-retry";
        kept = RETRIES_KEPT;
    }
    if !volume.starts_with(&format!("{}_", release.stack)) {
        name += &format!("+{}", release.stack);
    }
    (name + &series_suffix(state), kept)
}
