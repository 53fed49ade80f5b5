//! The steps of releases that need nodes: images, the trial of routes, and the restore point. [`planner::release`] judges their results.

use super::Work;
use super::spares::pull_image;
use crate::leader::Leader;
use crate::leader::route_trials::try_all;
use api::model::{
    Record, RecordContent, RecordKind, Release, Service, ServiceSpec, TaskId, Timestamp,
};
use api::proto::FlushArchiveRequest;
use api::state::{Event, State};
use planner::backup::Backup;
use planner::jobs::agenda::History;
use planner::jobs::failure::{Failure, Outcome};
use planner::refusal::Refusal;
use planner::release::restore_point::Point;
use planner::release::{Job, Report, Switch, routes};
use scheduler::releases::steps;
use scheduler::releases::steps::Step;
use scheduler::volumes::backups::writers;
use scheduler::volumes::observe;
use std::time::Duration;

/// Longest wait for the report that a task has ended during a backup.
const END_BOUND: Duration = Duration::from_secs(5);
/// Longest wait for the upload of a database's log.
const FLUSH_BOUND: Duration = Duration::from_secs(5);

impl Work for Job {
    /// While no step is due, a release without one changes nothing. The search would take long with many stacks.
    fn matters(event: &Event, is_used: bool) -> bool {
        let has_step = |record: &Record| Release::of(&record.body).and_then(steps::next).is_some();
        matches!(event, Event::Record(key, _, new) if key.kind == RecordKind::Release && (is_used || new.as_deref().is_none_or(has_step)))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let record = state
            .record::<Release>(&self.release)
            .ok_or_else(Failure::outdated)?;
        let release = record.content;

        let attempt = match &self.step {
            Step::Fetch(name) => fetch(leader, &state, release, name)
                .await
                .map(|()| Report::Fetched),
            Step::TryRoutes => Ok(try_routes(leader, &state, release).await),
            Step::Save(_) => {
                let point = Point::of_step(release, &self.step).ok_or_else(Failure::outdated)?;
                save(leader, &state, point, record.meta.created_at).await
            }
            Step::Return => {
                return super::automatic_rollback::attempt(leader, &state, release).await;
            }
            Step::Switch => return Err(Failure::outdated()),
        };
        let report = attempt.unwrap_or_else(Report::Failed);
        leader
            .commit(|state, now| self.complete(state, &report, now))
            .await?;

        match report {
            Report::Failed(failure) => Err(failure),
            _ => Ok(()),
        }
    }
}

impl Work for Switch {
    fn matters(event: &Event, is_used: bool) -> bool {
        Job::matters(event, is_used)
    }

    async fn perform(&self, leader: &Leader, _: State, _: History) -> Outcome {
        Ok(leader
            .commit(|state, now| self.ops(state, now, rand::random))
            .await?)
    }
}

async fn try_routes<'a>(leader: &Leader, state: &'a State, release: &'a Release) -> Report<'a> {
    let mut checks = routes::due(state, release);
    let wanted: Vec<_> = checks
        .iter()
        .map(|check| (check.service, check.template, check.route))
        .collect();
    let ports = try_all(leader, state, &wanted).await;
    for (check, port) in checks.iter_mut().zip(ports) {
        check.port = port;
    }
    Report::Tried(checks)
}

async fn fetch(leader: &Leader, state: &State, release: &Release, name: &str) -> Outcome {
    match state.service_by_name(name).zip(release.service(name)) {
        Some((service, spec)) => fetch_for(leader, state, service, spec).await,
        None => Ok(()),
    }
}

/// Lets one of a service's nodes fetch the image of `spec`. The others copy it from there.
pub(super) async fn fetch_for(
    leader: &Leader,
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
) -> Outcome {
    let container = &spec.template.container;
    let mut outcome = Ok(());
    let nodes = steps::fetching_nodes(state, service).into_iter();
    for node in nodes.filter(|node| node.description.level >= api::model::LEVEL_0_4) {
        let pull = (container.pull_policy, spec.registry_auth.as_ref());
        outcome = pull_image(leader, node, container, pull)
            .await
            .map_err(Failure::passing);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// Takes one volume's part of the restore point of a release that was created `at` this time.
async fn save(
    leader: &Leader,
    state: &State,
    point: Point<'_>,
    at: Timestamp,
) -> Result<Report<'static>, Failure> {
    if let Some(archive) = point.archive(state) {
        let request = FlushArchiveRequest {
            name: point.data.volume.clone(),
            examine: false,
        };
        let flushed_at = super::archives::flush(leader, archive.node, request, FLUSH_BOUND).await;
        if let Some(data) = point.in_archive(state, &archive, flushed_at, rpc::now()) {
            return Ok(Report::Archived(data));
        }
    }

    let running: Vec<TaskId> = writers(&observe(state), &point.data.volume)
        .into_iter()
        .flat_map(|service| state.tasks_of_service(service.id))
        .filter(|task| task.is_running())
        .map(|task| task.id)
        .collect();
    let is_up = !running.is_empty();
    let saved = back_up(leader, point.backup(state, is_up, at)).await;
    // A service that keeps crashing has a running task now and then, but a command fails in it.
    if saved.is_err()
        && is_up
        && leader
            .wait_until(END_BOUND, |state| have_ended(state, &running))
            .await
    {
        return back_up(leader, point.backup(state, false, at)).await;
    }
    saved
}

async fn back_up(
    leader: &Leader,
    planned: Result<Backup, Refusal>,
) -> Result<Report<'static>, Failure> {
    // The state may allow it soon: after a change of leader, no node is ready for a moment.
    let backup = planned.map_err(Failure::passing)?;
    let report = super::backups::run(backup, leader, None, drop).await?;
    let snapshot = report.saved.and_then(|saved| saved.snapshot);
    Ok(Report::Saved(snapshot.unwrap_or_default()))
}

fn have_ended(state: &State, tasks: &[TaskId]) -> bool {
    tasks
        .iter()
        .filter_map(|id| state.tasks().get(id))
        .all(|task| !task.is_running())
}
