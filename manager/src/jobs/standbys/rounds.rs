//! The rounds of one set of volumes.

use super::FAILURES_SHOWN;
use super::calls::pull;
use crate::leader::Leader;
use api::model::{NodeId, Timestamp};
use api::state::State;
use futures_util::future::join_all;
use planner::jobs::failure::{Cause, Failure};
use planner::jobs::standbys::{RETRY_MAX_MS, Rounds, backoff_ms};
use scheduler::volumes::standby::{Set, work};
use scheduler::volumes::{observe, put};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

/// Rest after a round that has used up its interval, so that the service isn't paused back to back.
const REST_MAX_MS: u64 = 10_000;
/// Milliseconds by which the stored time of an instant may lag.
const STORED_LAG_MS: u64 = 15 * 60_000;
/// Time for storing the result of a round.
const STORE_BOUND: Duration = Duration::from_secs(10);

/// Returns the time from the end of a round to the next. `failures` is the number of failed rounds in a row.
fn rest_ms(every_ms: u64, took_ms: u64, failures: u32, is_full: bool) -> u64 {
    match failures {
        0 => (every_ms.saturating_sub(took_ms)).max(REST_MAX_MS.min(every_ms / 2)),
        _ if is_full => RETRY_MAX_MS.max(every_ms),
        _ => backoff_ms(failures, RETRY_MAX_MS.max(every_ms)),
    }
}

/// Timing of one standby's rounds.
struct Target {
    node: NodeId,
    due: Instant,
    failures: u32,
}

/// Runs until it is dropped.
pub(super) async fn run(job: &Rounds, leader: &Leader) {
    let now = rpc::now();
    let target = |node: &NodeId| {
        // A round that this leader has run counts, unless the volumes have changed since.
        let tried_at = job.volumes.iter().map(|name| {
            let last = leader.standbys.rounds(name, *node)?;
            last.tried_at.filter(|_| last.error.is_empty())
        });
        let tried_at = tried_at.min().flatten();
        let tried_at = tried_at.filter(|_| is_followed_by(job, leader, *node));
        let every_ms = job.policy.every_ms;
        let wait_ms = tried_at.map_or(0, |at| every_ms.saturating_sub(now.since_ms(at)));
        Target {
            node: *node,
            due: Instant::now() + Duration::from_millis(wait_ms),
            failures: 0,
        }
    };
    let mut targets: Vec<Target> = job.targets.iter().map(target).collect();
    while let Some(due) = targets.iter().map(|target| target.due).min() {
        tokio::select! {
            () = sleep_until(due) => {}
            () = leader.standbys.requested(&job.set) => {}
        }
        let (is_requested, start) = (leader.standbys.take_request(&job.set), Instant::now());
        // Rounds that start together share one pause of the services.
        let soon = start + Duration::from_millis(job.policy.every_ms / 2);
        let chosen = targets.iter_mut().filter(|target| {
            is_requested || target.due <= if target.failures == 0 { soon } else { start }
        });
        join_all(chosen.map(|target| round(job, leader, target))).await;
    }
}

/// Returns true if a node has instants of exactly these copies.
fn is_followed_by(job: &Rounds, leader: &Leader, node: NodeId) -> bool {
    leader.local.handle.read(|state| {
        job.volumes.iter().zip(&job.ids).all(|(name, id)| {
            let volume = state.volumes().get(name.as_str());
            let standby = volume.and_then(|volume| volume.standby_on(node));
            standby.is_some_and(|standby| standby.source == *id)
        })
    })
}

