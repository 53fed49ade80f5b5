//! Backups and restores of the database. The product's rules say which run; the repository and the files are a model.

use super::leader::{Progress, REPORT_STEPS, Run, Step, refused};
use crate::observation::Observation;
use crate::world::World;
use api::model::{CopyId, NodeId, RestoreStep, Timestamp, VolumeBackup};
use api::proto::{SnapshotPart, VolumeSnapshot};
use planner::jobs::failure::{Cause, Failure};
use planner::jobs::{backups, restores};
use scheduler::volumes::backups::{Parts, due, note_failure, note_success};
use scheduler::volumes::restores::volumes_of;
use scheduler::volumes::{observe, put};
use std::collections::BTreeMap;

/// Name of the repository.
pub const REPOSITORY: &str = "offsite";
/// Number of steps for which the state keeps the result of a restore.
const RESULT_STEPS: u32 = 40;

/// A snapshot in the repository.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) listed: VolumeSnapshot,
    /// Number of the last write to each volume.
    written: BTreeMap<String, u64>,
}

impl World {
    /// Adds a snapshot to the repository, and returns its id.
    pub(super) fn save(&mut self, written: BTreeMap<String, u64>, at: Timestamp) -> String {
        let snapshot = format!("{:016x}", self.checker.next_number());
        self.checker.observe(&Observation::DatabaseSaved {
            snapshot: &snapshot,
            written: &written,
        });
        let part = |name: &String| SnapshotPart {
            name: name.clone(),
            ..SnapshotPart::default()
        };
        let listed = VolumeSnapshot {
            id: snapshot.clone(),
            at: at.0,
            parts: written.keys().map(part).collect(),
            repository: REPOSITORY.into(),
            ..VolumeSnapshot::default()
        };
        self.snapshots.push(Snapshot { listed, written });
        snapshot
    }
}

impl Step<'_> {
    pub(super) fn of_backup(&mut self, job: &backups::Job, _: &mut Run) -> Progress {
        let (state, observed, now) = (self.state, observe(self.state), self.now());
        let mut runs = due(state, &observed, now).runs;
        let run = (runs.remove(&(job.0.clone(), job.1))).ok_or_else(|| refused("not due"))?;
        match self.back_up((&job.0, job.1), Some(&run)) {
            Ok(()) => self.world.checker.count("scheduled backups"),
            Err(failure) => {
                let noted = note_failure(state, &observed, (&run, job.1), &failure.text, now);
                self.changes.push(noted.into_iter().map(put).collect());
            }
        }
        Ok(true)
    }

    /// Saves a volume with the others of its services. It closes the due times of the run `serves`.
    pub(super) fn back_up(
        &mut self,
        (name, node): (&str, NodeId),
        serves: Option<&scheduler::volumes::backups::Run>,
    ) -> Result<(), Failure> {
        let (state, observed) = (self.state, observe(self.state));
        let parts = Parts::of(state, &observed, name, node, false);
        if let Some(reason) = parts.obstacle(state, &observed, node) {
            return Err(refused(&reason));
        }
        let host = self.reach(self.leader, node)?;
        let disk = &self.world.hosts[host].machine.database;
        let written = parts.copies.keys().map(|name| {
            let id = observed.volumes.get(name)?.copy_on(node)?.id?;
            Some((name.clone(), disk.written(name, id)?))
        });
        let written = written
            .collect::<Option<BTreeMap<_, _>>>()
            .filter(|it| it.contains_key(name));
        let at = self.world.clock(host);
        let backup = VolumeBackup {
            at,
            repository: REPOSITORY.into(),
            snapshot: self
                .world
                .save(written.ok_or_else(|| refused("no files"))?, at),
            ..VolumeBackup::default()
        };
        let results = parts
            .copies
            .keys()
            .map(|name| (name.as_str(), backup.clone()));
        let noted = note_success(&observed, (results, node), serves, false);
        self.changes.push(noted.into_iter().map(put).collect());
        Ok(())
    }

    pub(super) fn of_restore(&mut self, job: &restores::Job, run: &mut Run) -> Progress {
        let restores::Job(id, step) = *job;
        if run.steps_since_done == 0 && step <= RestoreStep::Switching {
            self.check_quorum()?;
            self.restore_files(id, step).inspect_err(|failure| {
                if step == RestoreStep::Switching && failure.cause != Cause::Refused {
                    self.changes.push(job.note_failure(self.state, failure));
                }
            })?;
        }
        run.steps_since_done += 1;
        let volumes = self.state.volumes().values().map(AsRef::as_ref);
        let is_reported = volumes_of(volumes, id).all(|(volume, restore)| {
            let node = self.state.nodes().get(&restore.to);
            let report = node.and_then(|it| it.description.volume_reports.get(&volume.name));
            report.is_some_and(|report| report.id == restore.copy)
        });
        let is_ready = match step {
            RestoreStep::Filling => true,
            RestoreStep::Switching => is_reported || run.steps_since_done > REPORT_STEPS,
            _ => run.steps_since_done > RESULT_STEPS,
        };
        if is_ready {
            // Repeated until it is committed, which ends the job.
            self.changes
                .push(job.complete(self.state, self.now(), &restores::Kept::new()));
        }
        Ok(false)
    }

    /// Lets the node of a restore download its files, or switch to them.
    fn restore_files(&mut self, id: CopyId, step: RestoreStep) -> Result<(), Failure> {
        let troubles = self
            .world
            .script
            .database
            .and_then(|it| it.restores)
            .unwrap_or_default();
        for (volume, restore) in volumes_of(self.state.volumes().values().map(AsRef::as_ref), id) {
            let host = self.reach(self.leader, restore.to)?;
            let world = &mut *self.world;
            let machine = &mut world.hosts[host].machine;
            if step == RestoreStep::Filling {
                let snapshot = (world.snapshots.iter()).find(|it| it.listed.id == restore.snapshot);
                let written = snapshot.and_then(|it| it.written.get(&restore.source));
                let written = written.filter(|_| world.now >= troubles.is_readable_at);
                let written = written.ok_or_else(|| refused("the snapshot can't be read"))?;
                machine.database.fill(restore.copy, *written);
            } else if machine.written_volumes().any(|it| *it == volume.name)
                || troubles.cannot_switch
            {
                return Err(Failure::new(Cause::Other, "can't rename the volume"));
            } else if machine.database.switch(&volume.name, restore.copy) {
                world.send_description(host);
            } else {
                return Err(refused("the restored files are gone"));
            }
        }
        Ok(())
    }
}
