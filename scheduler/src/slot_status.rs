//! Reads the status of a service's slots from its tasks. The judge and the progress that users see both start from here.

use crate::orchestrate::ended_for_good;
use crate::releases::awaits_copy;
use crate::traffic;
use crate::view::{is_live, newest_first};
use api::findings::has_no_node;
use api::message;
use api::model::{Message, Node, NodeState, Reason, Service, Task, TaskState, Timestamp};
use api::state::State;

/// Time after which a ready task counts as stable, unless an update watches it for longer.
const STABLE_MS: u64 = 1_000;
/// The same for the successor of a task that has failed.
pub(crate) const RESTARTED_MS: u64 = 5_000;

/// Status of the current configuration in one slot. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotStatus<'a> {
    /// A task has exited with 0, and gets no successor.
    Finished,
    Ready(&'a Task),
    /// The next task waits for its turn.
    Waiting,
    /// This task waits for another service.
    AwaitsService(&'a Task),
    /// A node prepares or starts this task, or it is a job that others wait for.
    Starting(&'a Task),
    /// This task has ended or was refused, and will get a successor.
    Failed(&'a Task),
    NoNode(&'a Task),
    NodeDown(&'a Task, &'a Node),
    /// This task has failed, and gets no successor.
    Ended(&'a Task),
}

impl SlotStatus<'_> {
    fn rank(self) -> u8 {
        match self {
            Self::Finished | Self::Ready(_) => 0,
            Self::Waiting | Self::AwaitsService(_) => 1,
            Self::Starting(_) => 2,
            Self::Failed(_) | Self::NoNode(_) | Self::NodeDown(..) => 3,
            Self::Ended(_) => 4,
        }
    }
}

/// The tasks of one slot, each list with the newest first.
pub(crate) struct SlotTasks<'a> {
    pub number: u32,
    pub status: SlotStatus<'a>,
    pub all: Vec<&'a Task>,
    /// Tasks with the service's current configuration.
    pub current: Vec<&'a Task>,
}

/// The slots that a service needs.
pub(crate) struct WantedSlots<'a> {
    pub present: Vec<SlotTasks<'a>>,
    /// A slot has no task yet, or an update still waits for the end of an earlier task.
    pub is_incomplete: bool,
}

/// Returns the slots of a service. `None` if nobody waits for its tasks: it is stopped, runs on a schedule, or is a skipped job.
pub(crate) fn wanted_slots<'a>(
    state: &'a State,
    service: &'a Service,
    now: Timestamp,
) -> Option<WantedSlots<'a>> {
    if service.is_stopped() || service.spec.schedule.is_some() || service.is_skipped() {
        return None;
    }
    let mut tasks: Vec<&Task> = state
        .tasks_of_service(service.id)
        .map(AsRef::as_ref)
        .filter(|task| task.desired < TaskState::Remove)
        .collect();
    tasks.sort_unstable_by_key(|task| (task.slot, newest_first(task)));

    let is_awaited = state.is_awaited_job(service);
    let mut present: Vec<SlotTasks<'a>> = tasks
        .chunk_by(|a, b| a.slot == b.slot)
        .map(|own| read_slot(state, service, own, is_awaited, now))
        .collect();
    // The best slots count: others are being removed, or are those of a global service on nodes that are down.
    present.sort_by_key(|slot| slot.status.rank());
    let mut wanted_count = state.desired_tasks(service) as usize;
    if service.spec.job && !is_awaited {
        // Nobody waits for the further tasks of such a job.
        wanted_count = wanted_count.min(1);
    }
    // The number of a global service's tasks is known once it has been planned.
    let is_unplanned = service.spec.mode.replicas().is_none() && tasks.is_empty();
    let is_incomplete =
        is_unplanned || present.len() < wanted_count || awaits_earlier_task(state, service);
    present.truncate(wanted_count);
    Some(WantedSlots {
        present,
        is_incomplete,
    })
}

/// Returns the reason why no node suits a global service. It needs no task then, and has one only for that reason.
pub(crate) fn idle_reason(state: &State, service: &Service) -> Option<Message> {
    let is_wanted =
        !service.is_stopped() && !service.is_skipped() && service.spec.schedule.is_none();
    if !is_wanted || service.spec.mode.replicas().is_some() || state.desired_tasks(service) > 0 {
        return None;
    }
    let idle = state
        .tasks_of_service(service.id)
        .find(|task| task.desired < TaskState::Remove && task.status.state == TaskState::Pending)?;
    let reason = idle.status.message.clone();
    Some(reason.after(format_args!("{} runs on no node: ", service.spec.name)))
}

fn awaits_earlier_task(state: &State, service: &Service) -> bool {
    let is_updating = service
        .update
        .iter()
        .any(|update| !update.state.has_ended());
    if !is_updating {
        return false;
    }
    let stage = traffic::stage(state, service);
    state.tasks_of_service(service.id).any(|task| {
        occupies_node(state, task)
            && !state.is_current(service, task)
            && !traffic::may_linger(stage, task)
    })
}

