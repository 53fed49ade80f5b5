//! Decides whether a service's update goes on, and records that in its status.
//!
//! ```text
//! running ─┬─ all slots are replaced and watched ─────────► complete
//!          ├─ a failure ─────────────────────► paused ──────► running, if the tasks recover and the failure isn't final
//!          ├─ a failure, with failure_action: rollback ───► undone: a rollback runs, and can only be paused
//!          └─ a failure of a rebalance ───────────────────► stopped
//! ```
//!
//! A rebalance is an update without a new configuration.

use super::plan::{Plan, TaskRequest};
use super::rollback::automatic_rollback;
use super::update::{Progress, policy, progress, reason};
use super::{dependencies, jobs};
use crate::view::is_live;
use api::message;
use api::model::{
    FailureAction, FailureCause, LEVEL_0_3, Message, Reason, Service, TaskMove, TaskState,
    Timestamp, UpdateState, UpdateStatus,
};
use api::state::{Op, State};

/// State of an update or a rollback, as one pass finds it.
enum Rollout {
    Running,
    Complete,
    /// No further task is replaced.
    Paused(Failure),
    /// The service returns to its previous configuration.
    Undone(Failure),
    /// A rebalance ends early, for this reason. The configuration is not at fault.
    Stopped(Message),
}

/// Reason to pause an update.
pub(super) struct Failure {
    pub reason: Message,
    pub cause: FailureCause,
    /// True if the configuration is not tried again.
    pub is_final: bool,
}

/// Returns the failure of a service that the update waits for.
fn dependency_failure(state: &State, service: &Service) -> Option<Failure> {
    let name = &dependencies::awaited(state, service)?.service;
    state.service_by_name(name)?.paused()?;
    Some(Failure {
        reason: message!("it waits for service {name}, which has failed"),
        cause: FailureCause::Dependency,
        is_final: false,
    })
}

/// Returns a reason to pause an update whose service needs no task now, as after scaling to 0, if its new tasks have not worked.
/// Its completion would drop the last revision that did.
fn interruption(plan: &Plan<'_, '_>) -> Option<Failure> {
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
    Some(Failure {
        reason,
        cause: service.paused().map(|it| it.cause).unwrap_or_default(),
        is_final: false,
    })
}

/// Returns true if a service waits for another one that has failed.
pub(crate) fn waits_for_failure(state: &State, service: &Service) -> bool {
    dependency_failure(state, service).is_some()
}

/// Records the progress, failures and rollbacks of a service's update. Only one that runs replaces further tasks.
pub(super) fn advance(state: &State, plan: &mut Plan<'_, '_>, now: Timestamp) {
    let service: &Service = plan.service.service;
    if service.is_halted() || state.removed_stack(service).is_some() {
        plan.update.outdated.clear();
        return;
    }
    let known = service.update.as_ref().filter(|it| !it.state.has_ended());
    let of_job = jobs::failure(plan, now);
    if known.is_none() && !plan.update.has_outdated() && of_job.is_none() {
        return;
    }
    let status = known.cloned().unwrap_or_else(|| UpdateStatus {
        started_at: service.meta.updated_at,
        ..UpdateStatus::default()
    });
    let rollout = assess(plan, &status, of_job, now);
    let is_rollback = status.state.is_rollback();
    let by_direction = |forward, back| if is_rollback { back } else { forward };
    let pause = |failure: Failure| UpdateStatus {
        state: by_direction(UpdateState::Paused, UpdateState::RollbackPaused),
        message: failure.reason,
        cause: failure.cause,
        is_final: failure.is_final,
        ..status.clone()
    };
    if !matches!(rollout, Rollout::Running) {
        plan.update.outdated.clear();
    }
    let next = match rollout {
        Rollout::Running => going_on(
            plan,
            &status,
            by_direction(UpdateState::Updating, UpdateState::RollingBack),
        ),
        Rollout::Complete => going_on(
            plan,
            &status,
            by_direction(UpdateState::Completed, UpdateState::RolledBack),
        ),
        Rollout::Paused(failure) => {
            if failure.is_final {
                plan.requests.clear();
            }
            pause(failure)
        }
        Rollout::Undone(failure) => {
            let rolling_back = UpdateStatus {
                state: UpdateState::RollingBack,
                started_at: now,
                message: failure.reason.clone(),
                cause: failure.cause,
                ..UpdateStatus::default()
            };
            match automatic_rollback(state, service, rolling_back) {
                Ok(op) => {
                    plan.requests.clear();
                    return plan.ops.push(op);
                }
                Err(problem) => pause(Failure {
                    reason: failure
                        .reason
                        .joined("; ", format!("it can't be rolled back: {problem}")),
                    ..failure
                }),
            }
        }
        Rollout::Stopped(reason) => UpdateStatus {
            state: UpdateState::Completed,
            message: Reason::RebalanceStopped.with(reason.after(": ")),
            ..status.clone()
        },
    };
    if next != status || known.is_none() {
        let (ended_at, moves) = match next.state.has_ended() {
            true => (now, Vec::new()),
            false => (Timestamp::default(), status.moves),
        };
        plan.ops.push(Op::UpdateService {
            id: service.id,
            spec: Box::new(service.spec.clone()),
            vips: service.vips.clone(),
            at_revision: service.meta.revision,
            update: Some(UpdateStatus {
                ended_at,
                moves,
                ..next
            }),
        });
    }
}

