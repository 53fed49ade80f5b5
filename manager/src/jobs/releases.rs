//! The steps of releases that need nodes: images, the trial of routes, and the restore point. The release has their results.

use super::backups::Backup;
use super::spares::pull_image;
use super::{Cause, Due, Failure, History, Next, Outcome, Rules, Work};
use crate::leader::Leader;
use crate::leader::repositories::{find, series_suffix};
use crate::leader::route_trials::try_all;
use crate::refusal::Refusal;
use api::message;
use api::model::{
    BackupKeep, BackupPolicy, FailureCause, LogArchive, NodeId, RELEASES_KEPT, Record,
    RecordContent, RecordKind, Release, ReleaseData, ReleaseResult, Route, Service, ServiceStage,
    TaskId, Timestamp, release_text,
};
use api::proto::{FlushArchiveRequest, PortTrial, VolumeSnapshot};
use api::state::{Event, Op, State, Transaction};
use api::text::inert;
use scheduler::releases::steps::{self, Setback, Step, after_failure};
use scheduler::releases::{failed, progress, restore_point};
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
const RETRY_MS: u64 = 2_000;
const TRIAL_MS: u64 = 200;
/// Time after which the tasks of a node that doesn't answer count as tried.
const SILENCE_MS: u64 = 15_000;
/// Time for which a task may listen on its route's port at another address only.
const OTHER_ADDRESS_MS: u64 = 10_000;
/// Number of the kept backups before releases that follow a failed one.
const RETRIES_KEPT: u32 = 3;

/// A step of the release with this record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub String, pub Step);

/// A route of a service, with the result of its trial.
pub type Tried<'a> = (&'a Service, &'a Route, PortTrial);

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let due = steps::due(state).filter(|(_, step)| *step != Step::Switch);
        Due::used_by(due.map(|(release, step)| Self(release.record_name(), step)))
    }

    /// The release's record decides when a step is given up.
    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(outcome.as_ref().map_or(RETRY_MS, |()| TRIAL_MS))
    }
}

impl Job {
    /// Returns the change of the release, unless it has left this step.
    fn change(&self, state: &State, edit: impl FnOnce(&Release) -> Release) -> Vec<Op> {
        let mut due = steps::due(state);
        let own = due.find(|(release, step)| *step == self.1 && release.record_name() == self.0);
        let next = own.and_then(|(release, _)| Some(edit(release)).filter(|next| next != release));
        Vec::from_iter(next.map(|next| state.put_record(&self.0, next)))
    }

    /// Returns the transaction after a failed attempt to fetch an image or to take a backup.
    #[must_use]
    pub fn fail(&self, state: &State, failure: &Failure, now: Timestamp) -> Vec<Op> {
        self.change(state, |release| {
            let why = inert(&failure.text);
            let (culprit, reason) = match &self.1 {
                Step::Fetch(name) => (
                    name,
                    message!("the image of {name} can't be fetched: {why}"),
                ),
                Step::Save(at) => {
                    let name = &release.data[*at].volume;
                    (
                        name,
                        message!("the backup of {name} before the release has failed: {why}"),
                    )
                }
                Step::TryRoutes | Step::Switch => return release.clone(),
            };
            let setback = Setback {
                culprit,
                reason: &reason,
                is_lasting: failure.cause == Cause::Refused,
            };
            after_failure(release, &self.1, &setback, now)
        })
    }

    /// Returns the transaction after a node has fetched the image.
    #[must_use]
    pub fn fetched(&self, state: &State) -> Vec<Op> {
        self.change(state, |release| Release {
            unfetched: release.unfetched.iter().skip(1).cloned().collect(),
            ..release.with_result(ReleaseResult::Deploying)
        })
    }

    /// Returns the transaction after a backup. Its snapshot also has the other volumes of the same services.
    #[must_use]
    pub fn saved(&self, state: &State, snapshot: &VolumeSnapshot) -> Vec<Op> {
        self.change(state, |release| {
            let (mut next, observed) = (
                release.with_result(ReleaseResult::Deploying),
                observe(state),
            );
            let Step::Save(at) = self.1 else { return next };
            let repository = &release.data[at].repository;
            let saved = |volume: &str, copy: &str, is_dump| ReleaseData {
                volume: volume.to_owned(),
                copy: copy.to_owned(),
                repository: repository.clone(),
                snapshot: release_text(&snapshot.id).to_string(),
                taken_at: Timestamp(snapshot.at),
                is_dump,
                ..ReleaseData::default()
            };
            let is_dump = snapshot.parts.iter().any(|it| it.is_dump);
            next.data[at] = saved(&release.data[at].volume, &release.data[at].copy, is_dump);
            for part in &snapshot.parts {
                let mut users = observed.demand.services(&part.name).iter();
                let is_own = users.any(|it| it.spec.stack.as_ref() == Some(&release.stack));
                let known = (next.data.iter_mut())
                    .find(|it| (&it.volume, &it.copy) == (&part.name, &part.copy));
                match known {
                    Some(known) if known.snapshot.is_empty() && known.repository == *repository => {
                        *known = saved(&part.name, &part.copy, is_dump);
                    }
                    None if is_own && part.copy.is_empty() => {
                        next.data.push(saved(&part.name, "", is_dump))
                    }
                    _ => {}
                }
            }
            next
        })
    }

