//! After all faults are repaired, the cluster converges: one leader, the same state on all managers, all nodes ready,
//! all services with the desired number of tasks on suitable nodes, every agent running exactly its assignments, and no
//! records left of removed objects.

use super::nodes_receive_only_their_own::agrees;
use super::{Exception, Excused};
use crate::world::World;
use agent::decisions::Desired;
use api::model::{
    Availability, MoveStep, NodeState, RestartCondition, RestoreStep, Service, ServiceMode, Task,
    TaskId, TaskState, Timestamp, VolumeMove,
};
use api::state::State;
use planner::dispatch::core::Core;
use planner::findings::backups::restore_wait;
use planner::garbage_collection::all as sweep;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the first condition that doesn't hold yet.
#[must_use]
pub fn open(world: &World, excused: &mut Excused) -> Option<String> {
    let managers = || {
        world
            .hosts
            .iter()
            .take(world.script.managers)
            .filter_map(|host| host.manager.as_ref())
    };
    let mut leaders = managers().filter(|manager| manager.lead.is_some());
    let (Some(leader), None) = (leaders.next(), leaders.next()) else {
        return Some("the number of leaders is not one".into());
    };
    let state = &leader.state;
    for (number, manager) in managers().enumerate() {
        if manager.applied != leader.raft.log().last().1 {
            return Some(format!("manager {number} is behind"));
        }
        if let Some(what) = difference(&manager.state, state) {
            return Some(format!(
                "the {what} of manager {number} differ from the leader's"
            ));
        }
    }
    nodes(world, state)
        .or_else(|| {
            let mut services = state.services().values();
            services.find_map(|s| service(world, state, s, excused))
        })
        .or_else(|| restores(world, state, excused))
        .or_else(|| leftovers(state, excused))
        .or_else(|| (0..world.hosts.len()).find_map(|host| agent(world, state, host, excused)))
}

fn difference(a: &State, b: &State) -> Option<&'static str> {
    let (a, b) = (a.tables(), b.tables());
    [
        (a.nodes != b.nodes, "nodes"),
        (a.networks != b.networks, "networks"),
        (a.services != b.services, "services"),
        (a.stacks != b.stacks, "stacks"),
        (a.tasks != b.tasks, "tasks"),
        (a.templates != b.templates, "templates"),
        (a.cluster != b.cluster, "settings"),
    ]
    .into_iter()
    .find_map(|(differs, what)| differs.then_some(what))
}

fn nodes(world: &World, state: &State) -> Option<String> {
    for (number, host) in world.hosts.iter().enumerate() {
        let node = state.nodes().get(&host.node);
        if !host.member || host.lost {
            continue;
        }
        let Some(node) = node else {
            return Some(format!("host {number} has no node"));
        };
        if node.status.state != NodeState::Ready {
            return Some(format!("node {number} is {:?}", node.status.state));
        }
    }
    None
}

/// Returns true if a slot may stay without a running task: its last task has ended, and the restart policy allows no
/// other.
fn is_finished(state: &State, service: &Service, tasks: &[&Task]) -> bool {
    let proven = state.fallback(service).filter(|_| service.is_halted());
    let ends = |service: &Service| {
        let restart = &service.spec.template.restart;
        restart.condition != RestartCondition::Any
            || restart.max_attempts.is_some()
            || service.spec.job
    };
    let newest = |ended: bool| {
        let tasks = tasks
            .iter()
            .filter(move |task| task.status.state.is_ended() == ended);
        tasks.map(|task| task.meta.created_at).max()
    };
    let is_replaced =
        |task: &&Task| task.desired == TaskState::Shutdown && is_node_down(state, task);
    let has_ended = |task: &&Task| task.status.state.is_ended() || is_replaced(task);
    tasks.iter().all(has_ended)
        && newest(true) >= newest(false)
        && match proven {
            Some(proven) if tasks.iter().all(|task| service.may_return(task.slot)) => ends(proven),
            _ => ends(service),
        }
}

/// Returns true if a task's node is down. The state of the task is then unknown.
fn is_node_down(state: &State, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    node.is_some_and(|node| node.status.state == NodeState::Down)
}

/// Returns true if a slot's task stays on a node that is down, because no other node fits.
fn stays_on_lost_node(state: &State, service: &Service, tasks: &[&Task]) -> bool {
    let is_left = |task: &&&Task| {
        !task.status.state.is_ended()
            && task.desired == TaskState::Running
            && state.is_current(service, task)
    };
    tasks.iter().find(is_left).is_some_and(|task| {
        let elsewhere = Task {
            node: None,
            ..(**task).clone()
        };
        scheduler::explain(state, &elsewhere).is_some()
    })
}

