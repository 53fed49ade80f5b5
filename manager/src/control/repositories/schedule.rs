//! Runs the scheduled backups. The state says which are due; a run is cancelled when it no longer is.

use super::backup::Backup;
use super::printable;
use crate::control::volumes::{brings_policies, changed};
use crate::control::{Change, Control};
use api::model::NodeId;
use api::state::{Event, State};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use scheduler::volumes::backups::{self, Due, Run};
use scheduler::volumes::{observe, put};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;

/// Longest sleep, so that a step of the clock delays a backup only briefly.
const SLEEP_MAX_MS: u64 = 60_000;
/// Pause after each run and each change of the state, which bounds the leader's work.
const PAUSE: Duration = Duration::from_millis(200);

fn has_schedules(state: &State) -> bool {
    let mut policies = state.stacks().values().flat_map(|it| it.policies.values());
    policies.any(|policy| policy.backup.is_some())
}

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    let handle = &control.local.handle;
    let mut watcher = handle.watch();
    let mut started: BTreeMap<(String, NodeId), DropGuard> = BTreeMap::new();
    let mut running = FuturesUnordered::new();
    loop {
        let (state, now) = (handle.read(State::clone), rpc::now());
        let is_used = has_schedules(&state);
        let Due { runs, next } = match is_used {
            true => backups::due(&state, &observe(&state), now),
            false => Due::default(),
        };
        drop(state);
        started.retain(|place, _| runs.contains_key(place));
        for (place, run) in runs {
            started.entry(place.clone()).or_insert_with(|| {
                let cancel = CancellationToken::new();
                let work = perform(control, place, run);
                running.push(cancel.clone().run_until_cancelled_owned(work));
                cancel.drop_guard()
            });
        }
        let matters = |event: &Event| match event {
            Event::Stack(..) => is_used || brings_policies(event),
            Event::Volume(..) | Event::Node(..) | Event::Service(..) => is_used,
            Event::Repository(..) => is_used,
            _ => false,
        };
        let settled = async {
            let is_open = changed(&mut watcher, matters).await;
            if is_used {
                sleep(PAUSE).await;
            }
            is_open
        };
        let wait_ms = next.map_or(0, |next| next.since_ms(now).min(SLEEP_MAX_MS));
        tokio::select! {
            is_open = settled => {
                if !is_open {
                    return;
                }
            }
            () = async { sleep(Duration::from_millis(wait_ms)).await }, if next.is_some() => {}
            Some(ended) = running.next() => drop(ended.and_then(|place| started.remove(&place))),
        }
    }
}

/// Makes one attempt, and returns its place.
async fn perform(control: &Control, place: (String, NodeId), run: Run) -> (String, NodeId) {
    let (volume, node) = (place.0.as_str(), place.1);
    let attempt = async {
        // A read with a quorum: a former leader starts nothing.
        let plan = |state: &State| Backup::scheduled(state, (volume, node), &run);
        control.read(plan).await??.run(control, drop).await
    };
    let result: Result<_, Status> = attempt.await;
    if let Err(status) = result {
        let reason = printable(status.message());
        tracing::warn!(volume, reason, "a scheduled backup has failed");
        let note = |state: &State, now| {
            let noted = backups::note_failure(state, &observe(state), (&run, node), &reason, now);
            Ok(Change {
                ops: noted.into_iter().map(put).collect(),
                answer: (),
            })
        };
        if let Err(status) = control.change(note).await {
            tracing::warn!(reason = status.message(), "can't record that failure");
            sleep(PAUSE * 50).await;
        }
    }
    sleep(PAUSE).await;
    place
}