/// Reads one slot. `tasks` is not empty.
fn read_slot<'a>(
    state: &'a State,
    service: &Service,
    tasks: &[&'a Task],
    is_awaited_job: bool,
    now: Timestamp,
) -> SlotTasks<'a> {
    let newest = tasks[0];
    let mut current = tasks.to_vec();
    current.retain(|task| state.is_current(service, task));

    let ready = current.iter().copied().find(|task| state.is_ready(task));
    let status = match (ready, ended_for_good(state, service, &current, now)) {
        (Some(task), _) if is_awaited_job => SlotStatus::Starting(task),
        (Some(task), _) => SlotStatus::Ready(task),
        (None, Some(false)) => SlotStatus::Finished,
        (None, Some(true)) => SlotStatus::Ended(current[0]),
        (None, None) => status_without_ready_task(state, service, newest),
    };
    SlotTasks {
        number: newest.slot,
        status,
        all: tasks.to_vec(),
        current,
    }
}

fn status_without_ready_task<'a>(
    state: &'a State,
    service: &Service,
    newest: &'a Task,
) -> SlotStatus<'a> {
    let node = node_of(state, newest);
    if let Some(node) = node
        && node.status.state == NodeState::Down
        && is_live(newest)
    {
        SlotStatus::NodeDown(newest, node)
    } else if awaits_copy(state, service) {
        SlotStatus::Waiting
    } else if has_no_node(newest) {
        SlotStatus::NoNode(newest)
    } else if !state.is_current(service, newest) {
        SlotStatus::Waiting
    } else if is_failure(newest) {
        SlotStatus::Failed(newest)
    } else if Reason::AwaitsService.is_in(&newest.status.message) {
        SlotStatus::AwaitsService(newest)
    } else if node.is_none() || !is_live(newest) {
        SlotStatus::Waiting
    } else {
        SlotStatus::Starting(newest)
    }
}

/// Returns true if a task has ended by itself, or a node has refused it.
pub(crate) fn is_failure(task: &Task) -> bool {
    task.has_exited() || task.status.state == TaskState::Rejected
}

/// Returns true if a task has or gets a container on a node that is not down.
pub(crate) fn occupies_node(state: &State, task: &Task) -> bool {
    node_state(state, task).is_some_and(|node_state| node_state != NodeState::Down)
        && !task.status.state.is_ended()
        && !task.is_prefetch()
}

fn node_of<'a>(state: &'a State, task: &Task) -> Option<&'a Node> {
    state.nodes().get(&task.node?).map(AsRef::as_ref)
}

pub(crate) fn node_state(state: &State, task: &Task) -> Option<NodeState> {
    node_of(state, task).map(|node| node.status.state)
}

/// Returns the time from which a ready task counts as stable. `None` while a new leader has had no report from its node.
pub(crate) fn stable_at(
    state: &State,
    task: &Task,
    is_restart: bool,
    now: Timestamp,
) -> Option<Timestamp> {
    let node = &node_of(state, task)?.status;
    if node.state == NodeState::Unknown {
        return None;
    }
    // The last change of a running task is that it became ready. An earlier leader's clock may have been ahead.
    if task.meta.updated_at > now {
        return Some(Timestamp::default());
    }
    let watch_ms = if is_restart { RESTARTED_MS } else { STABLE_MS };
    let stable_at = task.meta.updated_at.plus_ms(watch_ms);
    if node.since > now {
        return Some(stable_at);
    }
    // A node that has just reconnected may still have to report the task's end.
    Some(stable_at.max(node.since.plus_ms(STABLE_MS)))
}

/// Returns a line such as `shop_web.1 on node1 failed: exit code 1`.
pub(crate) fn task_line(state: &State, task: &Task) -> Message {
    let place = node_of(state, task)
        .map(|node| format!(" on {}", node.description.hostname))
        .unwrap_or_default();
    let state_name = task.status.state.as_str();
    explanation(task).after(format_args!("{}{place} {state_name}: ", task.name()))
}

/// Returns a reason such as `task shop_web.1 failed: exit code 1`.
pub(crate) fn failure_reason(task: &Task) -> Message {
    let mut why = explanation(task);
    if why.is_empty() {
        why = task.status.state.as_str().into();
    }
    why.after(format_args!("task {} failed: ", task.name()))
}

/// Returns the reason for a task that gets no successor.
pub(crate) fn final_failure_reason(task: &Task) -> Message {
    explanation(task).after(format_args!(
        "task {} has failed and its restart_policy allows no restart: ",
        task.name()
    ))
}

/// Returns the message of a task, or else its exit code.
fn explanation(task: &Task) -> Message {
    match (task.status.message.as_str(), task.status.exit_code) {
        ("", Some(code)) => message!("exit code {code}"),
        _ => task.message_without_id(),
    }
}
