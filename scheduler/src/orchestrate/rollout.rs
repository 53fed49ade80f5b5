//! Applies the verdict on a service's update, by its `failure_action`, and records the result in its status.
//!
//! ```text
//! running ─┬─ all slots are replaced, and the update has passed ─► complete
//!          ├─ a failure ─────────────────────► paused ──────► running, if the tasks recover and the failure isn't final
//!          ├─ a failure, with failure_action: rollback ───► undone: a rollback runs, and can only be paused
//!          └─ a failure of a rebalance ───────────────────► stopped
//! ```
//!
//! The verdict is that of the service's release, or else of the service alone; see [`Standing`]. A rebalance is an update without a
//! new configuration.

use super::plan::Plan;
use super::rollback::automatic_rollback;
use super::update::update_policy;
use super::{dependencies, jobs, replacement};
use crate::judge::{Evidence, Extent, Failure, SlotObservation, SlotState, Verdict, observe};
use crate::releases::{Standing, Verdicts};
use crate::view::is_live;
use api::message;
use api::model::{
    FailureAction, FailureCause, LEVEL_0_3, Message, Reason, Service, TaskState, Timestamp,
    UpdateState, UpdateStatus, UpdateWatch,
};
use api::state::{Op, State};

/// State of an update or a rollback, as one pass finds it.
enum Rollout {
    Running,
    /// It has failed, and goes on because of `failure_action: continue`. The status keeps the reason.
    Continued(Failure),
    /// No further task is replaced, because the release decides what follows.
    Held,
    Complete,
    /// No further task is replaced.
    Paused(Pause),
    /// The service returns to its previous configuration.
    Undone(Pause),
    /// A rebalance ends early, for this reason. The configuration is not at fault.
    Stopped(Message),
}

/// Reason to pause an update.
pub(super) struct Pause {
    pub reason: Message,
    pub cause: FailureCause,
    /// True if the configuration is not tried again.
    pub is_final: bool,
}

/// Returns the failure of a service that the update waits for.
fn dependency_failure(state: &State, service: &Service) -> Option<Pause> {
    let name = &dependencies::awaited(state, service)?.service;
    state.service_by_name(name)?.paused()?;
    Some(Pause {
        reason: message!("it waits for service {name}, which has failed"),
        cause: FailureCause::Dependency,
        is_final: false,
    })
}

/// Returns a reason to pause an update whose service needs no task now, as after scaling to 0, if its new tasks have not worked.
/// Its completion would drop the last revision that did.
fn interruption(plan: &Plan<'_, '_>) -> Option<Pause> {
    let service = plan.service.service;
    if service.proven.is_none() || plan.state.desired_tasks(service) > 0 {
        return None;
    }
    let own = plan.service.tasks.iter().filter(|t| t.is_current);
    // The task of a global service that only tells why no node suits is no attempt.
    let mut own = own
        .filter(|t| t.task.desired != TaskState::Pending)
        .peekable();
    let is_untried = own.peek().is_none();
    let reason = match service.paused() {
        Some(paused) => paused.message.clone(),
        None if is_untried || own.any(|t| t.task.status.state == TaskState::Running) => {
            return None;
        }
        None => "its tasks were stopped before a new one had worked".into(),
    };
    Some(Pause {
        reason,
        cause: service
            .paused()
            .map(|paused| paused.cause)
            .unwrap_or_default(),
        is_final: false,
    })
}

/// Returns true if a service waits for another one that has failed.
pub(crate) fn waits_for_failure(state: &State, service: &Service) -> bool {
    dependency_failure(state, service).is_some()
}

/// Returns the removal of each baseline whose update has a result.
pub(crate) fn ended_watches(state: &State) -> Vec<Op> {
    state
        .records::<UpdateWatch>()
        .filter(|stored| {
            let service = state.service_by_name(stored.name);
            service.is_none_or(|service| observe::update_watch(state, service).is_none())
        })
        .map(|stored| Op::remove_record::<UpdateWatch>(stored.name))
        .collect()
}

