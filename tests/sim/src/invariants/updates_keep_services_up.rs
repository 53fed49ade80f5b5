//! An update stops no more ready tasks than its settings allow. If the new tasks start first, an old one is stopped only
//! once another task of its slot is ready. Where each replica has its own volume, those that are down count too.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use crate::stacks::volumes;
use api::model::{
    Availability, FailureAction, LEVEL, Node, NodeState, Service, Task, TaskId, TaskState,
    UpdateOrder, UpdatePolicy,
};
use api::state::{Holder, Op, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of addresses that tasks and services can get in the small network of a stack.
const SMALL_NETWORK: usize = 13;
/// Number of tasks from which that network may have been full a moment ago.
const CROWDED: usize = 8;

#[derive(Debug, Default)]
pub struct State {
    /// Prefetches that were created while an exception applied. Its reason may end during the download.
    begun_stop_first: BTreeSet<TaskId>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "updates keep services up"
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
        let mut stopped: BTreeMap<_, Vec<&Arc<Task>>> = BTreeMap::new();
        let ops = Vec::from_iter(decision.transactions.iter().flat_map(|t| &t.ops));
        for op in &ops {
            if let Op::CreateTask(task) = op
                && let Some(service) = state
                    .services()
                    .get(&task.service)
                    .filter(|_| task.is_prefetch())
                && exception(state, &ops, service, task).is_some()
            {
                self.begun_stop_first.insert(task.id);
            }
            if let Op::SetTaskDesired {
                id,
                desired: TaskState::Shutdown,
            } = op
                && let Some(task) = state.tasks().get(id).filter(|task| is_up(state, task))
            {
                stopped.entry(task.service).or_default().push(task);
            }
        }
        for (service, tasks) in stopped {
            if let Some(service) = state.services().get(&service) {
                check(
                    (state, &ops),
                    service,
                    &tasks,
                    &self.begun_stop_first,
                    excused,
                )?;
            }
        }
        Ok(())
    }
}

/// Returns true if a task serves, and nothing but an update is a reason to stop it.
fn is_up(state: &Cluster, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    task.is_ready()
        && node.is_some_and(|node| {
            node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
        })
}

fn policy(service: &Service) -> &UpdatePolicy {
    let is_rollback = |update: &api::model::UpdateStatus| update.state.is_rollback();
    match service.update.as_ref().is_some_and(is_rollback) {
        true => &service.spec.rollback,
        false => &service.spec.update,
    }
}

fn check(
    (state, ops): (&Cluster, &[&Op]),
    service: &Service,
    stopped: &[&Arc<Task>],
    begun_stop_first: &BTreeSet<TaskId>,
    excused: &mut Excused,
) -> Result<(), String> {
    if service.spec.job || service.spec.mode.replicas().is_none() {
        return Ok(());
    }
    let name = &service.spec.name;
    let policy = policy(service);
    let ids: BTreeSet<_> = stopped.iter().map(|task| task.id).collect();
    let is_served = |slot: u32| {
        let mut tasks = state.tasks_of_service(service.id);
        tasks.any(|task| task.slot == slot && !ids.contains(&task.id) && task.is_ready())
    };
    let unserved: BTreeSet<u32> = stopped
        .iter()
        .map(|task| task.slot)
        .filter(|slot| !is_served(*slot))
        .collect();
    if policy.order == UpdateOrder::StartFirst && !service.spec.template.disconnect.exclusive {
        for task in stopped.iter().filter(|it| unserved.contains(&it.slot)) {
            let mut own = state.tasks_of_service(service.id);
            let has_begun = own.any(|it| it.slot == task.slot && begun_stop_first.contains(&it.id));
            let begun = has_begun.then_some(Exception::UpdateBegunStopFirst);
            let Some(exception) = exception(state, ops, service, task).or(begun) else {
                return Err(format!(
                    "{} is stopped before its successor is ready",
                    task.name()
                ));
            };
            excused.note(exception);
        }
    }
    let most = match policy.parallelism {
        0 => usize::MAX,
        most => usize::try_from(most).unwrap_or(usize::MAX),
    };
    let is_down = |slot: &u32| {
        !state
            .tasks_of_service(service.id)
            .any(|it| it.slot == *slot && state.is_ready(it))
    };
    let tasks = state
        .tasks_of_service(service.id)
        .filter(|it| it.desired == TaskState::Running && !it.status.state.is_ended());
    let down = BTreeSet::from_iter(
        tasks
            .map(|it| it.slot)
            .filter(|it| Some(*it) <= service.spec.mode.replicas())
            .filter(is_down),
    );
    let has_own_volumes = volumes(&service.spec.template, 1) != volumes(&service.spec.template, 2);
    if has_own_volumes
        && policy.failure_action != FailureAction::Continue
        && !unserved.is_empty()
        && unserved.len() + down.len() > most
    {
        return Err(format!(
            "the slots {unserved:?} of {name} are stopped while {down:?} are down"
        ));
    }
    match unserved.len() > most {
        true => Err(format!(
            "{} tasks of {name} are stopped at once, and {most} may be",
            unserved.len()
        )),
        false => Ok(()),
    }
}

