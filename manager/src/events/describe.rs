//! Descriptions of changes for people. Pure.

use super::{records, settings, volumes};
use api::convert;
use api::model::{
    Availability, BackupRecord, ClusterVolume, CopyState, Node, NodeState, Reason, RecordContent,
    Release, Role, Service, Task, TaskState, Timestamp, UpdateState, VolumeCopy,
};
use api::proto::ClusterEvent;
use api::state::{Event, State};
use raft_store::Applied;

/// Maximum size of a message, bytes.
const MESSAGE_MAX: usize = 8 << 10;

/// Returns the events of a transaction. `state` includes it, and may include later ones.
pub fn transaction(state: &State, applied: &Applied) -> Vec<ClusterEvent> {
    let actor = applied.events.iter().find_map(|change| match change {
        Event::Actor(actor) => Some(actor),
        _ => None,
    });
    let mut all = Vec::new();
    for change in applied.events.iter() {
        let mut events = describe(state, change);
        if events.is_empty() && actor.is_some() {
            events.extend(requested(change));
        }
        if events.is_empty() {
            continue;
        }
        let stack = stack_of(state, change).unwrap_or_default();
        for mut event in events {
            event.revision = applied.revision;
            if event.at == 0 {
                event.at = applied.at.0;
            }
            event.actor = actor.cloned().unwrap_or_default();
            event.stack = stack.to_owned();
            let end = event.message.floor_char_boundary(MESSAGE_MAX);
            event.message.truncate(end);
            all.push(event);
        }
    }
    all
}

/// Returns what users should know of a change. Most changes have one event at most.
fn describe(state: &State, change: &Event) -> Vec<ClusterEvent> {
    let plain = |kind: &str, name: &str, before: bool, after: bool| {
        existence(before, after).map(|action| named(kind, name, action))
    };
    Vec::from_iter(match change {
        Event::Node(_, old, new) => return node(old.as_deref(), new.as_deref()),
        Event::Service(_, old, new) => return service(old.as_deref(), new.as_deref()),
        Event::Volume(_, old, new) => return volumes::describe(old.as_deref(), new.as_deref()),
        Event::Task(_, old, new) => task(state, old.as_deref(), new.as_deref()),
        Event::Stack(name, old, new) => plain("stack", name, old.is_some(), new.is_some()),
        Event::Repository(name, Some(old), Some(new)) if old.checked != new.checked => {
            new.checked.as_ref().map(|check| ClusterEvent {
                message: match check.bytes_read {
                    Some(bytes) => format!("read {}", api::text::bytes(bytes)),
                    None => check.failure.clone(),
                },
                ..named(
                    "repository",
                    name,
                    if check.failure.is_empty() {
                        "checked"
                    } else {
                        "check failed"
                    },
                )
            })
        }
        Event::Repository(name, old, new) => {
            plain("repository", name, old.is_some(), new.is_some())
        }
        Event::Network(_, old, new) => either(old, new)
            .and_then(|network| plain("network", &network.spec.name, old.is_some(), new.is_some())),
        Event::Payload(_, old, new) => either(old, new).and_then(|payload| {
            let spec = &payload.spec;
            plain(spec.kind.as_str(), &spec.name, old.is_some(), new.is_some())
        }),
        Event::Cluster(old, new) => settings::cluster(old.as_deref(), new.as_deref()),
        Event::Record(key, old, new) => records::describe(key, old.as_deref(), new.as_deref()),
        Event::Work(work) => Some(ClusterEvent {
            node: work.node.clone(),
            ..named(&work.kind, &work.name, &work.action)
        }),
        Event::Actor(_) | Event::Template(..) | Event::Level(..) => None,
    })
}

/// Returns the event of a change that matters only if a user has made it.
fn requested(change: &Event) -> Option<ClusterEvent> {
    match change {
        Event::Node(id, Some(old), Some(new)) if old.spec != new.spec => Some(ClusterEvent {
            id: convert::id_bytes(id.0),
            ..named("node", &new.description.hostname, "updated")
        }),
        Event::Payload(_, Some(old), Some(new)) if old.spec != new.spec => {
            Some(named(new.spec.kind.as_str(), &new.spec.name, "updated"))
        }
        Event::Stack(name, Some(old), Some(new))
            if old.policies != new.policies || old.auto_update != new.auto_update =>
        {
            Some(named("stack", name, "updated"))
        }
        Event::Repository(name, ..) => Some(named("repository", name, "updated")),
        Event::Volume(name, old, new) => {
            let action = volume_action(old.as_deref(), new.as_deref());
            Some(named("volume", name, action))
        }
        Event::Service(id, Some(old), Some(new)) if old.update != new.update => {
            (!new.update.as_ref()?.moves.is_empty()).then(|| ClusterEvent {
                id: convert::id_bytes(id.0),
                ..named("service", &new.spec.name, "rebalance started")
            })
        }
        _ => None,
    }
}

