//! Finds the jobs that a change would run.

use crate::refusal::{Refusal, denied};
use crate::shortage;
use api::model::{Service, ServiceId, Timestamp};
use api::state::{Op, State, Transaction};

/// Refuses a transaction that would run a job.
pub fn refuse(before: &State, ops: &[Op], now: Timestamp) -> Result<(), Refusal> {
    refuse_stops(before, ops, now)?;
    let changed: Vec<ServiceId> = ops.iter().filter_map(changed_job).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let mut after = before.clone();
    let transaction = Transaction {
        at: now,
        ops: ops.to_vec(),
    };
    after.apply(before.revision() + 1, transaction)?;

    for job in changed.iter().filter_map(|id| after.services().get(id)) {
        if would_run(before, job) {
            return Err(denied(format!(
                "service {} is a job, and only an admin may run it again",
                job.spec.name
            )));
        }
    }
    Ok(())
}

/// Refuses to stop or start a job that still has work. The start would repeat a migration that the stop has interrupted.
fn refuse_stops(state: &State, ops: &[Op], now: Timestamp) -> Result<(), Refusal> {
    for op in ops {
        if let Op::SetStop { id, .. } = op
            && let Some(job) = state.services().get(id)
            && job.spec.job
            && (job.spec.schedule.is_some() || !is_done(state, job, now))
        {
            return Err(denied(format!(
                "service {} is a job, and only an admin may stop or start it",
                job.spec.name
            )));
        }
    }
    Ok(())
}

fn is_done(state: &State, job: &Service, now: Timestamp) -> bool {
    let started = Service {
        stop: None,
        ..job.clone()
    };
    shortage::completed(state, job, now) >= state.desired_tasks(&started)
}

fn changed_job(op: &Op) -> Option<ServiceId> {
    match op {
        // A one-off command needs the right to its own call instead.
        Op::CreateService(new) if new.spec.template.one_off.is_some() => None,
        Op::CreateService(new) => new.spec.job.then_some(new.id),
        Op::UpdateService { id, spec, .. } => spec.job.then_some(*id),
        _ => None,
    }
}

fn would_run(before: &State, job: &Service) -> bool {
    let new = &job.spec;
    let Some(old) = before.services().get(&job.id) else {
        return new.schedule.is_none() && !job.is_skipped();
    };
    let old = &old.spec;
    let is_scaled = old.mode != new.mode;
    let has_new_tasks = old.template != new.template;

    if new.schedule.is_some() {
        // New settings don't count: the next run is due anyway, with any version.
        let is_restarted = has_new_tasks && old.template.has_same_settings(&new.template);
        return is_scaled || is_restarted;
    }
    let was_plain_job = old.job && old.schedule.is_none();
    !job.is_skipped() && (is_scaled || has_new_tasks || !was_plain_job)
}
