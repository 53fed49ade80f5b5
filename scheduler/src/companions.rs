//! Services whose tasks join namespaces of another service's tasks (Compose `network_mode`, `pid` or `ipc` with
//! `service:NAME`).
//!
//! A companion's task runs on the node of a task of that service, and starts after it. When that task ends, its
//! interfaces go, so the companion's task is replaced.

use api::model::{NodeId, Service, Task, TaskState, TaskTemplate, Timestamp};
use api::state::State;
use std::collections::BTreeMap;

/// The tasks that a service's tasks share interfaces with.
pub(crate) struct Hosts<'a> {
    /// Name of the other service.
    pub service: &'a str,
    tasks: BTreeMap<NodeId, OnNode>,
}

/// Tasks on one node that have not ended.
struct OnNode {
    /// Creation time of the oldest.
    oldest: Timestamp,
    /// Creation time of the oldest one that runs.
    oldest_running: Option<Timestamp>,
}

/// Returns the tasks that a companion needs. None for services with interfaces of their own.
pub(crate) fn hosts<'a>(state: &State, template: &'a TaskTemplate) -> Option<Hosts<'a>> {
    let service = template.host_service()?;
    let mut tasks: BTreeMap<NodeId, OnNode> = BTreeMap::new();
    let other = state.service_by_name(service);
    let others = other.into_iter().flat_map(|s| state.tasks_of_service(s.id));
    for task in others.filter(|t| t.desired == TaskState::Running && !t.status.state.is_ended()) {
        let Some(node) = task.node else { continue };
        let created = task.meta.created_at;
        let on = tasks.entry(node).or_insert(OnNode {
            oldest: created,
            oldest_running: None,
        });
        on.oldest = on.oldest.min(created);
        if state.is_ready(task) {
            let before = on.oldest_running.unwrap_or(created);
            on.oldest_running = Some(before.min(created));
        }
    }
    Some(Hosts { service, tasks })
}

impl Hosts<'_> {
    /// Returns true if a companion's task still has its interfaces: those of a task that is at least as old.
    pub fn have(&self, companion: &Task) -> bool {
        let on = companion.node.and_then(|node| self.tasks.get(&node));
        on.is_some_and(|on| on.oldest <= companion.meta.created_at)
    }

    /// Returns the creation time of the running task on a node, or none if a companion can't start there.
    pub fn running_on(&self, node: NodeId) -> Option<Timestamp> {
        self.tasks.get(&node)?.oldest_running
    }

    /// Returns true if no task of the other service runs.
    pub fn is_empty(&self) -> bool {
        self.tasks.values().all(|on| on.oldest_running.is_none())
    }
}

/// Returns the services whose tasks use the interfaces of each service's tasks, by its name.
pub(crate) fn by_host(state: &State) -> BTreeMap<&str, Vec<&Service>> {
    let mut companions: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in state.services().values() {
        if let Some(name) = service.spec.template.host_service() {
            companions.entry(name).or_default().push(service);
        }
    }
    companions
}
