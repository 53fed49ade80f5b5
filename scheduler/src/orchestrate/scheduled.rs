//! Orchestrator of scheduled jobs. Each run in progress is planned like a job of its own, from its own tasks.
//!
//! A task that has a node counts as current, so a change of the service interrupts no run and repeats no task.

use super::plan::Plan;
use super::restart::{self, Restart, TaskEnd};
use super::{runs, slot};
use crate::view::{ClusterView, Condition, ServiceTasks, Slot, TaskView, is_live};
use api::model::{
    JobRun, JobRunState, JobRuns, JobSchedule, Overlap, RestartCondition, Service, TaskState,
    Timestamp,
};
use api::state::{Op, State};

/// Maximum number of characters of a task's message in the record of its run.
const MESSAGE_CHARS_MAX: usize = 500;

/// Plans a scheduled job.
pub(super) fn plan<'v, 'a>(
    view: &'v ClusterView<'a>,
    job: ServiceTasks<'v, 'a>,
    schedule: &JobSchedule,
    task_history: u32,
    now: Timestamp,
) -> Plan<'v, 'a> {
    let service: &Service = job.service;
    let mut plan = Plan::new(view.state, job);
    let Some(stored) = &service.runs else {
        return plan;
    };
    end_past_tasks(&mut plan, stored);
    let mut runs = stored.clone();
    if service.is_stopped() {
        runs::stop_all(&mut runs, "the job was stopped", now);
    } else if service.spec.due_times().is_none() {
        runs::stop_all(&mut runs, "the job was scaled to 0", now);
    } else {
        for run in runs.list.iter_mut().filter(|run| run.is_running()) {
            plan_run(view, &mut plan, run, schedule, task_history, now);
        }
        // A clock that was behind has set the handled time back, perhaps to before the job existed.
        if (runs.handled..=now).contains(&service.meta.created_at) {
            runs.handled = service.meta.created_at;
        }
        if let Some(next) = runs::handle_due(&mut runs, schedule, now) {
            plan.wake_at(next);
        }
        let is_running = |number| runs.running().any(|run| run.number == number);
        plan.requests.retain(|request| is_running(request.run));
    }
    runs::trim(&mut runs, task_history);
    if runs != *stored {
        plan.ops.push(runs::set(service, runs));
    }
    plan
}

/// Stops the tasks of ended runs, and removes those of the runs that are no longer kept.
fn end_past_tasks(plan: &mut Plan<'_, '_>, runs: &JobRuns) {
    let job = plan.service;
    let desired = match plan.state.removed_stack(job.service) {
        Some(_) => TaskState::Remove,
        None => TaskState::Shutdown,
    };
    for view in job
        .tasks
        .iter()
        .filter(|t| job.service.is_of_past_run(t.task))
    {
        let task = view.task;
        let is_kept = runs.list.iter().any(|run| run.number == task.run);
        let op = match !is_kept && task.status.state.is_ended() {
            true => Some(Op::RemoveTask(task.id)),
            false => plan.end(view, desired),
        };
        plan.ops.extend(op);
    }
}

/// Plans the tasks of a run in progress, or gives the run its result.
fn plan_run<'v, 'a>(
    view: &'v ClusterView<'a>,
    plan: &mut Plan<'v, 'a>,
    run: &mut JobRun,
    schedule: &JobSchedule,
    task_history: u32,
    now: Timestamp,
) {
    let job = plan.service;
    let own = job.of_run(run.number);
    let mut part = super::plan_mode(view, own, task_history, now);
    let (mut ended, mut open) = (0, 0);
    for slot in own.used_slots() {
        match outcome(job.service, &slot, now) {
            None => open += 1,
            Some(Outcome::Failed(task)) if run.message.is_empty() => {
                ended += 1;
                run.message = failure(view.state, task);
            }
            Some(_) => ended += 1,
        }
    }
    let has_failed = !run.message.is_empty();
    let has_all_slots = match job.service.spec.mode.replicas() {
        Some(replicas) => ended >= replicas,
        // After an election, nodes reconnect one by one.
        None => {
            (ended > 0 || has_failed)
                && part.requests.iter().all(|request| request.is_idle)
                && view
                    .nodes
                    .iter()
                    .all(|on| on.condition != Condition::Unknown)
        }
    };
    if open == 0 && has_all_slots {
        let state = if has_failed {
            JobRunState::Failed
        } else {
            JobRunState::Succeeded
        };
        return runs::end(run, state, now);
    }
    if let Some(deadline) = schedule.timeout_ms.map(|ms| run.started_at.plus_ms(ms)) {
        if deadline <= now {
            if !has_failed {
                run.message = timeout_message(&own);
            }
            return runs::end(run, JobRunState::Failed, now);
        }
        plan.wake_at(deadline);
    }
    let is_in_the_way = |t: &TaskView<'_>| t.task.run < run.number && t.blocks_slot();
    if schedule.overlap != Overlap::Allow && job.tasks.iter().any(is_in_the_way) {
        part.requests.clear();
    }
    let newest = job.tasks.iter().map(|t| t.task.meta.created_at).max();
    for mut request in part.requests {
        request.run = run.number;
        request.not_before = request.not_before.max(newest.unwrap_or_default());
        plan.requests.push(request);
    }
    plan.ops.append(&mut part.ops);
    plan.vacated.append(&mut part.vacated);
    if let Some(next) = part.next {
        plan.wake_at(next);
    }
}

