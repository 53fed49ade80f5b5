//! The scheduler places a task only on a node that is ready and active, matches the service's constraints, and has the
//! published ports and the reserved memory free. A node gets one task of a global service. The first task of a service
//! is placed only once the services that it depends on have started.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use api::model::{
    Availability, DependencyCondition, NodeId, NodeState, Protocol, PublishedPort, Service,
    ServiceId, ServiceMode, Task, TaskState, TaskTemplate,
};
use api::state::{Op, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct State;

impl Invariant for State {
    fn name(&self) -> &'static str {
        "placements are allowed"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        excused: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Decided { state, decision } = observation else {
            return Ok(());
        };
        let mut pass = Pass::default();
        for op in decision.transactions.iter().flat_map(|t| &t.ops) {
            let (task, node, ports) = match op {
                // A prefetch takes nothing from its node.
                Op::CreateTask(task) if task.is_prefetch() => continue,
                Op::CreateTask(task) => (&**task, task.node, &task.ports),
                Op::AssignTask {
                    id, node, ports, ..
                } => {
                    let Some(task) = state.tasks().get(id) else {
                        continue;
                    };
                    (&**task, Some(*node), ports)
                }
                _ => continue,
            };
            if let Some(node) = node {
                check_placement(state, task, node, ports, &mut pass)?;
                check_dependencies(state, task, excused)?;
                check_demands(state, task, node, &mut pass)?;
            }
        }
        Ok(())
    }
}

/// Ports and resources that the tasks placed so far in a pass have taken.
#[derive(Debug, Default)]
struct Pass {
    ports: BTreeSet<(NodeId, Protocol, u16)>,
    memory: BTreeMap<NodeId, u64>,
    global: BTreeSet<(ServiceId, NodeId)>,
}

/// Returns a task's service with the settings of the task's revision.
fn service_of<'a>(state: &'a Cluster, task: &Task) -> Option<&'a Service> {
    let service = state.services().get(&task.service)?;
    let proven = state.fallback(service);
    let proven = proven.filter(|it| it.template_revision == task.template_revision);
    Some(proven.unwrap_or(service))
}

/// Checks the memory and the mode of a service.
fn check_demands(state: &Cluster, task: &Task, id: NodeId, pass: &mut Pass) -> Result<(), String> {
    let (Some(node), Some(service)) = (state.nodes().get(&id), service_of(state, task)) else {
        return Ok(());
    };
    let name = &service.spec.name;
    let memory = |template: &TaskTemplate| {
        let reserved = template.container.resources.memory_bytes_reserved;
        reserved.unwrap_or_default()
    };
    let needed = memory(&service.spec.template);
    let placed = pass.memory.entry(id).or_default();
    *placed += needed;
    let running = state
        .tasks_of_node(id)
        .filter(|task| !task.status.state.is_ended() && !task.is_prefetch());
    let reserved: u64 = running
        .filter_map(|task| state.template(task))
        .map(|t| memory(t))
        .sum();
    if needed > 0 && reserved + *placed > node.description.memory_bytes {
        return Err(format!(
            "a task of {name} is placed on node {id}, which lacks the memory"
        ));
    }
    if service.spec.mode == ServiceMode::Global && !pass.global.insert((service.id, id)) {
        return Err(format!(
            "node {id} gets two tasks of the global service {name}"
        ));
    }
    Ok(())
}

fn check_placement(
    state: &Cluster,
    task: &Task,
    id: NodeId,
    ports: &[PublishedPort],
    pass: &mut Pass,
) -> Result<(), String> {
    let (Some(node), Some(service)) = (state.nodes().get(&id), service_of(state, task)) else {
        return Err(format!(
            "a task is placed on node {id}, which does not exist"
        ));
    };
    let name = &service.spec.name;
    if node.status.state != NodeState::Ready || node.spec.availability != Availability::Active {
        return Err(format!(
            "a task of {name} is placed on node {id}, which is {:?} and {:?}",
            node.status.state, node.spec.availability
        ));
    }
    let needs_ssd = !service.spec.template.placement.constraints.is_empty();
    let disk = node.description.engine_labels.get("disk");
    if needs_ssd && disk.map(String::as_str) != Some("ssd") {
        return Err(format!(
            "a task of {name} is placed on node {id}, whose disk is {disk:?}"
        ));
    }
    for port in ports {
        let held = state.port_holder(id, port.protocol, port.published);
        if held.is_some() || !pass.ports.insert((id, port.protocol, port.published)) {
            return Err(format!(
                "a task of {name} gets port {} of node {id}, which is taken",
                port.published
            ));
        }
    }
    Ok(())
}

/// Checks that the first task of a service waits for its dependencies.
fn check_dependencies(state: &Cluster, task: &Task, excused: &mut Excused) -> Result<(), String> {
    let Some(service) = service_of(state, task) else {
        return Ok(());
    };
    let mut tasks = state.tasks_of_service(service.id);
    let returns = state.services()[&service.id].template_revision != task.template_revision;
    if !tasks.any(|task| task.node.is_some())
        && let Some(other) = missing_dependency(state, service)
        && !excused.by(Exception::ReturnSkipsDependencies, returns)
    {
        let name = &service.spec.name;
        return Err(format!("{name} starts before {other}, which it depends on"));
    }
    Ok(())
}

/// Returns the name of a dependency that should run tasks and doesn't meet its condition yet.
fn missing_dependency(state: &Cluster, service: &Service) -> Option<String> {
    let missing = service.spec.depends_on.iter().find(|on| {
        let Some(other) = state.service_by_name(&on.service) else {
            return false;
        };
        let tasks = || state.tasks_of_service(other.id);
        let is_complete = |task: &Task| task.status.state == TaskState::Complete;
        let meets = |task: &Task| match on.condition {
            DependencyCondition::Started => task.has_started(),
            DependencyCondition::Healthy => state.is_ready(task) || is_complete(task),
            DependencyCondition::Completed => is_complete(task),
        };
        let is_planned = other.spec.mode.replicas().is_some() || tasks().next().is_some();
        (!is_planned || state.desired_tasks(other) > 0) && !tasks().any(|task| meets(task))
    })?;
    Some(missing.service.clone())
}
