//! The leader's jobs. The product decides which are due, and stores their results; their work on nodes and repository is a model.

use super::file::{UPLOADS, version_in};
use super::world::{Snapshot, World};
use crate::edits::Checked;
use crate::edits::cluster::is_up;
use api::model::{NodeId, Release, RestoreStep, Route, Service, Timestamp};
use api::proto::{ClosedPort, PortTrial, SnapshotPart, VolumeSnapshot};
use api::state::Op;
use planner::jobs::agenda::{Agenda, Task};
use planner::jobs::failure::{Cause, Failure};
use planner::jobs::{Rules, restores};
use planner::release::{self, Report, Switch, restore_point, routes};
use planner::{admission, old_side, watch};
use scheduler::releases::steps::Step;
use scheduler::volumes::restores::volumes_of;
use std::collections::{BTreeMap, BTreeSet};

/// Duration of a pull, and of a backup.
const STEP_MS: u64 = 1_500;
const SWITCH_MS: u64 = 300;
/// Time for which the state keeps the result of a restore.
const RESULT_MS: u64 = 120_000;

/// The transaction and the outcome of an attempt, or `None` while the attempt goes on.
type Progress = Option<(Vec<Op>, Result<(), Failure>)>;
/// An attempt, and its start.
type Run = (Task, Timestamp);

/// The work in progress, which only the leader's memory has.
#[derive(Default)]
pub struct Jobs {
    steps: Agenda<release::Job, Run>,
    switches: Agenda<Switch, Run>,
    restores: Agenda<restores::Job, Run>,
    watches: Agenda<watch::Job, Run>,
    admissions: Agenda<admission::Job, Run>,
    old_sides: Agenda<old_side::Job, Run>,
    watchers: BTreeMap<watch::Job, watch::Watcher>,
}

impl Jobs {
    pub fn work(&mut self, world: &mut World) -> Checked {
        advance(&mut self.steps, world, World::take_step)?;
        advance(&mut self.switches, world, |world, job, _| {
            let cluster = &mut world.cluster;
            let ops = job.ops(&cluster.state, cluster.now, || cluster.random.id());
            Some((ops, Ok(())))
        })?;
        advance(&mut self.watches, world, |world, job, _| {
            let ops = world.watch_site(job, self.watchers.entry(job.clone()).or_default())?;
            Some((ops, Ok(())))
        })?;
        advance(&mut self.admissions, world, |world, job, _| {
            Some((world.admit(job), Ok(())))
        })?;
        advance(&mut self.old_sides, world, |world, job, _| {
            Some((world.probe_old_side(job), Ok(())))
        })?;
        advance(&mut self.restores, world, World::restore)
    }
}

/// Does what the manager's runner does. `perform` gets the start of the attempt.
fn advance<J: Rules>(
    agenda: &mut Agenda<J, Run>,
    world: &mut World,
    mut perform: impl FnMut(&mut World, &J, Timestamp) -> Progress,
) -> Checked {
    let (now, mut ended) = (world.now(), Vec::new());
    let now_ms = now.since_ms(Timestamp(0));
    let due = J::due(&world.cluster.state, now).jobs;
    agenda.update(&due, now_ms, |_, task| (task, now));
    for (job, (task, since)) in agenda.running() {
        let progress = match task {
            Task::Attempt(_) => perform(world, job, *since),
            Task::Undo(reason) => Some((job.undo(&world.cluster.state, reason), Ok(()))),
        };
        if let Some((ops, outcome)) = progress {
            world.cluster.describe()?;
            world.commit(ops)?;
            ended.push((job.clone(), outcome));
        }
    }
    let has_ended = !ended.is_empty();
    for (job, outcome) in ended {
        agenda.finish(&job, outcome, now_ms);
    }
    let next_ms = agenda.next_ms(now_ms).map(|at| at - now_ms);
    if let Some(wait_ms) = has_ended.then_some(10).or(next_ms) {
        world.is_due(now.plus_ms(wait_ms));
    }
    Ok(())
}

impl World {
    fn reach(&self, node: NodeId) -> Result<(), Failure> {
        let failure = Failure::new(Cause::Other, "the node has no session");
        is_up(&self.cluster.state, node)
            .then_some(())
            .ok_or(failure)
    }

    fn reach_repository(&self) -> Result<(), Failure> {
        // A node answers with `Aborted` if another attempt may succeed.
        let failure = Failure::new(Cause::Outdated, "the repository is unreachable");
        (self.reachable_at <= self.now())
            .then_some(())
            .ok_or(failure)
    }