/// Returns the slots of an exclusive service that wait for a task without a lease on a lost host. Only the removal of
/// the node ends that wait.
fn waiting(world: &World, state: &State, service: &Service) -> BTreeSet<u32> {
    let is_host_lost = |task: &Task| {
        let mut hosts = world.hosts.iter();
        hosts.any(|host| host.lost && Some(host.node) == task.node)
    };
    let waits = |task: &Task| {
        state.may_still_run(task)
            && state.exclusive_until_ms(task) == Some(u64::MAX)
            && is_host_lost(task)
    };
    let tasks = state.tasks_of_service(service.id);
    tasks.filter(|t| waits(t)).map(|t| t.slot).collect()
}

/// Returns true if a slot of a global service belongs to a node that is neither down nor drained, or to none yet.
fn is_on_active_node(state: &State, tasks: &[&Task]) -> bool {
    let with_node = tasks.iter().filter(|task| task.node.is_some());
    match with_node
        .max_by_key(|task| task.meta.created_at)
        .and_then(|task| task.node)
    {
        Some(id) => state.nodes().get(&id).is_some_and(|node| {
            node.status.state != NodeState::Down && node.spec.availability != Availability::Drain
        }),
        // A task with a lower desired state only tells why the service runs nowhere.
        None => tasks.iter().any(|task| task.desired == TaskState::Running),
    }
}

/// Returns true if one of the two tasks of a slot is ready, and no node suits the other.
fn is_stuck(state: &State, tasks: [&Task; 2]) -> bool {
    tasks.iter().any(|task| task.is_ready())
        && tasks
            .iter()
            .any(|task| scheduler::explain(state, task).is_some())
}

/// Returns true if a member is ready, its node has the next image, and another member is down.
fn awaits_member(state: &State, service: &Service, tasks: [&Task; 2]) -> bool {
    let ready = state
        .tasks_of_service(service.id)
        .filter(|task| state.is_ready(task));
    scheduler::has_members(service)
        && tasks.iter().any(|task| task.is_ready())
        && tasks
            .iter()
            .any(|task| task.is_prefetch() && task.status.state == TaskState::Ready)
        && ready.count() < state.desired_tasks(service) as usize
}

fn service(
    world: &World,
    state: &State,
    service: &Service,
    excused: &mut Excused,
) -> Option<String> {
    let replicas = state.desired_tasks(service);
    let name = &service.spec.name;
    // A job that a rollback doesn't run keeps the history of its slots.
    if service.is_skipped() {
        let waits = state
            .tasks_of_service(service.id)
            .any(|task| task.node.is_none());
        return waits.then(|| format!("the skipped job {name} has a task without a node"));
    }
    let mut slots: BTreeMap<u32, Vec<&Task>> = BTreeMap::new();
    let is_unreachable =
        |task: &Task| task.desired == TaskState::Remove && is_node_down(state, task);
    for task in state
        .tasks_of_service(service.id)
        .filter(|task| !excused.by(Exception::RemovedTaskOnLostNode, is_unreachable(task)))
    {
        slots.entry(task.slot).or_default().push(task);
    }
    if service.spec.mode == ServiceMode::Global {
        slots.retain(|_, tasks| is_on_active_node(state, tasks));
    }
    let waiting = waiting(world, state, service);
    slots.retain(|slot, _| !waiting.contains(slot));
    for _ in &waiting {
        excused.note(Exception::ExclusiveSlotAwaitsRemoval);
    }
    let count = u32::try_from(slots.len()).unwrap_or(u32::MAX);
    // A waiting slot is one of the service's current slots, or one from before it was scaled down.
    let most = u32::try_from(slots.len() + waiting.len()).unwrap_or(u32::MAX);
    if !(count..=most).contains(&replicas) {
        return Some(format!(
            "service {name} has {count} slots for {replicas} replicas"
        ));
    }
    for (slot, tasks) in slots {
        let live: Vec<&&Task> = tasks
            .iter()
            .filter(|task| !task.status.state.is_ended() && !is_node_down(state, task))
            .collect();
        match live.as_slice() {
            [] if is_finished(state, service, &tasks)
                || excused.by(
                    Exception::TaskStaysOnLostNode,
                    stays_on_lost_node(state, service, &tasks),
                ) => {}
            [] => return Some(format!("slot {name}.{slot} has no task")),
            [task] if task.node.is_none() => {
                if !excused.by(
                    Exception::NoSuitableNode,
                    scheduler::explain(state, task).is_some(),
                ) {
                    return Some(format!(
                        "task {name}.{slot} has no node, but a suitable one exists"
                    ));
                }
            }
            [task] => {
                let runs =
                    task.status.state == TaskState::Running && task.desired == TaskState::Running;
                let is_open = (service.update.as_ref()).is_some_and(|it| !it.state.has_ended());
                let is_settled = runs
                    && (state.is_current(service, task)
                        || excused.by(Exception::UpdateHasNotEnded, is_open));
                if !is_settled {
                    return Some(format!(
                        "task {name}.{slot} is {:?}, its desired state is {:?}",
                        task.status.state, task.desired
                    ));
                }
            }
            [a, b] if excused.by(Exception::SuccessorHasNoNode, is_stuck(state, [a, b])) => {}
            [a, b]
                if excused.by(
                    Exception::UpdateAwaitsMember,
                    awaits_member(state, service, [a, b]),
                ) => {}
            more => return Some(format!("slot {name}.{slot} has {} tasks", more.len())),
        }
    }
    None
}

