//! The leader's jobs for backups, standbys, moves and restores. The product decides which are due; their work on the disks is a model.

use super::Checked;
use super::cluster::{Cluster, is_up};
use super::disk::{Standby, Volume};
use super::file::REPOSITORY;
use api::convert;
use api::model::{Descent, MoveStep, NodeId, RestoreStep, VolumeBackup};
use api::proto::standby_change::Action;
use api::proto::{SnapshotPart, VolumeSnapshot};
use planner::jobs::{Rules, moves, restores};
use scheduler::volumes::backups::{Parts, command_service, due, note_success};
use scheduler::volumes::restores::volumes_of;
use scheduler::volumes::standby::promote::{self, Request};
use scheduler::volumes::standby::{self, Set, work};
use scheduler::volumes::{observe, put};
use std::collections::{BTreeMap, BTreeSet};

const DAY_MS: u64 = 24 * 3_600_000;

/// Copies of volumes, by name and node.
pub type Copies = BTreeSet<(String, NodeId)>;

/// The copies that one night has protected.
pub struct Night {
    pub backups: Copies,
    pub standbys: Copies,
}

impl Cluster {
    /// Lets a day pass, and runs its backups and a round of each standby.
    pub fn night(&mut self) -> Checked<Night> {
        self.now = self.now.plus_ms(DAY_MS);
        let (backups, standbys) = (self.back_up()?, self.send_rounds());
        self.describe()?;
        Ok(Night { backups, standbys })
    }

    fn back_up(&mut self) -> Checked<Copies> {
        let mut saved = Copies::new();
        for ((name, node), run) in due(&self.state, &observe(&self.state), self.now).runs {
            let state = &self.state.clone();
            let (observed, options) = (observe(state), &run.policy.options);
            match command_service(state, &observed, &name, options) {
                Ok(None) => {}
                Ok(Some(it)) if self.containers_of(&it.spec.name).any(|it| it.node == node) => {}
                _ => continue,
            }
            let parts = Parts::of(state, &observed, &name, node, options.binds).copies;
            let disk = &self.disks[&node];
            if !parts.keys().all(|it| disk.volumes.contains_key(it)) {
                continue;
            }
            (self.saved).extend(parts.keys().filter_map(|it| disk.volumes[it].token));
            saved.extend(parts.keys().map(|it| (it.clone(), node)));
            let backup = VolumeBackup {
                at: self.now,
                repository: REPOSITORY.into(),
                snapshot: format!("{:016x}", self.random.any()),
                is_dump: !options.dump.is_empty(),
                ..VolumeBackup::default()
            };
            let part = |(name, copy): (&String, &String)| SnapshotPart {
                name: name.clone(),
                copy: copy.clone(),
                is_dump: backup.is_dump,
                ..SnapshotPart::default()
            };
            let listed = VolumeSnapshot {
                id: backup.snapshot.clone(),
                at: self.now.0,
                parts: parts.iter().map(part).collect(),
                repository: REPOSITORY.into(),
                ..VolumeSnapshot::default()
            };
            let tokens = parts
                .keys()
                .map(|name| (name.clone(), disk.volumes[name].token));
            self.snapshots
                .insert(name.clone(), (listed, tokens.collect()));
            let results = parts.keys().map(|name| {
                let volume = observed.volumes.get(name);
                let line = volume.and_then(|it| Some(it.line(it.copy_on(node)?)));
                let descent = Descent {
                    place: observed.place,
                    ..line.map(|it| it.start).unwrap_or_default()
                };
                (
                    name.as_str(),
                    VolumeBackup {
                        descent,
                        ..backup.clone()
                    },
                )
            });
            let noted = note_success(&observed, (results, node), Some(&run), false);
            self.commit(noted.into_iter().map(put).collect())?;
        }
        Ok(saved)
    }

    fn send_rounds(&mut self) -> Copies {
        let (state, mut sent) = (&self.state, Copies::new());
        let observed = observe(state);
        for set in standby::sets(state, &observed) {
            for to in work::targets(state, &observed, &set) {
                let round = work::round(state, &observed, &set, to);
                for volume in round.into_iter().flat_map(|it| it.volumes) {
                    let of = self.disks[&set.home].volumes.get(&volume.name).copied();
                    let of = of.filter(|it| convert::copy_id(&volume.id).ok() == Some(it.id));
                    if let Some((of, disk)) = of.zip(self.disks.get_mut(&to)) {
                        let taken_at = self.now;
                        (disk.standbys).insert(volume.name.clone(), Standby { of, taken_at });
                        sent.insert((volume.name, set.home));
                    }
                }
            }
        }
        sent
    }

