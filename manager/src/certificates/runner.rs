//! Runs the due jobs while this manager leads. Each job can be dropped at any point: its progress is in the records.

use super::plan::{self, Job, Plan};
use super::store::Store;
use super::{account, order, private_ca};
use crate::control::{Change, Control};
use api::model::{RecordKind, Service, Timestamp};
use api::state::{Event, State};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_store::{WatchEvent, Watcher};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tonic::{Code, Status};

/// Most hosts with a job at one time.
const HOSTS_MAX: usize = 8;
/// Longest sleep, so that a step of the clock delays a renewal only briefly.
const SLEEP_MAX_MS: u64 = 60_000;
/// Pause after a change of the state, which bounds the leader's work.
const PAUSE: Duration = Duration::from_millis(20);
/// Pause after a job that couldn't record its result.
const ERROR_PAUSE: Duration = Duration::from_secs(5);

/// Records that a job writes. Two jobs with the same slot never run together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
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

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    let handle = &control.local.handle;
    let mut watcher = handle.watch();
    let mut taken = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    loop {
        while watcher.try_next().is_some() {}
        let now = rpc::now();
        let Plan { jobs, next_at } = plan::plan(&handle.read(State::clone), now);
        for job in jobs {
            let slot = Slot::of(&job);
            let has_room = !matches!(slot, Slot::Host(_)) || taken.len() < HOSTS_MAX;
            if has_room && taken.insert(slot) {
                running.push(perform(control, job));
            }
        }
        let wait_ms = next_at.map_or(0, |at| at.since_ms(now).min(SLEEP_MAX_MS));
        tokio::select! {
                    is_open = changed(&mut watcher) => {
                        if !is_open {
                            return;
                        }
                    }
                    () = async { sleep(Duration::from_millis(wait_ms)).await }, if next_at.is_some() => {}
                    Some(slot) = running.next() => {
         taken.remove(&slot);
        }
                }
    }
}

/// Waits for a change that can alter the plan. Returns false when the store has ended.
async fn changed(watcher: &mut Watcher) -> bool {
    let is_routed = |service: &Arc<Service>| service.spec.routes.iter().any(|route| route.https);
    let matters = |event: &Event| match event {
        Event::Service(_, old, new) => old.iter().chain(new).any(is_routed),
        Event::Record(key, ..) => !matches!(key.kind, RecordKind::Account | RecordKind::Alert),
        Event::Level(..) => true,
        _ => false,
    };
    loop {
        match watcher.next().await {
            WatchEvent::Closed => return false,
            WatchEvent::Changes { events, .. } if !events.iter().any(matters) => {}
            _ => break,
        }
    }
    sleep(PAUSE).await;
    true
}

async fn perform(control: &Control, job: Job) -> Slot {
    match work(control, &job).await {
        Ok(()) => {}
        Err(status) if status.code() == Code::Aborted => sleep(PAUSE).await,
        Err(status) => {
            tracing::warn!(?job, reason = status.message(), "can't store certificates");
            sleep(ERROR_PAUSE).await;
        }
    }
    Slot::of(&job)
}

async fn work(control: &Control, job: &Job) -> Result<(), Status> {
    let change = |ops| Change { ops, answer: () };
    match job {
        Job::Sign(hosts) => {
            let sign =
                |state: &State, now: Timestamp| private_ca::issue(state, hosts, now).map(change);
            control.change(sign).await
        }
        Job::Collect => {
            let collect = |state: &State, now: Timestamp| {
                Ok(change(plan::garbage(state, &state.https_hosts(), now)))
            };
            control.change(collect).await
        }
        Job::Register => account::register(&Store::open(control).await?).await,
        Job::Order(host) => order::obtain(&Store::open(control).await?, host).await,
        Job::AskRenewal(host) => account::ask_renewal(&Store::open(control).await?, host).await,
    }
}
