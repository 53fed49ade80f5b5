//! An update stops no more ready tasks than its settings allow. If the new tasks start first, an old one is stopped only
//! once another task of its slot is ready, unless no node may have room for both.

use super::Invariant;
use crate::observation::Observation;
use api::model::{NodeState, Service, Task, TaskState, UpdateOrder, UpdatePolicy};
use api::state::{Op, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct State;

impl Invariant for State {
    fn name(&self) -> &'static str {
        "updates keep services up"
    }

    fn observe(&mut self, observation: &Observation<'_>, _: u64, _: bool) -> Result<(), String> {
        let Observation::Decided { state, decision } = observation else {
            return Ok(());
        };
        let mut stopped: BTreeMap<_, Vec<&Arc<Task>>> = BTreeMap::new();
        for op in decision.transactions.iter().flat_map(|t| &t.ops) {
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
                check(state, service, &tasks)?;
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
            node.status.state == NodeState::Ready
                && node.spec.availability == api::model::Availability::Active
        })
}

fn policy(service: &Service) -> &UpdatePolicy {
    let is_rollback = |update: &api::model::UpdateStatus| update.state.is_rollback();
    match service.update.as_ref().is_some_and(is_rollback) {
        true => &service.spec.rollback,
        false => &service.spec.update,
    }
}

fn check(state: &Cluster, service: &Service, stopped: &[&Arc<Task>]) -> Result<(), String> {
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
    let is_exclusive = service.spec.template.disconnect.exclusive;
    let template = &service.spec.template;
    // The successor waits for the end of another service's task that has its new volume.
    let takes_over = stopped.iter().any(|task| {
        let wanted = crate::stacks::volumes(template, task.slot);
        // A slot that began to update stop-first continues so, also after the other service's task has ended.
        let has = state
            .template(task)
            .map(|it| crate::stacks::volumes(it, task.slot));
        let mut own = state.tasks_of_service(service.id);
        if has.is_some_and(|has| has != wanted)
            && own.any(|it| it.slot == task.slot && it.is_prefetch())
        {
            return true;
        }
        let mut others = state
            .tasks()
            .values()
            .filter(|it| it.service != service.id && !it.status.state.is_ended());
        others.any(|other| {
            // The template of a removed service may be gone.
            let has = state
                .template(other)
                .map(|it| crate::stacks::volumes(it, other.slot));
            has.map_or(!wanted.is_empty(), |has| {
                has.iter().any(|name| wanted.contains(name))
            }) && state
                .services()
                .get(&other.service)
                .is_none_or(|it| !state.is_current(it, other) || other.desired > TaskState::Running)
        })
    });
    // Virtual addresses take the rest of a small network.
    let lacks_addresses = template.networks.iter().any(|own| {
        let tasks = state
            .tasks()
            .values()
            .filter(|it| !it.status.state.is_ended());
        let held = tasks
            .flat_map(|it| &it.addresses)
            .filter(|it| it.network == own.network);
        let network = state.networks().get(&own.network);
        network.is_some_and(|it| it.subnet.prefix_len() == 28) && held.count() >= 8
    });
    let needs_room = takes_over
        || lacks_addresses
        || !service.spec.ports.is_empty()
        || template.placement.max_replicas_per_node.is_some()
        || template.container.resources.memory_bytes_reserved.is_some();
    if policy.order == UpdateOrder::StartFirst && !is_exclusive && !needs_room {
        return match unserved.first() {
            None => Ok(()),
            Some(slot) => Err(format!(
                "{name}.{slot} is stopped before its successor is ready"
            )),
        };
    }
    let most = match policy.parallelism {
        0 => usize::MAX,
        most => usize::try_from(most).unwrap_or(usize::MAX),
    };
    match unserved.len() > most {
        true => Err(format!(
            "{} tasks of {name} are stopped at once, and {most} may be",
            unserved.len()
        )),
        false => Ok(()),
    }
}
