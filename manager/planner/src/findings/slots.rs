//! The slots of a service, and the reasons for which their tasks don't run.

use api::message;
use api::model::{Message, NodeState, Service, Task, TaskState};
use api::state::State;
use std::collections::BTreeMap;

/// Returns a service's tasks by slot.
pub fn slots<'a>(state: &'a State, service: &Service) -> BTreeMap<u32, Vec<&'a Task>> {
    let mut slots: BTreeMap<u32, Vec<&Task>> = BTreeMap::new();
    let tasks = state.tasks_of_service(service.id);
    for task in tasks.filter(|task| !service.is_of_past_run(task)) {
        slots.entry(task.slot).or_default().push(task);
    }
    slots
}

/// Returns the message about the last task of a slot, with its rank. The lowest rank is shown.
pub fn trouble(state: &State, task: &Task) -> Option<(u8, Message)> {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    let down = node.filter(|node| node.status.state == NodeState::Down);
    if let Some(node) = down {
        // The task hasn't been replaced: it must not run twice, or no other node is suitable.
        let name = &node.description.hostname;
        let reason = held(state, task).unwrap_or_else(|| message!("node {name} is down"));
        return Some((0, reason));
    }
    let status = &task.status;
    let rank = match status.state {
        TaskState::Pending => 1,
        TaskState::Failed | TaskState::Rejected => 2,
        now if now < TaskState::Running => 3,
        _ => return None,
    };
    let text = match status.exit_code {
        Some(code) if status.message.is_empty() => message!("exit code {code}"),
        _ => status.message.clone(),
    };
    (!text.is_empty()).then_some((rank, text))
}

/// Returns why a task stays on its node, which is down, if that node has the data of its volume.
pub fn held(state: &State, task: &Task) -> Option<Message> {
    let node = task.node.and_then(|id| state.nodes().get(&id))?;
    let stays = task.desired <= TaskState::Running && !task.status.state.is_ended();
    if !stays || node.status.state != NodeState::Down {
        return None;
    }
    let volume = scheduler::bound_volume(state, task)?;
    let name = &node.description.hostname;
    scheduler::volumes::waits_for_plugin(state, name, "is down", &volume).or_else(|| {
        Some(scheduler::volumes::waits_for(
            state,
            name,
            ("is down", Some(scheduler::volumes::Absence::Down)),
            &volume,
        ))
    })
}
