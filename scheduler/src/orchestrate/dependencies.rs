//! Start order of services (Compose `depends_on`).
//!
//! | The next task is | It waits for |
//! | --- | --- |
//! | the service's first | each dependency to start, become healthy or complete |
//! | the first after a stop | each dependency to run now |
//! | the first of an update | jobs, and the replacement of all replicas of dependencies that changed with it or later, or that an earlier update has stopped, also behind unchanged ones |
//! | the first of a rollback | the same, except jobs |
//! | the successor of one whose machine restarted | each dependency to run now, for a limited time |
//! | the successor of one whose node is lost | dependencies that are starting, for a limited time |
//! | that of a worker beside a release's group | the promotion of the group; see [`crate::traffic`] |
//! | any other | nothing, so a dependency that fails later stops nothing |

use crate::traffic;
use crate::view::{Condition, TaskView, is_live};
use api::findings::has_no_node;
use api::model::Reason;
use api::model::{
    ClusterSpec, Dependency, DependencyCondition, Message, NodeState, START_ORDER_MS, Service,
    Task, TaskState, Timestamp,
};
use api::state::State;
use std::collections::{BTreeSet, VecDeque};

/// Returns the reason for which all new tasks of a service still have to wait.
pub(crate) fn wait(state: &State, service: &Service) -> Option<Message> {
    crate::releases::wait_message(state, service)
        .or_else(|| promotion_message(state, service))
        .or_else(|| awaited(state, service).map(message))
}

fn promotion_message(state: &State, service: &Service) -> Option<Message> {
    let group = traffic::awaited_group(state, service)?;
    let members = api::text::few(group.members.iter().map(String::as_str));
    Some(Reason::AwaitsService.with(format!(" {members} to pass")))
}

/// Returns the first dependency that all new tasks of a service still have to wait for.
pub(crate) fn awaited<'a>(state: &'a State, service: &'a Service) -> Option<&'a Dependency> {
    let mut dependencies = service.spec.depends_on.iter().peekable();
    dependencies.peek()?;
    if service.is_resuming
        && let Some(on) = awaited_after_stop(state, service)
    {
        return Some(on);
    }
    let begun = || {
        state
            .tasks_of_service(service.id)
            .filter(|task| counts(task))
    };
    if begun().next().is_none() {
        // A job that a rollback skips has waited for nothing.
        let skipped = dependencies
            .clone()
            .filter_map(|on| state.service_by_name(&on.service))
            .filter(|job| job.is_skipped());
        let further = skipped
            .flat_map(|job| &job.spec.depends_on)
            .filter(|on| on.condition != DependencyCondition::Completed);
        return dependencies
            .chain(further)
            .find(|on| !is_met(state, on, false));
    }
    let is_rollback = service
        .update
        .as_ref()
        .is_some_and(|update| update.state.is_rollback());
    let has_new_task = |of: &Service| {
        let mut tasks = state.tasks_of_service(of.id);
        tasks.any(|task| counts(task) && task.template_revision == of.template_revision)
    };
    if has_passed_dependencies(state, service) {
        return None;
    }
    // A configuration that some replica has kept must stay able to replace its tasks, whatever becomes of the others.
    let is_kept = begun().any(|task| is_live(task) && state.is_current(service, task));
    let (mut open, mut seen) = (VecDeque::from_iter(dependencies), BTreeSet::new());
    while let Some(on) = open.pop_front() {
        let Some(other) = state.service_by_name(&on.service) else {
            continue;
        };
        // Its old tasks run until this service has passed.
        if traffic::awaited_group(state, other).is_some() {
            continue;
        }
        let is_updating =
            other.paused().is_none() && other.update.iter().any(|it| !it.state.has_ended());
        // An update that still lacks a node delays nothing.
        let is_progressing = is_updating
            && !state
                .tasks_of_service(other.id)
                .any(|task| has_no_node(task));
        // A deploy resumes a paused update without a new revision.
        let is_resumed_with_it = update_start(other) == update_start(service);
        let is_awaited = match on.condition {
            DependencyCondition::Completed => !is_rollback && !is_kept,
            _ if is_progressing && is_resumed_with_it => true,
            _ if is_progressing && !is_kept && !runs_now(state, on) => true,
            _ => other.template_revision >= service.template_revision && (is_updating || !is_kept),
        };
        // A new client could otherwise connect to a replica that still has the earlier version.
        let has_earlier_replica = is_updating && has_ready_earlier_task(state, other);
        if is_awaited && (has_earlier_replica || !is_met(state, on, true)) {
            return Some(on);
        }
        // A service that keeps its tasks, or a job that doesn't run, has waited for nothing.
        if !(is_awaited && has_new_task(other)) && seen.insert(other.id) {
            let further = other.spec.depends_on.iter();
            open.extend(further.filter(|it| it.condition != DependencyCondition::Completed));
        }
    }
    None
}