/// Returns the reason why a pass with these `ops` can't start the successor of a task first.
fn exception(state: &Cluster, ops: &[&Op], service: &Service, task: &Task) -> Option<Exception> {
    let template = &service.spec.template;
    let wanted = volumes(template, task.slot);
    if is_volume_busy(state, service, &wanted) {
        return Some(Exception::SuccessorAwaitsVolume);
    }

    let small = template.networks.iter().map(|it| it.network).find(|id| {
        let network = state.networks().get(id);
        network.is_some_and(|it| it.subnet.prefix_len() == 28)
    });
    let held = small
        .and_then(|id| state.addresses(id))
        .map_or(0, |it| it.len());
    let holders = small
        .and_then(|id| state.addresses(id))
        .into_iter()
        .flat_map(|it| it.values());
    let held_by_tasks = holders
        .filter(|holder| matches!(holder, Holder::Task(_)))
        .count();
    let is_crowded = held_by_tasks >= CROWDED;
    let given = ops.iter().flat_map(|op| match op {
        Op::CreateTask(task) => &task.addresses[..],
        Op::AssignTask { addresses, .. } => &addresses[..],
        _ => &[],
    });
    let given = given
        .filter(|address| Some(address.network) == small)
        .count();
    if held_by_tasks + given >= CROWDED && held + given >= SMALL_NETWORK {
        return Some(Exception::NoAddressForSuccessor);
    }

    let needs_room = !service.spec.ports.is_empty()
        || template.placement.max_replicas_per_node.is_some()
        || template.container.resources.memory_bytes_reserved.is_some();
    let mut nodes = state.nodes().values();
    // A volume holds the successor to its node.
    if needs_room && !(wanted.is_empty() && nodes.any(|node| has_room(state, ops, service, node))) {
        return Some(Exception::NoRoomForSuccessor);
    }

    let mut own = state.tasks_of_service(service.id);
    let has_begun = own.any(|it| it.slot == task.slot && it.is_prefetch());
    let gets_volume = (state.template(task)).is_some_and(|it| volumes(it, task.slot) != wanted);
    (has_begun && (gets_volume || needs_room || is_crowded))
        .then_some(Exception::UpdateBegunStopFirst)
}

/// Returns true if an outgoing task of another service has one of the `wanted` volumes.
fn is_volume_busy(state: &Cluster, service: &Service, wanted: &[String]) -> bool {
    let tasks = state.tasks().values();
    let mut others = tasks.filter(|it| it.service != service.id && !it.status.state.is_ended());
    others.any(|other| {
        // The template of a removed service may be gone.
        let has = state.template(other).map(|it| volumes(it, other.slot));
        let owner = state.services().get(&other.service);
        has.map_or(!wanted.is_empty(), |has| {
            has.iter().any(|name| wanted.contains(name))
        }) && owner
            .is_none_or(|it| !state.is_current(it, other) || other.desired > TaskState::Running)
    })
}

/// Returns true if a node surely takes another task of a service: it suits, and nothing on it has a port or reserved memory.
fn has_room(state: &Cluster, ops: &[&Op], service: &Service, node: &Node) -> bool {
    let takes_room = |task: &Task| {
        let reserved =
            (state.template(task)).map(|it| it.container.resources.memory_bytes_reserved);
        task.service == service.id
            || (!task.status.state.is_ended() && (!task.ports.is_empty() || reserved != Some(None)))
    };
    let gets_task = |op: &&Op| match op {
        Op::CreateTask(task) => task.node == Some(node.id),
        Op::AssignTask { node: id, .. } => *id == node.id,
        _ => false,
    };
    let has_ssd = (node.description.engine_labels.get("disk")).is_some_and(|it| it == "ssd");
    node.status.state == NodeState::Ready
        && node.spec.availability == Availability::Active
        && node.description.level == LEVEL
        && (has_ssd || service.spec.template.placement.constraints.is_empty())
        && !state.tasks_of_node(node.id).any(|task| takes_room(task))
        && !ops.iter().any(gets_task)
}