    /// Returns the transaction that completes one volume's part of the restore point without a backup.
    pub fn noted(&self, state: &State, at: usize, data: &ReleaseData) -> Vec<Op> {
        self.change(state, |release| {
            let mut next = release.with_result(ReleaseResult::Deploying);
            next.data[at] = data.clone();
            next
        })
    }

    /// Returns the routes that can be tried now, each with its service.
    #[must_use]
    pub fn routes<'a>(&self, state: &'a State, now: Timestamp) -> Vec<(&'a Service, &'a Route)> {
        let Some(release) = state.record::<Release>(&self.0).map(|it| it.content) else {
            return Vec::new();
        };
        let mut routes = Vec::new();
        for service in release
            .untried
            .iter()
            .filter_map(|it| state.service_by_name(it))
        {
            let service: &Service = service;
            match release
                .service(&service.spec.name)
                .filter(|_| !release.is_applied())
            {
                Some(new) => {
                    routes.extend(steps::routes_to_try(state, service, new).map(|it| (service, it)))
                }
                None if progress(state, service, now).stage > ServiceStage::Watched => {}
                None => routes.extend(service.spec.served_routes().map(|it| (service, it))),
            }
        }
        routes
    }

    /// Returns the transaction after the trial of [`Self::routes`].
    #[must_use]
    pub fn tried(&self, state: &State, tried: &[Tried<'_>], now: Timestamp) -> Vec<Op> {
        let changed_at = state
            .record::<Release>(&self.0)
            .map(|it| it.meta.updated_at);
        let is_patient = now.since_ms(changed_at.unwrap_or_default().or_long_ago(now)) < SILENCE_MS;
        self.change(state, |release| {
            let is_open =
                |it: &&Tried<'_>| it.2.closed.is_some() || (is_patient && !it.2.untried.is_empty());
            let names = |it: &Tried<'_>| it.0.spec.name.clone();
            let open = BTreeSet::from_iter(tried.iter().filter(is_open).map(names));
            let asked = BTreeSet::from_iter(tried.iter().map(names));
            // Only a service whose tasks aren't ready yet has routes that were not tried.
            let is_awaited = |name: &String| {
                let service = state.service_by_name(name).filter(|_| release.is_applied());
                !asked.contains(name)
                    && service.is_some_and(|it| it.spec.served_routes().next().is_some())
            };
            let mut next = release.clone();
            next.untried
                .retain(|it| open.contains(it) || is_awaited(it));
            let closed = tried
                .iter()
                .filter_map(|it| Some((it, it.2.closed.as_ref()?)));
            let Some(((service, route, trial), closed)) = closed.max_by_key(|it| it.0.2.ready_ms)
            else {
                let has_passed = next.result == ReleaseResult::Deploying && !next.cause.is_none();
                return if has_passed {
                    Release {
                        troubled_at: next.troubled_at.filter(|_| next.is_applied()),
                        ..next.with_result(ReleaseResult::Deploying)
                    }
                } else {
                    next
                };
            };
            let (url, culprit) = (route.url(), service.spec.name.as_str());
            let verb = if release.is_applied() {
                "doesn't"
            } else {
                "wouldn't"
            };
            let reason = format!(
                "route {url} {verb} answer: task {} {}",
                trial.task,
                closed.text()
            );
            let limit_ms = match closed.has_other_address {
                true => OTHER_ADDRESS_MS,
                false => service.spec.template.start_time_ms(),
            };
            let failure = failed(&next, FailureCause::Route, culprit, &reason);
            match next.result {
                _ if !release.is_applied() => {
                    let setback = Setback {
                        culprit,
                        reason: &reason.into(),
                        is_lasting: false,
                    };
                    after_failure(&next, &self.1, &setback, now)
                }
                ReleaseResult::Deploying if trial.ready_ms >= limit_ms => failure,
                // Most programs listen sooner, so nobody needs the reason.
                ReleaseResult::Deploying if trial.ready_ms >= RETRY_MS => Release {
                    result: next.result,
                    troubled_at: next.troubled_at,
                    ..failure
                },
                _ => next,
            }
        })
    }
}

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

/// Returns the end of the name of a backup's series, and the number of backups that it keeps. The policy's `keep` thins out none
/// of these series. Neither failed releases nor those of another stack push out the backup after the last release that worked.
#[must_use]
pub fn series(state: &State, release: &Release, volume: &str, now: Timestamp) -> (String, u32) {
    let (kind, kept) = match restore_point::is_retry(state, &release.stack, now) {
        true => ("-retry", RETRIES_KEPT),
        false => ("", RELEASES_KEPT as u32),
    };
    let stack = match volume.starts_with(&format!("{}_", release.stack)) {
        true => String::new(),
        false => format!("+{}", release.stack),
    };
    (
        format!("+releases{kind}{stack}{}", series_suffix(state)),
        kept,
    )
}
