//! The rules of the steps of releases.

use super::agenda::History;
use super::failure::{Cause, Failure, Outcome};
use super::{Due, Next, Rules};
use crate::admit::{Caller, admit};
use crate::deploy;
use crate::refusal::Refusal;
use crate::repositories::series_suffix;
use crate::sources::admission::admit_release;
use api::message;
use api::model::{
    FailureCause, RELEASES_KEPT, Release, ReleaseData, ReleaseResult, Route, Service, ServiceStage,
    StackSource, Timestamp, release_text,
};
use api::proto::{PortTrial, VolumeSnapshot};
use api::state::{Op, State};
use api::text::inert;
use scheduler::releases::steps::{Setback, Step, after_failure};
use scheduler::releases::{failed, progress, restore_point, steps};
use scheduler::volumes::observe;
use std::collections::BTreeSet;

/// The switch of the release with this record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Switch(pub String);

impl Switch {
    /// Returns the transaction that gives the services their configurations, or else the one that fails the release.
    pub fn ops(&self, state: &State, now: Timestamp, ids: impl FnMut() -> u128) -> Vec<Op> {
        let mut due = steps::due(state);
        let Some((release, step)) =
            due.find(|it| it.1 == Step::Switch && it.0.record_name() == self.0)
        else {
            return Vec::new();
        };
        admitted_switch(state, release, now, ids).unwrap_or_else(|refusal| {
            let setback = Setback {
                culprit: "",
                reason: &refusal.text,
                is_lasting: true,
            };
            vec![state.put_record(&self.0, steps::after_failure(release, &step, &setback, now))]
        })
    }
}

impl Rules for Switch {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let due = steps::due(state).filter(|(_, step)| *step == Step::Switch);
        Due::used_by(due.map(|(release, _)| Self(release.record_name())))
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(1_000)
    }
}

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

/// Plans the switch and checks it again, because the cluster may have changed while the release prepared.
fn admitted_switch(
    state: &State,
    release: &Release,
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut ops = deploy::switch(state, release, now, ids)?;
    // The request has checked the options of volumes, which only the nodes have.
    admit_release(
        state,
        &release.stack,
        release.number,
        &release.services,
        &BTreeSet::new(),
    )?;
    let caller = Caller {
        commit_of: is_git_deploy(state, release).then_some(&release.stack),
        ..Caller::ADMIN
    };
    // The request has printed the remarks, and `ops` records each surprising effect as a finding.
    admit(state, &mut ops, caller, now)?;
    Ok(ops)
}

/// Returns true if the release belongs to the Git deploy that is in progress.
fn is_git_deploy(state: &State, release: &Release) -> bool {
    let link = state.record::<StackSource>(&release.stack);
    let run = link.and_then(|link| link.content.running());
    !release.commit.is_empty() && run.is_some_and(|run| run.commit == release.commit)
}
