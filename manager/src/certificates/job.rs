//! The jobs of certificates. Each can be dropped at any point: its progress is in the records.

use super::store::Store;
use super::{account, order, private_ca};
use crate::jobs::Work;
use crate::leader::{Change, Leader};
use api::model::{RecordKind, Service, Timestamp};
use api::state::{Event, State};
use planner::certificates::plan;
use planner::certificates::plan::Job;
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::{Due, Next, Rules};
use std::sync::Arc;
use tonic::Status;

/// Most hosts with a job at one time.
const HOSTS_MAX: usize = 8;

/// Records that a job writes. Two jobs with the same slot never run together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Slot {
    Local,
    Account,
    Host(String),
}

impl Slot {
    fn of(job: &Job) -> Self {
        match job {
            Job::Sign(_) | Job::Collect => Self::Local,
            Job::Register => Self::Account,
            Job::Order(host) | Job::AskRenewal(host) => Self::Host(host.clone()),
        }
    }
}

impl Rules for Slot {
    const FINISHES: bool = true;

    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let plan = plan::plan(state, now);
        Due {
            next_at: plan.next_at,
            ..Due::new(plan.jobs.iter().map(Self::of))
        }
    }

    /// An attempt fails only if it couldn't record its result.
    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(match outcome {
            Ok(()) => 0,
            Err(failure) if failure.cause == Cause::Outdated => Self::SETTLE_MS,
            Err(_) => 5_000,
        })
    }

    fn has_room(&self, running: usize) -> bool {
        !matches!(self, Self::Host(_)) || running < HOSTS_MAX
    }
}

impl Work for Slot {
    const SETTLE_MS: u64 = 20;

    fn matters(event: &Event, _: bool) -> bool {
        let is_routed = |it: &Arc<Service>| it.spec.routes.iter().any(|route| route.https);
        match event {
            Event::Service(_, old, new) => old.iter().chain(new).any(is_routed),
            Event::Record(key, ..) => !matches!(
                key.kind,
                RecordKind::Account | RecordKind::Alert | RecordKind::StackSource
            ),
            Event::Level(..) => true,
            _ => false,
        }
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let mut jobs = plan::plan(&state, rpc::now()).jobs.into_iter();
        let job = (jobs.find(|job| Self::of(job) == *self)).ok_or_else(Failure::outdated)?;
        let store = Store::of(leader, &state);
        drop(state);
        let outcome = work(leader, store, &job).await.map_err(Failure::from);
        if let Some(failure) = (outcome.as_ref().err()).filter(|it| it.cause != Cause::Outdated) {
            tracing::warn!(
                ?job,
                reason = failure.text.as_str(),
                "can't store certificates"
            );
        }
        outcome
    }
}

async fn work(leader: &Leader, store: Store<'_>, job: &Job) -> Result<(), Status> {
    match job {
        Job::Sign(hosts) => {
            let sign = |state: &State, now| private_ca::issue(state, hosts, now).map(Change::of);
            leader.change_by(None, sign).await
        }
        Job::Collect => {
            let collect = |state: &State, now| plan::garbage(state, &state.https_hosts(), now);
            leader.commit(collect).await
        }
        Job::Register => account::register(&store).await,
        Job::Order(host) => order::obtain(&store, host).await,
        Job::AskRenewal(host) => account::ask_renewal(&store, host).await,
    }
}