/// Records the progress, failures and rollbacks of a service's update. Only one that runs replaces further tasks.
pub(super) fn advance(plan: &mut Plan<'_, '_>, verdicts: &Verdicts<'_>, now: Timestamp) {
    let service: &Service = plan.service.service;
    if service.is_halted() || plan.state.removed_stack(service).is_some() {
        plan.update.outdated.clear();
        return;
    }
    let open = service
        .update
        .as_ref()
        .filter(|update| !update.state.has_ended());
    let job_failure = jobs::failure(plan, now);
    if open.is_none() && !plan.update.has_outdated() && job_failure.is_none() {
        return;
    }
    let status = open.cloned().unwrap_or_else(|| UpdateStatus {
        started_at: service.meta.updated_at,
        ..UpdateStatus::default()
    });

    let rollout = if service.spec.job {
        assess_job(plan, &status, job_failure)
    } else {
        assess(plan, &status, verdicts, now)
    };
    if !matches!(rollout, Rollout::Running | Rollout::Continued(_)) {
        plan.update.outdated.clear();
    }
    let Some(mut next) = next_status(plan, &status, rollout, now) else {
        return;
    };
    if next == status && open.is_some() {
        return;
    }
    if next.state.has_ended() {
        next.ended_at = now;
        next.moves.clear();
    }
    plan.ops.push(Op::UpdateService {
        id: service.id,
        spec: Box::new(service.spec.clone()),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: Some(next),
    });
}

/// Returns the status that follows from a rollout. `None` if the status stays, or the plan rolls the service back instead.
fn next_status(
    plan: &mut Plan<'_, '_>,
    status: &UpdateStatus,
    rollout: Rollout,
    now: Timestamp,
) -> Option<UpdateStatus> {
    let is_rollback = status.state.is_rollback();
    let state = match rollout {
        Rollout::Held => return None,
        Rollout::Running if is_rollback => UpdateState::RollingBack,
        Rollout::Running => UpdateState::Updating,
        Rollout::Continued(failure) => {
            return Some(UpdateStatus {
                state: UpdateState::Updating,
                message: failure.reason,
                cause: failure.cause,
                ..status.clone()
            });
        }
        Rollout::Complete if is_rollback => UpdateState::RolledBack,
        Rollout::Complete => UpdateState::Completed,
        Rollout::Paused(pause) => {
            if pause.is_final {
                plan.requests.clear();
            }
            return Some(paused(status, pause));
        }
        Rollout::Undone(pause) => return undo(plan, status, pause, now),
        Rollout::Stopped(reason) => {
            return Some(UpdateStatus {
                state: UpdateState::Completed,
                message: Reason::RebalanceStopped.with(reason.after(": ")),
                ..status.clone()
            });
        }
    };
    Some(going_on(plan, status, state))
}

fn paused(status: &UpdateStatus, pause: Pause) -> UpdateStatus {
    UpdateStatus {
        state: if status.state.is_rollback() {
            UpdateState::RollbackPaused
        } else {
            UpdateState::Paused
        },
        message: pause.reason,
        cause: pause.cause,
        is_final: pause.is_final,
        ..status.clone()
    }
}

/// Plans the rollback of a service. Returns a paused status if that is impossible.
fn undo(
    plan: &mut Plan<'_, '_>,
    status: &UpdateStatus,
    mut pause: Pause,
    now: Timestamp,
) -> Option<UpdateStatus> {
    let rolling_back = UpdateStatus {
        state: UpdateState::RollingBack,
        started_at: now,
        message: pause.reason.clone(),
        cause: pause.cause,
        ..UpdateStatus::default()
    };
    match automatic_rollback(plan.state, plan.service.service, rolling_back) {
        Ok(op) => {
            plan.requests.clear();
            plan.ops.push(op);
            None
        }
        Err(problem) => {
            let problem = format!("it can't be rolled back: {problem}");
            pause.reason = pause.reason.joined("; ", problem);
            Some(paused(status, pause))
        }
    }
}

/// Returns the state of a job's update. It is complete once the new tasks have nodes: a release waits for the job itself.
fn assess_job(plan: &Plan<'_, '_>, status: &UpdateStatus, failure: Option<Pause>) -> Rollout {
    if let Some(mut pause) = failure.or_else(|| held_up(plan)) {
        pause.is_final &= plan.state.level() >= LEVEL_0_3;
        return Rollout::Paused(pause);
    }
    if replacement::is_finished(plan, status.started_at) {
        Rollout::Complete
    } else {
        Rollout::Running
    }
}

