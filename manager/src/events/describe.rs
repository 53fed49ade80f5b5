//! Descriptions of changes for people. Pure.

use super::hostname;
use api::convert;
use api::model::{
    Availability, Node, NodeState, Role, Service, Task, TaskState, Timestamp, UpdateState,
};
use api::proto::ClusterEvent;
use api::state::{Event, State};

/// Returns what users should know of a change. Most changes have one event at most.
pub fn describe(state: &State, event: &Event) -> Vec<ClusterEvent> {
    match event {
        Event::Task(_, old, new) => task(state, old.as_deref(), new.as_deref())
            .into_iter()
            .collect(),
        Event::Node(_, old, new) => node(old.as_deref(), new.as_deref()),
        Event::Service(_, old, new) => service(old.as_deref(), new.as_deref()),
        Event::Stack(name, old, new) => {
            let at = new.as_ref().map(|stack| stack.meta.updated_at);
            existence(("stack", name), old.is_some(), new.is_some(), at)
        }
        Event::Repository(name, old, new) => {
            let at = new.as_ref().map(|repository| repository.meta.updated_at);
            existence(("repository", name), old.is_some(), new.is_some(), at)
        }
        Event::Network(_, old, new) => {
            let name = old.as_ref().or(new.as_ref()).map(|n| n.spec.name.clone());
            let at = new.as_ref().map(|network| network.meta.created_at);
            let object = ("network", name.as_deref().unwrap_or_default());
            existence(object, old.is_some(), new.is_some(), at)
        }
        Event::Payload(_, old, new) => {
            let Some(payload) = old.as_ref().or(new.as_ref()) else {
                return Vec::new();
            };
            let at = new.as_ref().map(|payload| payload.meta.created_at);
            let object = (payload.spec.kind.as_str(), payload.spec.name.as_str());
            existence(object, old.is_some(), new.is_some(), at)
        }
        Event::Volume(_, old, new) => super::standbys::describe(old.as_deref(), new.as_deref()),
        Event::Cluster(..) | Event::Template(..) | Event::Level(..) => Vec::new(),
    }
}

/// Returns the event of an object that was created or removed.
fn existence(
    (kind, name): (&str, &str),
    before: bool,
    after: bool,
    at: Option<Timestamp>,
) -> Vec<ClusterEvent> {
    let action = match (before, after) {
        (false, true) => "created",
        (true, false) => "removed",
        _ => return Vec::new(),
    };
    vec![ClusterEvent {
        at: at.unwrap_or_default().0,
        kind: kind.into(),
        action: action.into(),
        name: name.into(),
        ..ClusterEvent::default()
    }]
}

fn task(state: &State, old: Option<&Task>, new: Option<&Task>) -> Option<ClusterEvent> {
    let new = new?;
    let before = old.map(|old| (old.status.state, old.status.unhealthy));
    if before == Some((new.status.state, new.status.unhealthy)) || new.is_prefetch() {
        return None;
    }
    let action = match new.status.state {
        TaskState::Running if new.status.unhealthy => "unhealthy",
        // The steps between are too many to be of use.
        state @ (TaskState::Pending
        | TaskState::Assigned
        | TaskState::Running
        | TaskState::Complete
        | TaskState::Shutdown
        | TaskState::Failed
        | TaskState::Rejected
        | TaskState::Orphaned) => state.as_str(),
        _ => return None,
    };
    Some(ClusterEvent {
        at: new.meta.updated_at.0,
        kind: "task".into(),
        action: action.into(),
        name: new.name(),
        id: convert::id_bytes(new.id.0),
        node: hostname(state, new),
        message: new.status.message.clone(),
        exit_code: new.status.exit_code,
        ..ClusterEvent::default()
    })
}

fn node(old: Option<&Node>, new: Option<&Node>) -> Vec<ClusterEvent> {
    let Some(either) = new.or(old) else {
        return Vec::new();
    };
    let event = |action: &str, message: &str, at: Timestamp| ClusterEvent {
        at: at.0,
        kind: "node".into(),
        action: action.into(),
        name: match either.description.hostname.as_str() {
            "" => either.id.to_string(),
            hostname => hostname.to_owned(),
        },
        id: convert::id_bytes(either.id.0),
        message: message.into(),
        ..ClusterEvent::default()
    };
    let (old, new) = match (old, new) {
        (None, Some(new)) => return vec![event("joined", "", new.meta.created_at)],
        (Some(_), None) => return vec![event("removed", "", Timestamp::default())],
        (Some(old), Some(new)) => (old, new),
        (None, None) => return Vec::new(),
    };
    let mut events = Vec::new();
    if old.status.state != new.status.state {
        let action = match new.status.state {
            NodeState::Ready => "ready",
            NodeState::Down => "down",
            NodeState::Unknown => "unknown",
        };
        events.push(event(action, &new.status.message, new.status.since));
    }
    if old.spec.availability != new.spec.availability {
        let action = match new.spec.availability {
            Availability::Active => "activated",
            Availability::Pause => "paused",
            Availability::Drain => "drained",
        };
        events.push(event(action, "", new.meta.updated_at));
    }
    if old.spec.role != new.spec.role {
        let action = match new.spec.role {
            Role::Manager => "promoted",
            Role::Worker => "demoted",
        };
        events.push(event(action, "", new.meta.updated_at));
    }
    events
}