fn volume_action(old: Option<&ClusterVolume>, new: Option<&ClusterVolume>) -> &'static str {
    let Some(new) = new else {
        return "forgotten";
    };
    let before = old.and_then(|old| old.last_move.as_ref());
    if let Some(now) = new.last_move.as_ref().filter(|now| Some(*now) != before) {
        return match before.is_some_and(|before| before.id == now.id) {
            true => "move cancelled",
            false => "move started",
        };
    }
    let before = old.and_then(|old| old.last_restore.as_ref());
    if let Some(now) = new.last_restore.as_ref().filter(|now| Some(*now) != before) {
        return match before.is_some_and(|before| before.id == now.id) {
            true => "restore cancelled",
            false => "restore started",
        };
    }
    // A prune changes the records too.
    let is_attempt = |now: &BackupRecord| {
        let before = old.and_then(|old| old.backups_of(&now.copy));
        let saved_at = |record: &BackupRecord| record.last.as_ref().map(|last| last.at);
        saved_at(now) > before.and_then(saved_at)
            || now.failure.as_ref() != before.and_then(|it| it.failure.as_ref())
    };
    if new.backups.iter().any(is_attempt) {
        return "backup";
    }
    let is_forgotten = |copy: &&VolumeCopy| copy.state == CopyState::Forgotten;
    let forgotten = |volume: &ClusterVolume| volume.copies.iter().filter(is_forgotten).count();
    match forgotten(new) > old.map_or(0, forgotten) {
        true => "forgotten",
        false => "updated",
    }
}

fn either<'a, T>(old: &'a Option<T>, new: &'a Option<T>) -> Option<&'a T> {
    new.as_ref().or(old.as_ref())
}

/// Returns the stack of a change's object.
fn stack_of<'a>(state: &'a State, change: &'a Event) -> Option<&'a str> {
    match change {
        Event::Stack(name, ..) => Some(name),
        Event::Record(_, _, new) => Some(&Release::of(&new.as_ref()?.body)?.stack),
        Event::Service(_, old, new) => either(old, new)?.spec.stack.as_deref(),
        Event::Network(_, old, new) => either(old, new)?.spec.stack.as_deref(),
        Event::Payload(_, old, new) => either(old, new)?.spec.stack.as_deref(),
        Event::Task(_, old, new) => {
            let service = state.services().get(&either(old, new)?.service)?;
            service.spec.stack.as_deref()
        }
        Event::Work(work) if work.kind == "volume" => {
            let mut stacks = state.stacks().values();
            Some(
                &stacks
                    .find(|stack| stack.volumes.contains(&work.name))?
                    .name,
            )
        }
        Event::Volume(name, ..) => {
            let mut stacks = state.stacks().values();
            Some(&stacks.find(|stack| stack.volumes.contains(name))?.name)
        }
        _ => None,
    }
}

/// Returns the action for an object that was created or removed.
pub(super) fn existence(before: bool, after: bool) -> Option<&'static str> {
    match (before, after) {
        (false, true) => Some("created"),
        (true, false) => Some("removed"),
        _ => None,
    }
}

fn named(kind: &str, name: &str, action: &str) -> ClusterEvent {
    ClusterEvent {
        kind: kind.into(),
        action: action.into(),
        name: name.into(),
        ..ClusterEvent::default()
    }
}

/// Returns the host name of a task's node.
fn hostname(state: &State, task: &Task) -> String {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    node.map(|node| node.description.hostname.clone())
        .unwrap_or_default()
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
        message: new.status.message.to_string(),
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
    if (old.spec.availability, old.spec.witness) != (new.spec.availability, new.spec.witness) {
        let action = match new.spec.availability {
            _ if new.spec.witness => "made a witness",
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
    if old.is_stopped() != new.is_stopped() {
        let action = if new.is_stopped() {
            "stopped"
        } else {
            "started"
        };
        events.push(event(action, ""));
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
        // A stack's automatic rollback stores this reason too. If a user has asked, the event's actor says so.
        if Reason::RollbackRequested.is_in(&update.message) {
            events.push(event(action, ""));
        } else {
            events.push(event(action, &update.message));
        }
    }
    events
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::testing::{self, apply, running, state_of};
    use api::model::{NodeId, NodeStatus, ServiceId, TaskId, TaskStatus};
    use api::state::Op;

    fn events(state: &mut State, ops: Vec<Op>) -> Vec<ClusterEvent> {
        let events = apply(state, ops).into();
        let applied = Applied {
            revision: state.revision(),
            at: Timestamp(77),
            events,
        };
        transaction(state, &applied)
    }

    pub fn told(state: &mut State, op: Op) -> Vec<String> {
        events(state, vec![op])
            .into_iter()
            .map(|e| format!("{} {} {} {}{}", e.kind, e.action, e.name, e.node, e.message))
            .map(|text| text.trim_end().to_owned())
            .collect()
    }

    #[test]
    fn events_name_the_actor_and_have_the_time_of_their_transaction() {
        let mut state = state_of(vec![
            Op::RaiseLevel(api::model::LEVEL_0_2),
            Op::CreateNode(Box::new(testing::node(1, "node1"))),
        ]);
        let label = |state: &State, value: &str| {
            let old = &state.nodes()[&NodeId(1)];
            let mut spec = old.spec.clone();
            spec.labels.insert("zone".into(), value.into());
            Op::UpdateNode {
                id: old.id,
                spec,
                at_revision: old.meta.revision,
            }
        };
        let ops = vec![label(&state, "a"), Op::Actor("ann".into())];
        let found = events(&mut state, ops);
        let [event] = &found[..] else {
            panic!("{found:?}");
        };
        assert_eq!((&*event.action, &*event.actor), ("updated", "ann"));
        assert_eq!((event.revision, event.at), (state.revision(), 77));
        let op = label(&state, "b");
        assert_eq!(told(&mut state, op), [""; 0]);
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
