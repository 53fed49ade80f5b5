//! A slot of an exclusive service never has two running containers, even if a node is marked as down: one ends before
//! the next starts.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use api::model::{NodeId, ServiceId, TaskId};
use api::state::Event;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
struct Running {
    node: NodeId,
    slot: (ServiceId, u32),
    exclusive: bool,
    restarted: bool,
}

#[derive(Debug, Default)]
pub struct State {
    running: BTreeMap<TaskId, Running>,
    /// Tasks that their nodes restarted without a manager.
    restarted: BTreeSet<TaskId>,
    /// Creation time of tasks.
    created: BTreeMap<TaskId, u64>,
    /// Time until which a service was not exclusive. `u64::MAX` while it is not.
    not_exclusive_until: BTreeMap<ServiceId, u64>,
}

impl State {
    /// Returns true if two tasks may run at the same time: the service was not exclusive when the later one was
    /// created, or after that.
    fn may_overlap(&self, slot: (ServiceId, u32), a: TaskId, b: TaskId) -> bool {
        let created = |task| self.created.get(&task).copied().unwrap_or(0);
        let later = created(a).max(created(b));
        self.not_exclusive_until
            .get(&slot.0)
            .is_some_and(|until| *until >= later)
    }
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "exclusive slots run once"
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
                exclusive,
            } => {
                let slot = (*service, *slot);
                let beside = self.running.iter().filter(|(other, running)| {
                    *other != task && running.slot == slot && (*exclusive || running.exclusive)
                });
                for (other, running) in beside {
                    let is_restarted = (!*exclusive && self.restarted.contains(task))
                        || (!running.exclusive && running.restarted);
                    let may_overlap = self.may_overlap(slot, *task, *other);
                    if !excused.by(Exception::CreatedBeforeExclusive, may_overlap)
                        && !excused.by(Exception::RestartedBeforeExclusive, is_restarted)
                    {
                        return Err(format!(
                            "slot {} of service {service} runs twice: as task {task} on node {node}, and as task {other} on node {}",
                            slot.1, running.node
                        ));
                    }
                }
                let running = Running {
                    node: *node,
                    slot,
                    exclusive: *exclusive,
                    restarted: self.restarted.contains(task),
                };
                self.running.insert(*task, running);
            }
            Observation::Restarted { task, .. } => {
                self.restarted.insert(*task);
            }
            Observation::ContainerEnded { task } => {
                self.running.remove(task);
            }
            Observation::Applied {
                outcome: Ok(events),
                ..
            } if first => {
                for event in events {
                    match event {
                        Event::Task(id, None, Some(_)) => {
                            self.created.insert(*id, now);
                        }
                        Event::Service(id, old, Some(new)) => {
                            let is = |s: &api::model::Service| s.spec.template.disconnect.exclusive;
                            let was = old.as_ref().is_none_or(|old| is(old));
                            if !is(new) {
                                self.not_exclusive_until.insert(*id, u64::MAX);
                            } else if !was {
                                self.not_exclusive_until.insert(*id, now);
                            }
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