/// Returns the state of an open update, and counts its busy slots in the plan.
fn assess(
    plan: &mut Plan<'_, '_>,
    status: &UpdateStatus,
    of_job: Option<Failure>,
    now: Timestamp,
) -> Rollout {
    let (state, service) = (plan.state, plan.service.service);
    let policy = policy(service);
    let progress = progress(plan, policy, status.started_at, now);
    plan.update.in_progress = plan.update.in_progress.saturating_add(progress.delayed);
    if let Some(at) = progress.next {
        plan.wake_at(at);
    }
    let allowed = u64::from(policy.max_failure_permille) * progress.slots as u64;
    let is_too_many = progress.failures.len() as u64 * 1000 > allowed;
    let of_tasks = progress.fatal.or(progress.failures.first().copied());
    let of_tasks = of_tasks.filter(|_| is_too_many).map(|it| Failure {
        reason: reason(it.task),
        cause: FailureCause::of(it.task),
        is_final: progress.fatal.is_some(),
    });
    if of_tasks.is_none() || policy.failure_action == FailureAction::Continue {
        plan.update.accepted_failures = u32::try_from(progress.failures.len()).unwrap_or(u32::MAX);
    }
    let held_up = of_job.or_else(|| dependency_failure(state, service));
    let held_up = held_up.or_else(|| interruption(plan));
    let is_rebalance = !status.moves.is_empty();
    let is_unmoved = |step: &TaskMove| {
        state
            .tasks()
            .get(&step.task)
            .is_some_and(|task| is_live(task))
    };
    match (of_tasks, policy.failure_action, held_up) {
        (Some(failure), ..) if is_rebalance => Rollout::Stopped(failure.reason),
        (Some(failure), FailureAction::Rollback, _) if !status.state.is_rollback() => {
            Rollout::Undone(failure)
        }
        (Some(failure), FailureAction::Pause | FailureAction::Rollback, _) => {
            Rollout::Paused(failure)
        }
        (None, _, Some(failure)) if !is_rebalance => Rollout::Paused(Failure {
            is_final: failure.is_final && state.level() >= LEVEL_0_3,
            ..failure
        }),
        _ if !is_complete(plan, &progress, status.started_at) => Rollout::Running,
        _ if status.moves.iter().any(is_unmoved) => {
            Rollout::Stopped("a node no longer accepts the tasks that were to move there".into())
        }
        _ => Rollout::Complete,
    }
}

fn is_complete(plan: &Plan<'_, '_>, progress: &Progress<'_>, started_at: Timestamp) -> bool {
    let service = plan.service.service;
    // An update of tasks that kept failing has stopped none, and still has to watch the first new one.
    let is_untried = !progress.has_worked
        && !service.spec.job
        && plan.service.tasks.iter().any(|view| view.task.has_exited());
    // A task that waits for a node since before the update has nothing to do with it.
    let waits = |request: &TaskRequest<'_>| {
        !request.is_idle
            && !request.optional
            && (request.pending.is_none() || request.is_update || is_untried)
    };
    // A slot with data that has lost its old task during the update may only be able to run the revision that worked.
    let mut mounts = service.spec.template.container.mounts.iter();
    let has_data = mounts.any(|mount| mount.is_writable_data());
    let returns = |request: &TaskRequest<'_>| {
        let mut own = plan
            .service
            .tasks
            .iter()
            .filter(|view| view.task.slot == request.slot);
        request.attempt.is_proven
            && own.any(|view| {
                let node = view.task.node.and_then(|id| plan.state.nodes().get(&id));
                node.is_some_and(|node| {
                    node.status.since.max(view.task.meta.updated_at) > started_at
                })
            })
    };
    !plan.update.has_outdated()
        && plan.update.in_progress == 0
        && progress.is_settled
        // Until then the last revision that worked is needed.
        && (progress.has_worked || service.proven.is_none() || plan.state.desired_tasks(service) == 0)
        && !plan.requests.iter().any(waits)
        && !(has_data && plan.requests.iter().any(returns))
}

/// Returns the status of an update that has no failure now.
fn going_on(plan: &Plan<'_, '_>, status: &UpdateStatus, state: UpdateState) -> UpdateStatus {
    let update = &plan.update;
    let waits = update
        .waits_for_members
        .clone()
        .filter(|_| update.has_outdated());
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