/// Runs one round, records its result, and sets the time of the next.
async fn round(job: &Rounds, leader: &Leader, target: &mut Target) {
    let (node, start, started_at) = (target.node, Instant::now(), rpc::now());
    let progress = &leader.standbys;
    progress.update(&job.volumes, node, |rounds| rounds.bytes = 0);
    let result = transfer(job, leader, node).await.map_err(Failure::from);
    progress.update(&job.volumes, node, |rounds| {
        rounds.tried_at = Some(started_at);
        match &result {
            Ok(at) => (rounds.taken_at, rounds.error) = (Some(*at), String::new()),
            Err(failure) => rounds.error = failure.text.to_string(),
        }
    });
    let failure = result.err();
    let is_full = failure.as_ref().is_some_and(|it| it.cause == Cause::NoRoom);
    target.failures = (failure.as_ref()).map_or(0, |_| target.failures.saturating_add(1));
    let took_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    let rest_ms = rest_ms(job.policy.every_ms, took_ms, target.failures, is_full);
    target.due = Instant::now() + Duration::from_millis(rest_ms);
    let trouble = match &failure {
        None => "",
        Some(failure) if is_full || target.failures >= FAILURES_SHOWN => &failure.text,
        Some(_) => return,
    };
    // The next round tries again.
    let _ = timeout(STORE_BOUND, store(job, leader, node, trouble, is_full)).await;
}

async fn transfer(job: &Rounds, leader: &Leader, node: NodeId) -> Result<Timestamp, Status> {
    let read = |state: &State| {
        let observed = observe(state);
        let set = Set::of(state, &observed, observed.volumes.get(&job.set)?).ok()?;
        let round = work::round(state, &observed, &set, node)?;
        let is_target = work::targets(state, &observed, &set).contains(&node);
        let to = state.nodes().get(&node)?;
        is_target.then(|| (to.clone(), round))
    };
    let found = leader.read(read).await?;
    let (to, round) = found.ok_or_else(|| Status::aborted("the standby has changed"))?;
    let report = |now: &api::proto::PullProgress| {
        let progress = &leader.standbys;
        progress.update(&job.volumes, node, |rounds| {
            rounds.bytes = now.bytes;
            if now.is_done {
                rounds.pause_ms = now.pause_ms;
            }
        });
    };
    pull(leader, &to, round, report).await
}

/// Stores the start and the end of trouble, and now and then the time of the instant.
async fn store(job: &Rounds, leader: &Leader, node: NodeId, trouble: &str, is_full: bool) {
    let ops = |state: &State| -> Vec<_> {
        let changed = job.volumes.iter().filter_map(|name| {
            let mut volume = (**state.volumes().get(name.as_str())?).clone();
            let standby = volume.standby_mut(node)?;
            let taken_at = leader.standbys.rounds(name, node)?.taken_at;
            let lags = taken_at.is_some_and(|at| {
                let stored = standby.taken_at;
                stored.is_none_or(|stored| stored > at || at.since_ms(stored) >= STORED_LAG_MS)
            });
            let is_same =
                (standby.trouble.is_empty(), standby.is_full) == (trouble.is_empty(), is_full);
            standby.taken_at = taken_at.or(standby.taken_at);
            (standby.trouble, standby.is_full) = (trouble.to_owned(), is_full);
            (lags || !is_same).then(|| put(volume))
        });
        changed.collect()
    };
    if leader.local.handle.read(|state| ops(state).is_empty()) {
        return;
    }
    if !trouble.is_empty() {
        tracing::warn!(volume = job.set, trouble, "a standby copy falls behind");
    }
    if let Err(status) = leader.commit(|state, _| ops(state)).await {
        tracing::debug!(reason = status.message(), "can't store a round's result");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_keep_their_interval_and_rest_after_long_and_failed_ones() {
        for (every_ms, took_ms, failures, is_full, expected) in [
            (60_000, 5_000, 0, false, 55_000),
            (60_000, 90_000, 0, false, 10_000),
            (2_000, 5_000, 0, false, 1_000),
            (60_000, 0, 3, false, 4_000),
            (60_000, 0, 99, false, 300_000),
            (2_000, 0, 1, true, 300_000),
        ] {
            assert_eq!(rest_ms(every_ms, took_ms, failures, is_full), expected);
        }
    }
}
