//! Starts and ends the runs of scheduled jobs.
//!
//! ```text
//! due, or started by a user ─► running ─┬─ all slots have succeeded ──────────────────────► succeeded
//!                                       ├─ all slots have ended, one failed; time limit ──► failed
//!                                       └─ 0 replicas, or replaced by the next run ───────► stopped
//! ```
//!
//! One operation marks a due time as handled and adds its run. Tasks are created only for runs that are in the state, so no
//! two leaders can start a due time twice.

use api::message;
use api::model::{JobRun, JobRunState, JobRuns, JobSchedule, Message, Overlap, Service, Timestamp};
use api::state::Op;

/// Milliseconds by which a run may start late, whatever `catch_up` is. Covers an election.
const LATE_MIN_MS: u64 = 10_000;
/// Maximum number of a job's runs in progress, with `overlap: allow`.
const RUNNING_MAX: usize = 10;
/// Maximum number of ended runs that are kept. A node keeps as many logs of a service.
const ENDED_MAX: usize = 20;

/// Returns the operation that starts a run now, and that run.
///
/// # Errors
/// The reason why the job can't run now, with the cure.
pub fn run_now(service: &Service, now: Timestamp) -> Result<(Op, JobRun), Message> {
    let name = &service.spec.name;
    let (Some(schedule), Some(runs)) = (&service.spec.schedule, &service.runs) else {
        return Err(
            message!("service {name} has no schedule"; "{command} starts its tasks again" => service_restart(&name)),
        );
    };
    if service.is_stopped() {
        return Err(
            message!("job {name} is stopped"; "resume it with {command}" => container_start(&name)),
        );
    }
    if service.spec.due_times().is_none() {
        return Err(
            message!("job {name} is suspended"; "resume it with {command}" => service_scale(&name, 1)),
        );
    }
    let mut runs = runs.clone();
    let run = start(&mut runs, schedule, None, now).map_err(|reason| {
        message!("job {name} can't start: {reason}"; "wait for the end, or stop the job by scaling it to 0")
    })?;
    Ok((set(service, runs), run))
}

pub(super) fn set(service: &Service, runs: JobRuns) -> Op {
    Op::SetRuns {
        id: service.id,
        runs: Box::new(runs),
    }
}

/// Handles the latest due time, if there is one. Returns the next due time, unless a run is queued.
pub(super) fn handle_due(
    runs: &mut JobRuns,
    schedule: &JobSchedule,
    now: Timestamp,
) -> Option<Timestamp> {
    if let Some(due) = schedule.times.due(runs.handled, now) {
        let is_late = |window_ms: u64| now.since_ms(due) > window_ms.max(LATE_MIN_MS);
        let started = match schedule.catch_up_ms.is_some_and(is_late) {
            true => Err("it could not start within the time of catch_up".to_owned()),
            // The handled time was set back after a wrong clock.
            false if runs.list.iter().any(|run| run.due == Some(due)) => Ok(()),
            false => match start(runs, schedule, Some(due), now) {
                Err(_) if schedule.overlap == Overlap::Queue => return None,
                started => started.map(drop),
            },
        };
        runs.handled = due;
        runs.skipped = started.err().unwrap_or_default();
    }
    schedule.times.next_after(runs.handled)
}

/// Adds a run, or returns why earlier ones prevent that.
fn start(
    runs: &mut JobRuns,
    schedule: &JobSchedule,
    due: Option<Timestamp>,
    now: Timestamp,
) -> Result<JobRun, String> {
    let number = runs.count.saturating_add(1);
    let most = match schedule.overlap {
        Overlap::Skip | Overlap::Queue => 1,
        Overlap::Replace => usize::MAX,
        Overlap::Allow => RUNNING_MAX,
    };
    if let Some(oldest) = runs.running().nth(most - 1) {
        return Err(format!("run {} has not ended", oldest.number));
    }
    if schedule.overlap == Overlap::Replace {
        stop_all(runs, &format!("run {number} has replaced it"), now);
    }
    let run = JobRun {
        number,
        due,
        started_at: now,
        ended_at: None,
        state: JobRunState::Running,
        message: String::new(),
    };
    runs.count = number;
    runs.list.insert(0, run.clone());
    Ok(run)
}

pub(super) fn end(run: &mut JobRun, state: JobRunState, now: Timestamp) {
    (run.state, run.ended_at) = (state, Some(now));
}

/// Stops the runs in progress. One with a task that has failed for good counts as failed.
pub(super) fn stop_all(runs: &mut JobRuns, reason: &str, now: Timestamp) {
    for run in runs.list.iter_mut().filter(|run| run.is_running()) {
        if run.message.is_empty() {
            reason.clone_into(&mut run.message);
            end(run, JobRunState::Stopped, now);
        } else {
            end(run, JobRunState::Failed, now);
        }
    }
}

/// Drops the oldest ended runs. Keeps as many as the cluster's `task_history`, and the last one that failed.
pub(super) fn trim(runs: &mut JobRuns, task_history: u32) {
    let mut room = (task_history as usize).clamp(1, ENDED_MAX);
    let mut has_failure = false;
    runs.list.retain(|run| {
        if run.is_running() {
            return true;
        }
        let is_last_failure = run.state == JobRunState::Failed && !has_failure;
        has_failure |= is_last_failure;
        let has_room = room > 0;
        room = room.saturating_sub(1);
        has_room || is_last_failure
    });
}
