//! Alerts: sends findings to the webhooks that users have added.
//!
//! ```text
//! observer ──newest observation──► receiver, one for each alert ──formats, webhook──► URL
//!                                   ├─ tracker: findings, while this manager leads
//!                                   └─ quorum:  a lost quorum, on every manager
//! ```
//!
//! There is no queue. Each message is the difference between the findings and those that the alert's record lists as
//! reported. The record changes after the receiver has accepted a message, so a leader that fails in between repeats
//! that message, and loses none.
//!
//! Without an alert, only a watcher of the state runs.

mod backoff;
mod formats;
mod marks;
mod message;
mod observer;
mod quorum;
mod receiver;
pub(crate) mod target;
mod tracker;
mod webhook;

pub(crate) use marks::QUORUM_FILE;
pub(crate) use receiver::send_test;

use crate::leader::Leader;
use api::model::{Alert, RecordKind, Timestamp};
use api::state::{Event, State};
use marks::Marks;
use observer::Observation;
use raft_store::WatchEvent;
use receiver::Receiver;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use target::Target;
use tokio::sync::watch;
use tokio_util::sync::DropGuard;

/// Current time.
#[derive(Debug, Clone, Copy)]
struct Now {
    /// Milliseconds of a monotonic clock, for all waits.
    ms: u64,
    /// Time for messages.
    wall: Timestamp,
}

/// Runs on every manager until it stops. `dir` is the folder of the replicated state.
pub(crate) async fn run(leader: Arc<Leader>, dir: PathBuf) {
    let supervised = supervise(&leader, &dir);
    leader.stop.run_until_cancelled(supervised).await;
}

/// Keeps one task for each alert, and the observer while there is any.
async fn supervise(leader: &Arc<Leader>, dir: &Path) {
    let adds_or_removes = |event: &Event| match event {
        Event::Record(key, old, new) => {
            key.kind == RecordKind::Alert && old.is_some() != new.is_some()
        }
        _ => false,
    };
    let mut watcher = leader.local.handle.watch();
    let marks = Arc::new(Marks::read(dir));
    let observations = watch::Sender::new(Observation::Unknown);
    let mut receivers: BTreeMap<String, DropGuard> = BTreeMap::new();
    let mut observer: Option<DropGuard> = None;
    loop {
        match watcher.next().await {
            WatchEvent::Closed => return,
            WatchEvent::Changes { events, .. } if !events.iter().any(adds_or_removes) => continue,
            WatchEvent::Changes { .. } | WatchEvent::Resync => {}
        }
        let all = |state: &State| Vec::from_iter(state.records::<Alert>().map(|a| Target::of(&a)));
        let targets = leader.local.handle.read(all);
        let exists = |id: &str| targets.iter().any(|target| target.id() == id);
        receivers.retain(|id, _| exists(id));
        marks.retain(exists);
        // Its interval depends on the alerts.
        drop(observer.take());
        observations.send_replace(Observation::Unknown);
        for target in &targets {
            receivers.entry(target.id()).or_insert_with(|| {
                let receiver = Receiver::new(leader.clone(), target.clone(), marks.clone());
                spawn(leader, receiver.run(observations.subscribe()))
            });
        }
        if !targets.is_empty() {
            let settings = targets.iter().map(|target| target.settings).collect();
            let work = observer::run(leader.clone(), settings, observations.clone());
            observer = Some(spawn(leader, work));
        }
    }
}

/// Runs work until the guard is dropped.
fn spawn(leader: &Leader, work: impl Future<Output = ()> + Send + 'static) -> DropGuard {
    let stop = leader.stop.child_token();
    let guard = stop.clone().drop_guard();
    leader.tasks.spawn(async move {
        stop.run_until_cancelled(work).await;
    });
    guard
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, state_of};
    use api::model::LEVEL_0_2;
    use api::state::Op;
    use planner::findings::alerts::findings;

    #[test]
    fn a_receiver_that_keeps_failing_is_a_finding_until_it_succeeds() {
        let mut state = state_of(vec![Op::RaiseLevel(LEVEL_0_2)]);
        let mut alert = Alert::default();
        let mut found = Vec::new();
        for error in [Some("500"), Some("500"), Some("404"), None] {
            receiver::note(&mut alert.delivery, error, Timestamp(0));
            let op = state.put_record("ops", alert.clone());
            apply(&mut state, vec![op]);
            let now = findings(&state, Timestamp(120_000));
            found.push(now.into_iter().map(|f| f.cause).collect::<String>());
        }
        let cause = "alert ops has failed for 2 minutes: 404";
        assert_eq!(found, ["", "", cause, ""]);
    }
}