/// A restore ends, or a finding says why it waits.
fn restores(world: &World, state: &State, excused: &mut Excused) -> Option<String> {
    state.volumes().values().find_map(|volume| {
        let restore = volume.restoring()?;
        let is_lost = (world.hosts.iter()).any(|host| host.lost && host.node == restore.to);
        let may_wait = is_lost && restore.step == RestoreStep::Filling;
        (restore_wait(state, volume).is_none()
            && !excused.by(Exception::DownloadOnLostHost, may_wait))
        .then(|| {
            format!(
                "the restore of volume {} waits without a finding",
                volume.name
            )
        })
    })
}

fn leftovers(state: &State, excused: &mut Excused) -> Option<String> {
    let orphan = state.tasks().values().find(|task| {
        !state.services().contains_key(&task.service)
            && !excused.by(Exception::RemovedTaskOnLostNode, is_node_down(state, task))
    });
    if let Some(task) = orphan {
        return Some(format!(
            "the service of task {} does not exist",
            task.name()
        ));
    }
    let may_run = |stack: &str| {
        let services = state.services_of_stack(stack);
        let mut tasks = services.flat_map(|service| state.tasks_of_service(service.id));
        tasks.any(|task| state.may_still_run(task))
    };
    let mut services = state.services().values();
    let ending = services.find(|s| {
        state
            .removed_stack(s)
            .is_some_and(|stack| !excused.by(Exception::RemovedStackOnLostNode, may_run(stack)))
    });
    if let Some(service) = ending {
        let name = &service.spec.name;
        return Some(format!("service {name} of a removed stack still exists"));
    }
    let may_wait = |it: &VolumeMove| {
        it.step == MoveStep::Copying
            && [it.from, it.to].iter().any(|id| {
                state
                    .nodes()
                    .get(id)
                    .is_some_and(|node| node.status.state == NodeState::Down)
            })
    };
    let mut volumes = state.volumes().values();
    let mut is_late = |it: &VolumeMove| !excused.by(Exception::CopyWithLostNode, may_wait(it));
    if let Some(volume) = volumes.find(|own| own.moving().is_some_and(&mut is_late)) {
        return Some(format!("the move of volume {} has not ended", volume.name));
    }
    // No object in the simulator expires with time.
    if !sweep(state, Timestamp(0)).is_empty() {
        return Some("an unused network was not removed".into());
    }
    for network in state.networks().keys() {
        let held = state.addresses(*network).map_or(0, |held| held.len());
        let tasks = state.tasks().values().filter(|task| {
            !task.status.state.is_ended() && task.addresses.iter().any(|a| a.network == *network)
        });
        let vips = state
            .services()
            .values()
            .filter(|service| service.vips.contains_key(network));
        let due = tasks.count() + vips.count();
        if held != due {
            return Some(format!(
                "network {network} has {held} addresses held, but {due} holders"
            ));
        }
    }
    None
}

fn agent(world: &World, state: &State, number: usize, excused: &mut Excused) -> Option<String> {
    let host = &world.hosts[number];
    if !host.member || host.lost {
        return None;
    }
    let Some(agent) = &host.agent else {
        return Some(format!("the daemon of host {number} does not run"));
    };
    let mut full = Desired::default();
    full.apply(Core::default().open(state, host.node));
    if !agrees(&agent.desired, &full, excused) {
        return Some(format!(
            "the assignments of node {number} differ from the state"
        ));
    }
    let assigned: BTreeSet<TaskId> = state
        .tasks_of_node(host.node)
        .filter(|task| task.status.state == TaskState::Running)
        .map(|task| task.id)
        .collect();
    let running: BTreeSet<TaskId> = host.machine.containers.keys().copied().collect();
    (assigned != running).then(|| {
        format!(
            "node {number} runs {} containers, and should run {}",
            running.len(),
            assigned.len()
        )
    })
}