    fn take_step(&mut self, job: &release::Job, since: Timestamp) -> Progress {
        let (state, now) = (&self.cluster.state.clone(), self.now());
        let release = state.record::<Release>(&job.release)?;
        // All nodes lose their sessions together.
        let is_reached = self.reach(*state.nodes().keys().next()?);
        let done = match &job.step {
            Step::Switch => return None,
            Step::Return => Ok(self.switch_back(release.content)),
            Step::TryRoutes => {
                let mut checks = routes::due(state, release.content);
                for check in &mut checks {
                    check.port = self.trial(release.content, check.service, check.route);
                }
                Ok(job.complete(state, &Report::Tried(checks), now))
            }
            _ if !self.is_due(since.plus_ms(STEP_MS)) => return None,
            Step::Fetch(name) => {
                let image = &release.content.service(name)?.template.container.image;
                match self.has_image(name, version_in(image)) {
                    true => is_reached.map(|()| job.complete(state, &Report::Fetched, now)),
                    false => Err(Failure::new(Cause::Other, "no such image")),
                }
            }
            Step::Save(at) => is_reached.and(self.reach_repository()).map(|()| {
                let volume = &release.content.data[*at].volume;
                let series =
                    restore_point::series(state, release.content, volume, release.meta.created_at);
                job.complete(state, &Report::Saved(self.save(volume, series)), now)
            }),
        };
        Some(match done {
            Ok(ops) => (ops, Ok(())),
            Err(failure) => (
                job.complete(state, &Report::Failed(failure.clone()), now),
                Err(failure),
            ),
        })
    }

    /// Follows `leader::route_trials`.
    fn trial(&self, release: &Release, service: &Service, route: &Route) -> PortTrial {
        let (state, mut trial) = (&self.cluster.state, PortTrial::default());
        let tasks = state.tasks_of_service(service.id);
        let next = release
            .service(&service.spec.name)
            .filter(|_| !release.is_applied());
        let wanted = &next.unwrap_or(&service.spec).template;
        let ready = tasks.filter(|task| state.is_ready(task));
        for task in ready.filter(|task| state.template(task).is_some_and(|own| **own == *wanted)) {
            if let Some(Err(failure)) = task.node.map(|node| self.reach(node)) {
                trial.untried = failure.text.to_string();
            } else if trial.closed.is_none() && !self.accepts(task.id, route.port) {
                trial.closed = Some(ClosedPort {
                    port: route.port.into(),
                    ..ClosedPort::default()
                });
                trial.task = task.name();
                trial.ready_ms = self.now().since_ms(task.meta.updated_at);
            }
        }
        trial
    }

    /// Takes a snapshot of a volume, and removes those of its series beyond the last `kept`. Like the product, it spares
    /// those of the releases that the state has.
    fn save(&mut self, volume: &str, (series, kept): (String, u32)) -> VolumeSnapshot {
        let id = format!("{:032x}", self.cluster.random.id());
        let snapshot = Snapshot {
            id: id.clone(),
            data: self.data(volume).unwrap_or_default(),
        };
        let releases = self.cluster.state.records::<Release>();
        let points = releases.flat_map(|release| release.content.restore_point());
        let spared: BTreeSet<&str> = points.map(|point| point.snapshot.as_str()).collect();
        let all = self.snapshots.entry((volume.into(), series)).or_default();
        all.insert(0, snapshot);
        let mut older = all.split_off(all.len().min(kept as usize));
        older.retain(|snapshot| spared.contains(snapshot.id.as_str()));
        all.append(&mut older);
        VolumeSnapshot {
            id,
            at: self.now().0,
            parts: vec![SnapshotPart {
                name: volume.into(),
                ..SnapshotPart::default()
            }],
            ..VolumeSnapshot::default()
        }
    }

    fn restore(&mut self, job: &restores::Job, since: Timestamp) -> Progress {
        let (&restores::Job(id, step), state) = (job, &self.cluster.state.clone());
        let all = Vec::from_iter(volumes_of(state.volumes().values().map(AsRef::as_ref), id));
        let length_ms = match step {
            RestoreStep::Filling if all.iter().any(|(own, _)| own.name == UPLOADS) => 9_000,
            RestoreStep::Filling => 2_000,
            RestoreStep::Switching => SWITCH_MS,
            _ => RESULT_MS,
        };
        if !self.is_due(since.plus_ms(length_ms)) {
            return None;
        }
        let mut worked = all.into_iter().filter(|_| step <= RestoreStep::Switching);
        let outcome = worked.try_for_each(|(volume, restore)| {
            self.reach(restore.to)?;
            if step == RestoreStep::Filling {
                self.reach_repository()?;
                let mut snapshots = self.snapshots.values().flatten();
                let snapshot = snapshots.find(|own| own.id == restore.snapshot);
                let gone = Failure::new(Cause::Refused, "the snapshot is gone");
                self.copies.insert(restore.copy, snapshot.ok_or(gone)?.data);
                return Ok(());
            }
            let disk = self.cluster.disks.get_mut(&restore.to);
            if let Some(own) = disk.and_then(|disk| disk.volumes.get_mut(&volume.name)) {
                own.id = restore.copy;
            }
            self.restored.insert(volume.name.clone());
            self.note(format!("{} is restored", volume.name));
            Ok(())
        });
        let ops = match &outcome {
            Ok(()) => job.complete(state, self.now(), &restores::Kept::new()),
            Err(failure) if step == RestoreStep::Switching => job.note_failure(state, failure),
            Err(_) => Vec::new(),
        };
        Some((ops, outcome))
    }
}