/// Result of one slot in one run.
pub(super) enum Outcome<'v, 'a> {
    Succeeded,
    Failed(&'v TaskView<'a>),
}

/// Returns the result of a scheduled job's slot once it gets no further task in its run.
///
/// Without restarts, a task that may have started is the slot's last one, however it ends.
pub(super) fn outcome<'v, 'a>(
    service: &Service,
    slot: &Slot<'v, 'a>,
    now: Timestamp,
) -> Option<Outcome<'v, 'a>> {
    service.spec.schedule.as_ref()?;
    let has_succeeded =
        |t: &TaskView<'_>| t.task.status.state == TaskState::Complete && t.task.has_exited();
    if slot.tasks.iter().any(has_succeeded) {
        return Some(Outcome::Succeeded);
    }
    let last = slot.tasks.first()?;
    let mut placed = slot.tasks.iter().filter(|t| t.condition.is_some());
    // No other node takes over the slot of a global job.
    let has_left = |t: &&TaskView<'_>| {
        service.spec.mode.replicas().is_none()
            && matches!(t.condition, Some(Condition::Lost | Condition::Drained))
    };
    if let Some(left) = placed.clone().find(has_left) {
        return Some(Outcome::Failed(left));
    }
    if service.spec.template.restart.condition == RestartCondition::None {
        let tried = placed.find(|t| t.task.status.state != TaskState::Rejected)?;
        let is_over = !is_live(tried.task) || tried.condition == Some(Condition::Lost);
        return is_over.then_some(Outcome::Failed(tried));
    }
    TaskEnd::of(last.task, true, false, now)?;
    let restart = restart::decide(&service.spec, &slot::ends(slot.tasks, false, now), now);
    matches!(restart, Restart::Never { .. }).then_some(Outcome::Failed(last))
}

/// Returns the message of a run in which a task has failed for good.
fn failure(state: &State, view: &TaskView<'_>) -> String {
    let (task, status) = (view.task, &view.task.status);
    let node = task.node.and_then(|id| state.nodes().get(&id));
    let hostname = node.map_or("", |node| &node.description.hostname);
    let why = match (view.condition, status.exit_code) {
        (Some(Condition::Lost), _) if !status.state.is_ended() => {
            format!("its node {hostname} was lost")
        }
        (Some(Condition::Drained), _) if !task.has_exited() => {
            format!("its node {hostname} was drained")
        }
        _ if !status.message.is_empty() => status.message.chars().take(MESSAGE_CHARS_MAX).collect(),
        (_, Some(code)) => format!("exit code {code}"),
        _ => "it was stopped".to_owned(),
    };
    format!("task {}: {why}", task.name())
}

/// Returns the message of a run that has reached its time limit, with the reason of a task that doesn't run.
fn timeout_message(run: &ServiceTasks<'_, '_>) -> String {
    let mut newest = run.used_slots().filter_map(|slot| slot.tasks.first());
    let waiting = newest.find(|t| !t.task.is_running() && !t.task.status.message.is_empty());
    let mut message = "the time limit was reached".to_owned();
    if let Some(waiting) = waiting {
        message.push_str(": ");
        message.extend(waiting.task.status.message.chars().take(MESSAGE_CHARS_MAX));
    }
    message
}