/// Returns the state of an open update, and counts its busy slots in the plan.
fn assess(
    plan: &mut Plan<'_, '_>,
    status: &UpdateStatus,
    verdicts: &Verdicts<'_>,
    now: Timestamp,
) -> Rollout {
    let service = plan.service.service;
    let is_rebalance = !status.moves.is_empty();
    let evidence = observe::update(plan.state, service, status, now);
    replacement::apply_delay(plan, update_policy(service), status.started_at, now);
    let refusal = accept_failures(plan, &evidence);

    let standing = if is_rebalance {
        Standing::Alone
    } else {
        verdicts.standing(plan.state, service)
    };
    let verdict = match standing {
        Standing::Held => return Rollout::Held,
        Standing::WithRelease(verdict) => verdict.clone(),
        Standing::Alone | Standing::AloneUntilFailure => judge_alone(plan, status, evidence, now),
    };
    if let Verdict::Failed(failure) = &verdict
        && is_at_fault(service, failure)
    {
        if matches!(standing, Standing::AloneUntilFailure) {
            return Rollout::Held;
        }
        if let Some(rollout) = after_failure(plan, status, failure) {
            return rollout;
        }
    }
    if let Some(rollout) = refusal.and_then(|pause| by_failure_action(service, status, pause)) {
        return rollout;
    }
    if !is_rebalance && let Some(pause) = held_up(plan) {
        return Rollout::Paused(pause);
    }

    if let Verdict::Starting(wait) = &verdict
        && wait.held_services.contains(&service.spec.name)
    {
        plan.update.outdated.clear();
    }

    // A release stores its own failure.
    if let Verdict::Failed(failure) = &verdict
        && is_at_fault(service, failure)
        && matches!(standing, Standing::Alone)
        && !status.state.is_rollback()
        && !status.has_continued()
    {
        return Rollout::Continued(failure.clone());
    }

    // A release passes only once all its tasks are replaced.
    let is_replaced = matches!(standing, Standing::WithRelease(_))
        || replacement::is_finished(plan, status.started_at);
    if verdict != Verdict::Passed || !is_replaced {
        Rollout::Running
    } else if has_unmoved_tasks(plan.state, status) {
        Rollout::Stopped("a node no longer accepts the tasks that were to move there".into())
    } else {
        Rollout::Complete
    }
}

/// Returns the verdict on an update outside a release.
fn judge_alone(
    plan: &mut Plan<'_, '_>,
    status: &UpdateStatus,
    mut evidence: Evidence,
    now: Timestamp,
) -> Verdict {
    let is_replaced = replacement::is_finished(plan, status.started_at);
    let is_probed = evidence.observations.site.is_some();
    for service in &mut evidence.observations.services {
        if is_replaced {
            // These slots had no task before the update either.
            service
                .slots
                .retain(|slot| slot.state != SlotState::Waiting || slot.crash.is_some());
        }
        if !is_probed {
            // The update waits for a node or an image for any time.
            for slot in &mut service.slots {
                slot.obstacle = None;
            }
        }
    }
    let verdict = evidence.verdict(now);
    if let Some(at) = evidence.next_change(&verdict, now) {
        plan.wake_at(at);
    }

    // An update that goes on after a failure may take days, so its site is no longer probed.
    let service = plan.service.service;
    let goes_on = matches!(&verdict, Verdict::Failed(failure)
        if failure.extent == Extent::KeepsTrying
            || service.spec.update.failure_action == FailureAction::Continue);
    if goes_on && is_probed {
        let removal = Op::remove_record::<UpdateWatch>(&service.spec.name);
        plan.ops.push(removal);
    }
    verdict
}

fn is_at_fault(service: &Service, failure: &Failure) -> bool {
    failure.service == service.spec.name && failure.extent != Extent::KeepsTrying
}

