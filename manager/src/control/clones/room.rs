//! Finds a node with the memory and the disk space for a copy.

use crate::control::history;
use crate::leader::{Leader, address};
use api::message;
use api::model::{
    Availability, Constraint, ConstraintKey, Node, NodeState, Placement, Role, Service, ServiceSpec,
};
use api::proto::ExamineRequest;
use api::proto::machine_client::MachineClient;
use api::state::State;
use api::text::{bytes, memory};
use planner::clone::close::{data_names, short};
use planner::clone::plan::Draft;
use planner::lookup;
use planner::refusal::Refusal;
use std::collections::BTreeMap;
use std::time::Duration;

const ANSWER_BOUND: Duration = Duration::from_secs(15);
/// Memory that any task is assumed to need.
const TASK_BYTES_MIN: u64 = 64 << 20;

/// Returns the memory that a copy may use on a node: three quarters of what is available.
///
/// # Errors
/// If the node has less than the copy needs.
pub async fn check(
    leader: &Leader,
    node: &Node,
    disk_bytes: u64,
    memory_bytes: u64,
) -> Result<u64, Refusal> {
    let (name, mut client) = (
        lookup::name(node),
        MachineClient::new(leader.local.dialer.unshared(&address(node), node.id)),
    );
    let facts = tokio::time::timeout(ANSWER_BOUND, client.examine(ExamineRequest {}))
        .await
        .ok()
        .and_then(Result::ok);
    let facts = facts
        .ok_or_else(|| Refusal::first(format!("node {name} doesn't answer")))?
        .into_inner();
    let (disk, budget) = (facts.spare_disk_bytes, facts.available_memory_bytes / 4 * 3);
    Err(Refusal::first(if disk_bytes > disk {
        message!("the data needs {}, and the disk of node {name} can spare {}", bytes(disk_bytes), bytes(disk); "to see what fills it: {command}" => df(&name))
    } else if memory_bytes > budget {
        message!("the services need {} of memory, and node {name} can spare {}", memory(memory_bytes), memory(budget); "add memory or a node")
    } else {
        return Ok(budget);
    }))
}

/// Returns true if a node can run a service's image, and may have its secrets. Managers have all secrets.
fn is_fit(state: &State, node: &Node, original: Option<&Service>) -> bool {
    original.is_none_or(|service| {
        let mut used = state
            .tasks_of_service(service.id)
            .filter_map(|task| state.nodes().get(&task.node?))
            .peekable();
        (used.peek().is_none() || used.any(|other| other.description.arch == node.description.arch))
            && (node.spec.role == Role::Manager || scheduler::meets_constraints(node, service))
    })
}

/// Gives a rehearsal its node, preferably one without the source's data, and limits its services to the free memory there.
pub async fn place(
    leader: &Leader,
    state: &State,
    draft: &mut Draft,
    disk_bytes: u64,
) -> Result<api::model::NodeId, Refusal> {
    let (clone, stack) = (&draft.clone, &mut draft.closed.stack);
    let original = |spec: &ServiceSpec| {
        state
            .service_by_name(&format!(
                "{}_{}",
                clone.source,
                short(&stack.name, &spec.name)
            ))
            .map(AsRef::as_ref)
    };
    let (mut needs, mut total) = (BTreeMap::new(), 0);
    for (name, service) in &stack.services {
        let used = match original(&service.spec) {
            Some(service) => history::task_memory(leader, state, service).await,
            None => 0,
        };
        let need = used.max(
            service
                .spec
                .template
                .container
                .resources
                .memory_bytes_max
                .unwrap_or(TASK_BYTES_MIN)
                .min(TASK_BYTES_MIN),
        );
        total += need * u64::from(service.spec.mode.replicas().unwrap_or(1));
        needs.insert(name.clone(), need);
    }
    let mut nodes = Vec::from_iter(state.nodes().values().filter(|node| {
        let mut with_data = stack
            .services
            .values()
            .filter(|service| data_names(&service.spec).next().is_some());
        (node.status.state, node.spec.availability) == (NodeState::Ready, Availability::Active)
            && with_data.all(|service| is_fit(state, node, original(&service.spec)))
    }));
    nodes.sort_by_cached_key(|node| {
        let held = clone
            .rehearsed
            .iter()
            .filter(|name| node.description.volumes.contains(name))
            .count();
        (
            held,
            state
                .tasks_of_node(node.id)
                .filter(|task| task.is_running())
                .count(),
        )
    });
    let mut refusal = None;
    for node in nodes {
        let budget = match check(leader, node, disk_bytes, total).await {
            Ok(budget) => budget,
            Err(lack) => {
                refusal.get_or_insert(lack);
                continue;
            }
        };
        for (name, service) in &mut stack.services {
            if is_fit(state, node, original(&service.spec)) {
                let constraints = vec![Constraint {
                    key: ConstraintKey::NodeId,
                    equal: true,
                    value: node.id.to_string(),
                }];
                service.spec.template.placement = Placement {
                    constraints,
                    ..Placement::default()
                };
            }
            let resources = &mut service.spec.template.container.resources;
            let share =
                needs[name] + (budget - total) / 100 * (100 * needs[name] / total.max(1)).min(100);
            resources.memory_bytes_max = Some(
                resources
                    .memory_bytes_max
                    .map_or(share, |own| own.min(share)),
            );
        }
        return Ok(node.id);
    }
    Err(refusal.unwrap_or_else(|| Refusal::first(message!("no active node is a manager or suits all services with volumes"; "see {command}" => node_ls()))))
}