    /// Does one job of a move. Returns true if there was any.
    pub(super) fn serve_moves(&mut self) -> Checked<bool> {
        let state = &self.state.clone();
        let Some(job) = moves::Job::due(state, self.now).jobs.into_iter().next() else {
            return Ok(false);
        };
        if let moves::Job::Discard(name, node, id) = &job {
            let disk = self.disks.entry(*node).or_default();
            disk.volumes
                .retain(|own, volume| (own, volume.id) != (name, *id));
        }
        for volume in state.volumes().values() {
            let Some(moving) = volume
                .moving()
                .filter(|it| it.step == MoveStep::Finishing && it.promotion.is_none())
            else {
                continue;
            };
            let token = self.disks[&moving.from].volumes[&volume.name].token;
            let (disk, id) = (
                self.disks.entry(moving.to).or_default(),
                volume.copy_on(moving.to).and_then(|copy| copy.id),
            );
            disk.standbys.remove(&volume.name);
            disk.volumes
                .extend(id.map(|id| (volume.name.clone(), Volume { id, token })));
        }
        Ok(self.describe()? | self.commit(job.complete(&self.state))?)
    }

    /// Does one job of a restore. Returns true if there was any.
    pub(super) fn serve_restores(&mut self) -> Checked<bool> {
        let state = &self.state.clone();
        let Some(job) = restores::Job::due(state, self.now).jobs.into_iter().next() else {
            return Ok(false);
        };
        let volumes = volumes_of(state.volumes().values().map(AsRef::as_ref), job.0);
        for (volume, restore) in volumes.filter(|_| job.1 == RestoreStep::Switching) {
            let saved = self
                .snapshots
                .values()
                .find(|(listed, _)| listed.id == restore.snapshot);
            let disk = self.disks.entry(restore.to).or_default();
            let new = Volume {
                id: restore.copy,
                token: disk
                    .bin
                    .remove(&restore.source)
                    .or_else(|| saved?.1[&restore.source]),
            };
            if let Some(old) = disk.volumes.insert(volume.name.clone(), new) {
                disk.set_aside(&volume.name, old, self.now);
            }
        }
        self.describe()?;
        self.commit(job.complete(&self.state, self.now, &restores::Kept::new()))
    }

    /// Does the work for standbys that is due. Returns true if there was any.
    pub(super) fn serve_standbys(&mut self) -> Checked<bool> {
        let state = &self.state.clone();
        if !standby::is_used(state) {
            return Ok(false);
        }
        let observed = observe(state);
        for set in standby::sets(state, &observed) {
            let is_due = promote::due(state, &observed, &set).is_some();
            if is_due && self.promote(&set, Request::AUTOMATIC)?.is_ok() {
                return Ok(true);
            }
        }
        for volume in state.volumes().values() {
            let moving = volume.moving().filter(|it| it.step == MoveStep::Finishing);
            let Some((copy, disk)) =
                moving.and_then(|it| volume.copy_on(it.to).zip(self.disks.get_mut(&it.to)))
            else {
                continue;
            };
            if let Some((id, standby)) = copy.id.zip(disk.standbys.remove(&volume.name)) {
                let new = Volume { id, ..standby.of };
                if let Some(old) = disk.volumes.insert(volume.name.clone(), new) {
                    disk.set_aside(&volume.name, old, self.now);
                }
            }
        }
        for removal in work::removals(state) {
            let (name, Some(disk)) = (&removal.name, self.disks.get_mut(&removal.node)) else {
                continue;
            };
            let removed = match removal.action {
                Action::SetVolumeAside => disk.volumes.remove(name),
                _ => disk.standbys.remove(name).map(|it| it.of),
            };
            if let Some(volume) = removed.filter(|_| removal.action != Action::Discard) {
                disk.set_aside(name, volume, self.now);
            }
        }
        self.send_rounds();
        self.describe()
    }

    /// Starts a promotion, or returns the reason for its refusal.
    pub fn promote(&mut self, set: &Set<'_>, request: Request) -> Checked<Result<(), String>> {
        let state = &self.state.clone();
        let up = self.disks.iter().filter(|(id, _)| is_up(state, **id));
        let offers = BTreeMap::from_iter(up.map(|(id, disk)| {
            let standbys = disk.standbys.iter();
            let instants = standbys.map(|(name, it)| (name.clone(), (it.of.id, it.taken_at)));
            (*id, instants.collect())
        }));
        let ids = &mut || self.random.id();
        match promote::begin(
            state,
            &observe(state),
            set,
            (request, &offers),
            self.now,
            ids,
        ) {
            Ok(ops) => self.commit(ops).map(|_| Ok(())),
            Err(reason) => Ok(Err(reason.to_string())),
        }
    }
}