/// Lets the update pass over the slots that may fail or exit. Returns the refusal that pauses it, if more slots than that fail.
fn accept_failures(plan: &mut Plan<'_, '_>, evidence: &Evidence) -> Option<Pause> {
    let observed = evidence.observations.services.first()?;
    let failing_count = observed
        .slots
        .iter()
        .filter(|slot| slot.crash.is_some() || refusal(slot).is_some())
        .count();
    let exiting_count = observed
        .slots
        .iter()
        .filter(|slot| slot.state == SlotState::Finished { is_restarted: true })
        .count();

    let is_accepted = failing_count <= observed.tolerated_slots
        || update_policy(plan.service.service).failure_action == FailureAction::Continue;
    let accepted_count = exiting_count + if is_accepted { failing_count } else { 0 };
    plan.update.accepted_failures = u32::try_from(accepted_count).unwrap_or(u32::MAX);
    if is_accepted {
        return None;
    }
    observed.slots.iter().find_map(refusal)
}

/// Returns the reason for which nodes keep refusing a slot's task. That costs nothing while the old task runs, so it isn't final.
fn refusal(slot: &SlotObservation) -> Option<Pause> {
    let obstacle = slot.obstacle.as_ref()?;
    obstacle.is_repeated_refusal.then(|| Pause {
        reason: obstacle.reason.clone(),
        cause: obstacle.cause,
        is_final: false,
    })
}

/// Returns the rollout after a failed verdict; `None` if the update goes on.
fn after_failure(plan: &Plan<'_, '_>, status: &UpdateStatus, failure: &Failure) -> Option<Rollout> {
    let service = plan.service.service;
    let is_of_site = failure.slots.is_empty();
    if is_of_site && status.state.is_rollback() {
        return None;
    }
    // Each further attempt would cost a slot the task that works.
    let has_returning_slot =
        plan.fallback.is_some() && failure.slots.iter().any(|slot| service.may_return(*slot));
    let pause = Pause {
        reason: failure.reason.clone(),
        cause: failure.cause,
        is_final: is_of_site || has_returning_slot,
    };
    match by_failure_action(service, status, pause)? {
        // All new tasks run and give wrong answers, so all of them return.
        Rollout::Paused(pause)
            if is_of_site && service.proven.is_some() && service.may_return_all() =>
        {
            Some(Rollout::Undone(pause))
        }
        rollout => Some(rollout),
    }
}

fn by_failure_action(service: &Service, status: &UpdateStatus, pause: Pause) -> Option<Rollout> {
    if !status.moves.is_empty() {
        return Some(Rollout::Stopped(pause.reason));
    }
    match update_policy(service).failure_action {
        FailureAction::Continue => None,
        FailureAction::Rollback if !status.state.is_rollback() => Some(Rollout::Undone(pause)),
        FailureAction::Pause | FailureAction::Rollback => Some(Rollout::Paused(pause)),
    }
}

/// Returns a reason to pause an update whose own tasks have not failed.
fn held_up(plan: &Plan<'_, '_>) -> Option<Pause> {
    dependency_failure(plan.state, plan.service.service).or_else(|| interruption(plan))
}

fn has_unmoved_tasks(state: &State, status: &UpdateStatus) -> bool {
    status
        .moves
        .iter()
        .filter_map(|step| state.tasks().get(&step.task))
        .any(|task| is_live(task))
}

/// Returns the status of an update that has no new failure.
fn going_on(plan: &Plan<'_, '_>, status: &UpdateStatus, state: UpdateState) -> UpdateStatus {
    let update = &plan.update;
    let waits = if update.has_outdated() {
        update.waits_for_members.clone()
    } else {
        None
    };
    let reason = status.message.reason();
    let (message, cause) = match (state.is_rollback(), reason) {
        (true, Some(Reason::RollbackRequested)) => {
            (waits.unwrap_or(status.message.clone()), status.cause)
        }
        (true, Some(Reason::AwaitsReplicas)) => (
            waits.unwrap_or(Reason::RollbackRequested.into()),
            status.cause,
        ),
        // The reason for an automatic rollback stays.
        (true, _) => (status.message.clone(), status.cause),
        (false, _) if status.has_continued() => (status.message.clone(), status.cause),
        (false, _) => {
            let is_reordered = reason == Some(Reason::StoppedFirst)
                || (update.starts_first && update.has_stopped_first);
            let remark = is_reordered.then(|| Reason::StoppedFirst.into());
            (waits.or(remark).unwrap_or_default(), FailureCause::None)
        }
    };
    UpdateStatus {
        state,
        message,
        cause,
        ..status.clone()
    }
}
