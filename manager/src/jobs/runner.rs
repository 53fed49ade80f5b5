//! Watches the state, and runs the jobs of one kind.

use super::Work;
use crate::leader::Leader;
use api::state::State;
use futures_util::future::BoxFuture;
use planner::jobs::agenda::{Agenda, Task};
use planner::jobs::failure::{Failure, Outcome};
use raft_store::{WatchEvent, Watcher};
use std::future::{pending, poll_fn};
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longest wait for a time of day, so that a step of the clock delays a job only briefly.
const WAIT_MAX_MS: u64 = 5_000;

/// Runs until it is dropped, or the store ends.
pub(crate) async fn run<J: Work>(leader: &Leader) {
    let (handle, start) = (&leader.local.handle, Instant::now());
    let clock_ms = || u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    let mut watcher = handle.watch();
    let mut agenda = Agenda::<J, BoxFuture<'_, Outcome>>::default();
    loop {
        while watcher.try_next().is_some() {}
        let (state, now, now_ms) = (handle.read(State::clone), rpc::now(), clock_ms());
        let due = J::due(&state, now);
        agenda.update(&due.jobs, now_ms, |job, task| {
            Box::pin(work(leader, job.clone(), task))
        });
        J::forget(leader, &state, &due.jobs);
        drop(state);
        let until_due = due.next_at.map(|at| at.since_ms(now).min(WAIT_MAX_MS));
        let until_repeated = agenda.next_ms(now_ms).map(|at_ms| at_ms - now_ms);
        let timer = async {
            match until_due.into_iter().chain(until_repeated).min() {
                Some(wait_ms) => sleep(Duration::from_millis(wait_ms)).await,
                None => pending().await,
            }
        };
        let ended = poll_fn(|context| {
            let ended =
                (agenda.running()).find_map(|(job, work)| match work.as_mut().poll(context) {
                    Poll::Ready(outcome) => Some((job.clone(), outcome)),
                    Poll::Pending => None,
                });
            ended.map_or(Poll::Pending, Poll::Ready)
        });
        tokio::select! {
            is_open = changed::<J>(&mut watcher, due.is_used) => {
                if !is_open {
                    return;
                }
            }
            () = timer => {}
            (job, outcome) = ended => agenda.finish(&job, outcome, clock_ms()),
        }
    }
}

/// Waits for a change that matters. Returns false if the store has ended.
async fn changed<J: Work>(watcher: &mut Watcher, is_used: bool) -> bool {
    loop {
        match watcher.next().await {
            WatchEvent::Closed => return false,
            WatchEvent::Changes { events, .. }
                if !events.iter().any(|event| J::matters(event, is_used)) => {}
            _ => break,
        }
    }
    if is_used && J::SETTLE_MS > 0 {
        sleep(Duration::from_millis(J::SETTLE_MS)).await;
    }
    true
}

async fn work<J: Work>(leader: &Leader, job: J, task: Task) -> Outcome {
    match task {
        Task::Attempt(history) => {
            let if_due = |state: &State| {
                let due = J::due(state, rpc::now());
                due.jobs.contains(&job).then(|| state.clone())
            };
            let Some(state) = leader.read(if_due).await.map_err(Failure::passing)? else {
                // Or a stream of writes would start one attempt after the other, each with a read by a quorum.
                sleep(Duration::from_millis(J::SETTLE_MS)).await;
                return Err(Failure::outdated());
            };
            job.perform(leader, state, history).await
        }
        Task::Undo(reason) => {
            tracing::warn!(reason, "undoing an operation");
            let undone = leader.commit(|state, _| job.undo(state, &reason)).await;
            undone.map_err(Failure::passing)
        }
    }
}