/// Returns true if a service has started a task with its current configuration. An update that is resumed waits again, unless
/// such a task still runs: the dependencies may be changing now.
fn has_passed_dependencies(state: &State, service: &Service) -> bool {
    let open = service
        .update
        .as_ref()
        .filter(|update| !update.state.has_ended());
    let since = open.map(|update| update.started_at).unwrap_or_default();
    state.tasks_of_service(service.id).any(|task| {
        counts(task)
            && task.template_revision == service.template_revision
            && (is_live(task) || task.meta.updated_at >= since)
    })
}

/// Returns true if a client may reach a task with an earlier configuration. The two sides of a group don't reach each other.
fn has_ready_earlier_task(state: &State, service: &Service) -> bool {
    traffic::stage(state, service).is_none()
        && state
            .tasks_of_service(service.id)
            .any(|task| state.is_ready(task) && !state.is_current(service, task))
}

fn update_start(service: &Service) -> Option<Timestamp> {
    service.update.as_ref().map(|update| update.started_at)
}

/// Returns the first dependency that doesn't run yet. A completed job doesn't run again, so its own dependencies take its place.
fn awaited_after_stop<'a>(state: &'a State, service: &'a Service) -> Option<&'a Dependency> {
    let own = service.spec.depends_on.iter();
    let of_jobs = own
        .clone()
        .filter(|on| on.condition == DependencyCondition::Completed)
        .filter_map(|on| state.service_by_name(&on.service))
        .flat_map(|job| &job.spec.depends_on);
    own.chain(of_jobs)
        .filter(|on| on.condition != DependencyCondition::Completed)
        .find(|on| !runs_now(state, on))
}

/// Returns true if a dependency is met by a task that runs or has completed, or needs no task.
fn runs_now(state: &State, on: &Dependency) -> bool {
    let Some(other) = state.service_by_name(&on.service) else {
        return true;
    };
    let needs_health = on.condition == DependencyCondition::Healthy;
    other.is_off()
        || other.spec.job
        || state.tasks_of_service(other.id).any(|task| {
            state.is_ready(task)
                || task.status.state == TaskState::Complete
                || (!needs_health && (task.is_running() || task.is_starting()))
        })
}

