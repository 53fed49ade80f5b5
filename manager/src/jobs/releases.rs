//! The steps of releases that need nodes: images, the trial of routes, and the restore point. The release has their results.

use super::Work;
use super::spares::pull_image;
use crate::leader::Leader;
use crate::leader::route_trials::try_all;
use api::model::{
    BackupKeep, BackupPolicy, LogArchive, NodeId, Record, RecordContent, RecordKind, Release,
    ReleaseData, ReleaseResult, TaskId, Timestamp, release_text,
};
use api::proto::{FlushArchiveRequest, VolumeSnapshot};
use api::state::{Event, Op, State, Transaction};
use api::text::inert;
use planner::backup::Backup;
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::releases::{Job, series};
use planner::refusal::Refusal;
use planner::repositories::find;
use scheduler::releases::steps;
use scheduler::releases::steps::Step;
use scheduler::volumes::backups::{Parts, current_copies, writers};
use scheduler::volumes::{archives, observe, policies};
use std::collections::BTreeSet;
use std::time::Duration;

/// Longest wait for the report that a task has ended during a backup.
const END_BOUND: Duration = Duration::from_secs(5);
/// Longest time of one wait for tasks whose routes can be tried.
const READY_BOUND: Duration = Duration::from_secs(60);
/// Longest wait for the upload of a database's log.
const FLUSH_BOUND: Duration = Duration::from_secs(5);

async fn try_routes(job: &Job, leader: &Leader, release: &Release) -> Outcome {
    let can_begin = |state: &State| {
        let lacks_routes = |name: &String| {
            (state.service_by_name(name)).is_none_or(|it| it.spec.served_routes().next().is_none())
        };
        release.untried.iter().any(lacks_routes) || !job.routes(state, rpc::now()).is_empty()
    };
    if release.is_applied() {
        leader.wait_until(READY_BOUND, can_begin).await;
    }
    let asked = leader.local.handle.read(State::clone);
    let routes = job.routes(&asked, rpc::now());
    let wanted = routes.iter().map(|&(service, route)| {
        let next = release
            .service(&service.spec.name)
            .filter(|_| !release.is_applied());
        (service, &next.unwrap_or(&service.spec).template, route)
    });
    let trials = try_all(leader, &asked, &Vec::from_iter(wanted)).await;
    let tried = Vec::from_iter(
        routes
            .into_iter()
            .zip(trials)
            .map(|(it, trial)| (it.0, it.1, trial)),
    );
    leader
        .commit(|state, now| job.tried(state, &tried, now))
        .await?;
    match release.result {
        ReleaseResult::Deploying => Ok(()),
        _ => Err(Failure::new(Cause::Other, "a route doesn't answer")),
    }
}

impl Work for Job {
    /// While no step is due, a release without one changes nothing. The search would take long with many stacks.
    fn matters(event: &Event, is_used: bool) -> bool {
        let has_step = |record: &Record| Release::of(&record.body).and_then(steps::next).is_some();
        matches!(event, Event::Record(key, _, new) if key.kind == RecordKind::Release && (is_used || new.as_deref().is_none_or(has_step)))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let release = state
            .record::<Release>(&self.0)
            .ok_or_else(Failure::outdated)?;
        let failure = match &self.1 {
            Step::Switch => return Err(Failure::outdated()),
            Step::TryRoutes => return try_routes(self, leader, release.content).await,
            Step::Fetch(name) => match fetch(leader, &state, release.content, name).await {
                Ok(()) => return Ok(leader.commit(|state, _| self.fetched(state)).await?),
                Err(failure) => failure,
            },
            Step::Save(at) => {
                let point = Point {
                    release: release.content,
                    data: &release.content.data[*at],
                    at: release.meta.created_at,
                };
                if let Some(data) = point.in_archive(leader, &state).await {
                    return Ok(leader
                        .commit(|state, _| self.noted(state, *at, &data))
                        .await?);
                }
                match point.save(leader, &state).await {
                    Ok(snapshot) => {
                        return Ok(leader
                            .commit(|state, _| self.saved(state, &snapshot))
                            .await?);
                    }
                    Err(failure)
                        if point
                            .policy(&state)
                            .is_some_and(|policy| !policy.before_release) =>
                    {
                        let reason = format!(
                            "the backup of {} has failed, so it has no restore point: {}",
                            point.data.volume,
                            inert(&failure.text)
                        );
                        let data = ReleaseData {
                            failure: release_text(reason).to_string(),
                            ..point.data.clone()
                        };
                        return Ok(leader
                            .commit(|state, _| self.noted(state, *at, &data))
                            .await?);
                    }
                    Err(failure) => failure,
                }
            }
        };
        leader
            .commit(|state, now| self.fail(state, &failure, now))
            .await?;
        Err(failure)
    }
}