fn service(old: Option<&Service>, new: Option<&Service>) -> Vec<ClusterEvent> {
    let Some(either) = new.or(old) else {
        return Vec::new();
    };
    let event = |action: &str, message: &str| ClusterEvent {
        at: new.map_or(0, |new| new.meta.updated_at.0),
        kind: "service".into(),
        action: action.into(),
        name: either.spec.name.clone(),
        id: convert::id_bytes(either.id.0),
        message: message.into(),
        ..ClusterEvent::default()
    };
    let (old, new) = match (old, new) {
        (None, Some(_)) => return vec![event("created", "")],
        (Some(_), None) => return vec![event("removed", "")],
        (Some(old), Some(new)) => (old, new),
        (None, None) => return Vec::new(),
    };
    let mut events = Vec::new();
    if old.spec == new.spec {
        let before = || old.runs.iter().flat_map(|runs| &runs.list);
        for run in new.runs.iter().flat_map(|runs| &runs.list).rev() {
            if before().all(|known| (known.number, known.state) != (run.number, run.state)) {
                let state = if run.is_running() {
                    "started"
                } else {
                    run.state.as_str()
                };
                events.push(ClusterEvent {
                    at: run.ended_at.unwrap_or(run.started_at).0,
                    ..event(&format!("run {state}"), &run.message)
                });
            }
        }
    }
    let state = |service: &Service| service.update.as_ref().map(|update| update.state);
    let is_rollback = state(new) == Some(UpdateState::RollingBack);
    if old.spec != new.spec && !is_rollback {
        let (before, after) = (old.spec.mode.replicas(), new.spec.mode.replicas());
        match (before, after) {
            (Some(before), Some(after)) if before != after => {
                events.push(event("scaled", &format!("from {before} to {after} tasks")));
            }
            _ => events.push(event("updated", "")),
        }
    }
    let is_new_update = state(old) != state(new) || old.template_revision != new.template_revision;
    if let Some(change) = events.first_mut() {
        change.starts_update = is_new_update && state(new) == Some(UpdateState::Updating);
    }
    let status = new.update.as_ref().filter(|_| state(old) != state(new));
    if let Some(update) = status {
        let action = match update.state {
            UpdateState::Updating => return events,
            UpdateState::Paused => "update paused",
            UpdateState::Completed => "update completed",
            UpdateState::RollingBack => "rollback started",
            UpdateState::RollbackPaused => "rollback paused",
            UpdateState::RolledBack => "rollback completed",
        };
        events.push(event(action, &update.message));
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, apply, running, state_of};
    use api::model::{NodeId, NodeStatus, ServiceId, TaskId, TaskStatus};
    use api::state::Op;

    fn told(state: &mut State, op: Op) -> Vec<String> {
        let events = apply(state, vec![op]);
        let events = events.iter().flat_map(|event| describe(state, event));
        events
            .map(|e| format!("{} {} {} {}{}", e.kind, e.action, e.name, e.node, e.message))
            .map(|text| text.trim_end().to_owned())
            .collect()
    }

    #[test]
    fn changes_that_matter_to_users_are_described() {
        let mut state = state_of(vec![]);
        let node = Op::CreateNode(Box::new(testing::node(1, "node1")));
        assert_eq!(told(&mut state, node), ["node joined node1"]);
        let service = Op::CreateService(Box::new(testing::service(1, "web")));
        assert_eq!(told(&mut state, service), ["service created web"]);
        running(&mut state, 1, 1, 1, 1);
        let status = |state, message: &str| Op::SetTaskStatus {
            id: TaskId(1),
            status: TaskStatus {
                state,
                message: message.into(),
                ..TaskStatus::default()
            },
        };
        assert_eq!(
            told(&mut state, status(TaskState::Running, "a note")),
            [""; 0]
        );
        assert_eq!(
            told(&mut state, status(TaskState::Failed, ": exit code 1")),
            ["task failed web.1 node1: exit code 1"]
        );
        let down = Op::SetNodeStatus {
            id: NodeId(1),
            status: NodeStatus {
                state: NodeState::Down,
                ..NodeStatus::default()
            },
            description: None,
            addr: None,
        };
        assert_eq!(told(&mut state, down), ["node down node1"]);
        let old = state.services()[&ServiceId(1)].clone();
        let mut spec = old.spec.clone();
        spec.mode.scale(3);
        let scaled = Op::UpdateService {
            id: old.id,
            spec: Box::new(spec),
            vips: old.vips.clone(),
            at_revision: old.meta.revision,
            update: None,
        };
        assert_eq!(
            told(&mut state, scaled),
            ["service scaled web from 1 to 3 tasks"]
        );
    }
}
