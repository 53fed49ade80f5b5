//! A task never starts without the data that its predecessor had: once a slot's task was assigned with a volume, the slot's
//! next tasks with that volume get the same node. That holds after a drain, a loss or the removal of the node, at 0 replicas, and
//! although the node has never reported the task. Only a slot that has never had a container becomes free: when its task is
//! rejected, or its stack is removed.
//!
//! The simulated users never forget a volume. They give one up by removing its slot or its mount. A move, a promotion or a restore
//! gives the slots the new node.
//! Volumes are stored, and so this holds, once all managers have reported a level that has them.

use super::{Excused, Invariant};
use crate::observation::Observation;
use crate::stacks;
use api::model::{LEVEL_0_2_PRE, NodeId, Service, ServiceId, Task, TaskId, TaskState};
use api::state::{Event, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};

/// Node on which a slot has a volume.
#[derive(Debug)]
struct Home {
    node: NodeId,
    /// The slot's tasks with the volume, until a container starts.
    unstarted: Vec<TaskId>,
    /// All tasks of the slot that have had the volume here.
    tasks: BTreeSet<TaskId>,
    /// The service's stack has been removed since.
    was_removed: bool,
}

impl Home {
    /// Returns true if the stack was removed, and no container has had the volume.
    fn is_free(&self, started_tasks: &BTreeSet<TaskId>) -> bool {
        self.was_removed && self.tasks.is_disjoint(started_tasks)
    }
}

#[derive(Debug, Default)]
pub struct State {
    /// Homes by service, slot and volume.
    homes: BTreeMap<(ServiceId, u32, String), Home>,
    /// Tasks that have had a container.
    started_tasks: BTreeSet<TaskId>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "tasks find their data"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        if let Observation::ContainerStarted { task, .. } = observation {
            self.started_tasks.insert(*task);
            for home in self.homes.values_mut() {
                if home.unstarted.contains(task) {
                    home.unstarted.clear();
                }
            }
        }
        let Observation::Applied {
            outcome: Ok(events),
            state,
            ..
        } = observation
        else {
            return Ok(());
        };
        for event in events.iter().filter(|_| first) {
            match event {
                Event::Service(id, _, new) => self.service(state, *id, new.as_deref()),
                Event::Task(_, old, Some(new)) => self.task(state, old.as_deref(), new)?,
                Event::Volume(_, old, Some(new)) => {
                    let moved = crate::standby::switched(old.as_deref(), new).map(|it| it.to);
                    let restored = crate::standby::restored(old.as_deref(), new).map(|it| it.to);
                    if let Some(to) = moved.or(restored) {
                        let homes = self.homes.iter_mut();
                        for (_, home) in homes.filter(|((.., name), _)| *name == new.name) {
                            home.node = to;
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl State {
    fn service(&mut self, state: &Cluster, id: ServiceId, new: Option<&Service>) {
        self.homes.retain(|(service, slot, volume), home| {
            if *service != id {
                return true;
            }
            home.was_removed |= new.is_some_and(|new| state.removed_stack(new).is_some());
            new.is_some_and(|new| is_wanted(new, *slot, volume))
        });
    }

    fn task(&mut self, state: &Cluster, old: Option<&Task>, new: &Task) -> Result<(), String> {
        let (Some(node), Some(template), Some(service)) = (
            new.node,
            state.template(new),
            state.services().get(&new.service),
        ) else {
            return Ok(());
        };
        let is_removed =
            new.desired == TaskState::Remove && new.status.state == TaskState::Shutdown;
        if is_removed || new.status.state == TaskState::Rejected {
            self.homes
                .retain(|_, home| !home.unstarted.contains(&new.id));
        }
        if new.is_prefetch() || state.level() < LEVEL_0_2_PRE {
            return Ok(());
        }
        let has_started = matches!(new.status.state, TaskState::Starting | TaskState::Running)
            && new.desired < TaskState::Remove;
        let is_placed = old.is_none_or(|old| old.node.is_none());
        for volume in stacks::volumes(template, new.slot) {
            if !is_wanted(service, new.slot, &volume) {
                continue;
            }
            let key = (new.service, new.slot, volume);
            let is_home = match self.homes.get_mut(&key) {
                Some(home) if home.node == node => {
                    home.tasks.insert(new.id);
                    if has_started {
                        home.unstarted.clear();
                    } else if is_placed && !home.unstarted.is_empty() {
                        home.unstarted.push(new.id);
                    }
                    false
                }
                Some(home) if is_placed && home.is_free(&self.started_tasks) => true,
                Some(home) if is_placed => {
                    return Err(format!(
                        "task {} gets node {node}, but its predecessor had volume {} on node {}",
                        new.name(),
                        key.2,
                        home.node
                    ));
                }
                // A replaced task may report its start after the volume has continued elsewhere.
                Some(_) => has_started && new.desired == TaskState::Running,
                None => is_placed || has_started,
            };
            if is_home {
                let home = Home {
                    node,
                    unstarted: Vec::from_iter((!has_started).then_some(new.id)),
                    tasks: [new.id].into(),
                    was_removed: false,
                };
                self.homes.insert(key, home);
            }
        }
        Ok(())
    }
}

/// Returns true if a replicated service has the slot, now or after it is scaled up from 0, and mounts the volume there.
fn is_wanted(service: &Service, slot: u32, volume: &str) -> bool {
    service
        .spec
        .mode
        .replicas()
        .is_some_and(|replicas| slot <= replicas.max(1))
        && stacks::volumes(&service.spec.template, slot)
            .iter()
            .any(|own| own == volume)
}