/// Lets one of the nodes that run a service fetch its next image. The others copy it from there.
async fn fetch(leader: &Leader, state: &State, release: &Release, name: &str) -> Outcome {
    let Some((service, spec)) = state.service_by_name(name).zip(release.service(name)) else {
        return Ok(());
    };
    let ready = state
        .tasks_of_service(service.id)
        .filter(|it| state.is_ready(it));
    let nodes = BTreeSet::from_iter(ready.filter_map(|it| it.node));
    let (container, mut outcome) = (&spec.template.container, Ok(()));
    let nodes = nodes.iter().filter_map(|id| state.nodes().get(id));
    for node in nodes.filter(|it| it.description.level >= api::model::LEVEL_0_4) {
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

/// One backup of a restore point.
struct Point<'a> {
    release: &'a Release,
    data: &'a ReleaseData,
    /// Time of the release.
    at: Timestamp,
}

impl Point<'_> {
    /// Returns the volume's next policy, if that has `point_in_time`.
    fn policy<'s>(&'s self, state: &'s State) -> Option<&'s BackupPolicy> {
        let name = &self.data.volume;
        let of_file = self
            .release
            .file
            .as_ref()
            .and_then(|file| file.policies.get(name)?.backup.as_ref());
        of_file
            .or(archives::policy(state, name))
            .filter(|policy| policy.point_in_time_ms.is_some())
    }

    /// Returns the point as a time in the volume's archive, or `None` if it needs a backup.
    async fn in_archive(&self, leader: &Leader, state: &State) -> Option<ReleaseData> {
        let (name, policy) = (&self.data.volume, self.policy(state)?);
        let (node, archive) = self.archive(state, policy)?;
        let request = FlushArchiveRequest {
            name: name.clone(),
            examine: false,
        };
        let flushed = super::archives::flush(leader, node, request, FLUSH_BOUND).await;
        Some(ReleaseData {
            // The slot keeps the log for a later upload. Only `before_release` makes a release depend on the repository.
            taken_at: flushed.or((!policy.before_release).then(rpc::now))?,
            repository: archive.repository.clone(),
            snapshot: archive.base.clone(),
            failure: if flushed.is_some() {
                String::new()
            } else {
                format!(
                    "the log of {name} can't be uploaded now, so a rollback with data works only after that upload"
                )
            },
            replays: true,
            ..self.data.clone()
        })
    }

    /// Returns the volume's archive with its node, unless the backup has to include other volumes of its services.
    fn archive<'s>(
        &self,
        state: &'s State,
        policy: &BackupPolicy,
    ) -> Option<(NodeId, &'s LogArchive)> {
        let (observed, volume) = (
            observe(state),
            state.volumes().get(self.data.volume.as_str())?,
        );
        let (_, on) = current_copies(&observed, volume)
            .into_iter()
            .find(|(copy, _)| *copy == self.data.copy)?;
        let has_others = Parts::of(
            state,
            &observed,
            &volume.name,
            on.node,
            policy.options.binds,
        )
        .copies
        .len()
            > 1;
        let archive = archives::of(state, volume, on).filter(|archive| !archive.base.is_empty())?;
        (!has_others || !policy.before_release).then_some((on.node, archive))
    }

    async fn save(&self, leader: &Leader, state: &State) -> Result<VolumeSnapshot, Failure> {
        let save = async |is_up: bool| {
            // The state may allow it soon: after a change of leader, no node is ready for a moment.
            let backup = self.backup(state, is_up).map_err(Failure::passing)?;
            let report = super::backups::run(backup, leader, None, drop).await?;
            Ok(report.saved.and_then(|it| it.snapshot).unwrap_or_default())
        };
        let writers = writers(&observe(state), &self.data.volume).into_iter();
        let tasks = writers.flat_map(|it| state.tasks_of_service(it.id));
        let running: Vec<TaskId> = tasks.filter(|it| it.is_running()).map(|it| it.id).collect();
        let saved = save(!running.is_empty()).await;
        // A service that keeps crashing has a running task now and then, but a command fails in it.
        let have_ended = |state: &State| {
            let mut tasks = running.iter().filter_map(|id| state.tasks().get(id));
            !tasks.any(|it| it.is_running())
        };
        if saved.is_err() && !running.is_empty() && leader.wait_until(END_BOUND, have_ended).await {
            return save(false).await;
        }
        saved
    }

    /// `is_up` means that a task can run the policy's commands.
    fn backup(&self, present: &State, is_up: bool) -> Result<Backup, Refusal> {
        let (release, name) = (self.release, self.data.volume.as_str());
        // The new file decides, since it may correct a command that fails.
        let mut state = present.clone();
        let file = release.file.clone().map(Op::PutStack);
        state.apply(
            state.revision() + 1,
            Transaction {
                at: self.at,
                ops: Vec::from_iter(file),
            },
        )?;
        let observed = observe(&state);
        let volume = observed.volumes.get(name).into_iter();
        let mut copies = volume.flat_map(|it| current_copies(&observed, it));
        let (_, copy) = copies
            .find(|(copy, _)| *copy == self.data.copy)
            .ok_or_else(|| Refusal::first("no node has its data"))?;
        // Commands for another path don't fit the tasks that still run.
        let target = |specs: Vec<_>| {
            Some(
                scheduler::volumes::rehearsals::writer(specs, name, "")?
                    .2
                    .target
                    .clone(),
            )
        };
        let is_moved = target(release.services.iter().collect())
            != target(
                present
                    .services_of_stack(&release.stack)
                    .map(|service| &service.spec)
                    .collect(),
            );
        let all = if is_moved {
            [present, &state]
        } else {
            [&state, present]
        };
        let all = all.map(|it| Some(policies(it).get(name)?.backup.clone()?.options));
        let mut all = all.into_iter().flatten();
        let usable =
            all.find(|it| it.service.is_empty() || state.service_by_name(&it.service).is_some());
        let mut options = usable.unwrap_or_default();
        // The release may be the cure for a service that is down. Its files are then at rest, and no task could run a command.
        if !is_up {
            (options.before, options.after, options.dump) = Default::default();
        }
        let repository = find(&state, &self.data.repository)?;
        let mut backup = Backup::new(&state, &observed, (name, copy.node), repository, options)?;
        let (series, last) = series(&state, release, name, self.at);
        backup.request.series += &series;
        backup.request.due = Some(self.at.0);
        backup.request.keep = Some(
            (&BackupKeep {
                last,
                ..BackupKeep::default()
            })
                .into(),
        );
        Ok(backup)
    }
}