/// Returns the dependency that the successor of `last` waits for after an outage, and the time at which that may change.
pub(super) fn after_outage<'a>(
    state: &State,
    service: &'a Service,
    last: &TaskView<'_>,
    now: Timestamp,
) -> Option<(&'a Dependency, Timestamp)> {
    let is_reboot = last.task.status.is_outage();
    let since = match last.condition {
        _ if is_reboot => last.task.meta.updated_at,
        Some(Condition::Lost) if !last.task.status.state.is_ended() => {
            state.nodes().get(&last.task.node?)?.status.since
        }
        _ => return None,
    };
    let limit = since.plus_ms(START_ORDER_MS);
    if !(since..limit).contains(&now) {
        return None;
    }
    // The dependency's machine may have restarted too. By this time, its node has reported that or is down.
    let silence_ms = state.cluster().map_or_else(
        || ClusterSpec::default().silence_max_ms(),
        |c| c.spec.silence_max_ms(),
    );
    let confirmed_at = since.plus_ms(2 * u64::from(silence_ms) + 1_000);
    let is_confirmed = |task: &Task| {
        !is_reboot || now >= confirmed_at || task.meta.revision > last.task.meta.revision
    };
    let is_up = |task: &Task| {
        let node = task.node.and_then(|id| state.nodes().get(&id));
        node.is_some_and(|node| node.status.state != NodeState::Down)
    };
    let is_awaited = |on: &&Dependency| {
        let Some(other) = state.service_by_name(&on.service) else {
            return false;
        };
        let tasks = || state.tasks_of_service(other.id);
        let runs = |task: &Task| match on.condition {
            DependencyCondition::Started => task.is_running() || task.is_starting(),
            _ => task.is_ready(),
        };
        let meets = |task: &Task| {
            task.status.state == TaskState::Complete
                || (runs(task) && is_up(task) && is_confirmed(task))
        };
        let is_coming = |task: &Task| {
            let awaits_others = task.node.is_none() && !other.spec.depends_on.is_empty();
            task.status.state < TaskState::Running && (is_up(task) || awaits_others)
        };
        on.condition != DependencyCondition::Completed
            && state.desired_tasks(other) > 0
            && !tasks().any(|task| meets(task))
            && (is_reboot || tasks().any(|task| is_coming(task)))
    };
    let awaited = service.spec.depends_on.iter().find(is_awaited)?;
    Some((
        awaited,
        if now < confirmed_at {
            confirmed_at.min(limit)
        } else {
            limit
        },
    ))
}

/// Returns the message of a task that waits for a dependency.
pub(crate) fn message(awaited: &Dependency) -> Message {
    let what = match awaited.condition {
        DependencyCondition::Started => "start",
        DependencyCondition::Healthy => "become healthy",
        DependencyCondition::Completed => "complete",
    };
    Reason::AwaitsService.with(format!(" {} to {what}", awaited.service))
}

/// Returns true if a task shows that its service has started. Tasks that are about to be removed don't count: otherwise
/// the answer would change between two passes without a change of the state.
fn counts(task: &Task) -> bool {
    task.node.is_some()
        && task.desired != TaskState::Remove
        && task.status.state != TaskState::Orphaned
}

/// Returns true once a service no longer has to wait for a dependency. Nothing waits for a service that was removed, is
/// stopped, has no desired tasks or runs on a schedule. With `only_current`, tasks of earlier configurations don't count.
fn is_met(state: &State, on: &Dependency, only_current: bool) -> bool {
    let service = state.service_by_name(&on.service);
    let Some(service) = service.filter(|service| service.spec.schedule.is_none()) else {
        return true;
    };
    if service.is_stopped() {
        return true;
    }
    let tasks = || {
        let tasks = state.tasks_of_service(service.id);
        tasks.filter(|task| task.desired != TaskState::Remove)
    };
    // The number of a global service's tasks is known once it has been planned.
    let is_planned = service.spec.mode.replicas().is_some() || tasks().next().is_some();
    let wanted = state.desired_tasks(service);
    if is_planned && wanted == 0 {
        return true;
    }
    let has_completed = |task: &Task| task.status.state == TaskState::Complete;
    let mut counted = tasks().filter(|task| !only_current || state.is_current(service, task));
    match on.condition {
        // Later failures don't matter.
        DependencyCondition::Started => counted.any(|task| task.has_started()),
        DependencyCondition::Healthy => {
            counted.any(|task| state.is_ready(task) || has_completed(task))
        }
        DependencyCondition::Completed => {
            let done =
                tasks().filter(|task| has_completed(task) && state.is_current(service, task));
            let slots: BTreeSet<u32> = done.map(|task| task.slot).collect();
            is_planned && u32::try_from(slots.len()).unwrap_or(u32::MAX) >= wanted
        }
    }
}
