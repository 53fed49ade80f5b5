//! A slot of a service has one running task at a time.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use api::model::{NodeId, NodeState, Service, ServiceId, TaskId, UpdateOrder};
use api::state::{Event, Op};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
struct Running {
    node: NodeId,
    slot: (ServiceId, u32),
}

#[derive(Debug, Default)]
pub struct State {
    running: BTreeMap<TaskId, Running>,
    by_slot: BTreeMap<(ServiceId, u32), BTreeSet<TaskId>>,
    /// Running tasks that the managers have replaced or may replace, with the reason.
    replaceable: BTreeMap<TaskId, Exception>,
    /// Creation time of tasks.
    created: BTreeMap<TaskId, u64>,
    /// Tasks whose pass has read a service that starts first. A user may change that before the task is created.
    planned_first: BTreeSet<TaskId>,
    /// Time until which the updates of a service have started the new task first. `u64::MAX` while they do.
    starts_first_until: BTreeMap<ServiceId, u64>,
}

impl State {
    /// Returns the reason why two tasks of a slot may run at the same time.
    fn exception(&self, service: ServiceId, tasks: [TaskId; 2]) -> Option<Exception> {
        let created = |id: &TaskId| self.created.get(id).copied();
        let later = tasks.iter().map(created).max().flatten();
        let until = self.starts_first_until.get(&service).copied();
        let is_planned = |id: &TaskId| created(id) == later && self.planned_first.contains(id);
        let starts_first = (until.is_some() && until >= later) || tasks.iter().any(is_planned);
        let replaced = tasks.iter().find_map(|id| self.replaceable.get(id));
        (replaced.copied()).or(starts_first.then_some(Exception::UpdateStartsFirst))
    }
}

fn starts_first(service: &Service) -> bool {
    let policies = [&service.spec.update, &service.spec.rollback];
    policies
        .iter()
        .any(|it| it.order == UpdateOrder::StartFirst)
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "slots run once"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        now: u64,
        first: bool,
        excused: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::ContainerStarted {
                node,
                task,
                service,
                slot,
                ..
            } => {
                let slot = (*service, *slot);
                let beside = self.by_slot.get(&slot).into_iter().flatten();
                for other in beside.filter(|other| *other != task) {
                    let Some(exception) = self.exception(*service, [*task, *other]) else {
                        let other_node = self.running.get(other).map(|running| running.node);
                        return Err(format!(
                            "slot {} of service {} runs twice: as task {task} on node {node}, and as task {other} on node {other_node:?}, which is not down",
                            slot.1, slot.0
                        ));
                    };
                    excused.note(exception);
                }
                self.by_slot.entry(slot).or_default().insert(*task);
                self.running.insert(*task, Running { node: *node, slot });
            }
            Observation::Decided { state, decision } => {
                for op in decision.transactions.iter().flat_map(|it| &it.ops) {
                    if let Op::CreateTask(task) = op
                        && state
                            .services()
                            .get(&task.service)
                            .is_some_and(|it| starts_first(it))
                    {
                        self.planned_first.insert(task.id);
                    }
                }
            }
            Observation::Restarted {
                node,
                task,
                acknowledged,
                ..
            } => {
                if *acknowledged {
                    return Err(format!(
                        "node {node} restarts task {task}, but the managers know that it has ended"
                    ));
                }
                self.replaceable
                    .insert(*task, Exception::RestartedWithoutManager);
            }
            Observation::ContainerEnded { task } => {
                // The node may restart the task, which is then checked again.
                self.replaceable.remove(task);
                if let Some(running) = self.running.remove(task)
                    && let Some(beside) = self.by_slot.get_mut(&running.slot)
                {
                    beside.remove(task);
                }
            }
            Observation::Applied {
                outcome: Ok(events),
                state,
                ..
            } if first => {
                for event in events {
                    if let Event::Task(id, None, Some(_)) = event {
                        self.created.insert(*id, now);
                    }
                    if let Event::Service(id, _, Some(new)) = event {
                        if starts_first(new) {
                            self.starts_first_until.insert(*id, u64::MAX);
                        } else if let Some(until) = self.starts_first_until.get_mut(id) {
                            *until = now.min(*until);
                        }
                    }
                    let Event::Node(id, _, new) = event else {
                        continue;
                    };
                    let lost = new
                        .as_ref()
                        .is_none_or(|node| node.status.state == NodeState::Down);
                    if lost {
                        // The tasks of a removed node are orphaned in the state, but may still run.
                        let assigned = state.tasks_of_node(*id).map(|task| task.id);
                        let here = self.running.iter().filter(|(_, r)| r.node == *id);
                        let tasks = assigned.chain(here.map(|(task, _)| *task));
                        self.replaceable
                            .extend(tasks.map(|task| (task, Exception::ReplacedOnLostNode)));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
