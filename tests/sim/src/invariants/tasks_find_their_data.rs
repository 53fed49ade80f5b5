//! A task never starts without the data that its predecessor had: once a slot's task has run with a volume, the slot's next
//! tasks with that volume get the same node. That holds after a drain, a loss or the removal of the node, and at 0 replicas.
//!
//! The simulated users never forget a volume. They give one up by removing its slot or its mount. A move, a promotion or a restore
//! gives the slots the new node.
//! Volumes are stored, and so this holds, once all managers have reported a level that has them.

use super::Invariant;
use crate::observation::Observation;
use crate::stacks;
use api::model::{LEVEL_0_2_PRE, NodeId, Service, ServiceId, Task, TaskState};
use api::state::{Event, State as Cluster};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    /// Node on which each slot has last run with each volume.
    homes: BTreeMap<(ServiceId, u32, String), NodeId>,
    /// Node on which the database has last arrived. Tasks on its former node may report their start later.
    switched_to: Option<NodeId>,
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
    ) -> Result<(), String> {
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
                Event::Service(id, _, new) => self.homes.retain(|(service, slot, volume), _| {
                    service != id
                        || new
                            .as_ref()
                            .is_some_and(|new| is_wanted(new, *slot, volume))
                }),
                // The node may be removed between its first task's report and the pass that stores the volume.
                Event::Node(id, _, None) => self.homes.retain(|(_, _, name), home| {
                    let volume = state.volumes().get(name.as_str());
                    home != id || volume.is_some_and(|it| it.slots_on(*id).next().is_some())
                }),
                Event::Task(_, old, Some(new)) => self.task(state, old.as_deref(), new)?,
                Event::Volume(_, old, Some(new)) => {
                    let moved = crate::standby::switched(old.as_deref(), new).map(|it| it.to);
                    let restored = crate::standby::restored(old.as_deref(), new).map(|it| it.to);
                    if let Some(to) = moved.or(restored) {
                        self.switched_to = Some(to);
                        let homes = self.homes.iter_mut();
                        // A volume that no node has reported yet begins there.
                        let is_new = |name: &str| {
                            let mut copies = state
                                .volumes()
                                .get(name)
                                .into_iter()
                                .flat_map(|it| &it.copies);
                            crate::standby::is_database(name) && copies.all(|it| it.id.is_none())
                        };
                        for (_, home) in
                            homes.filter(|((_, _, name), _)| *name == new.name || is_new(name))
                        {
                            *home = to;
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
    fn task(&mut self, state: &Cluster, old: Option<&Task>, new: &Task) -> Result<(), String> {
        let (Some(node), Some(template), Some(service)) = (
            new.node,
            state.template(new),
            state.services().get(&new.service),
        ) else {
            return Ok(());
        };
        let is_placed = old.is_none_or(|old| old.node.is_none()) && !new.is_prefetch();
        for volume in stacks::volumes(template, new.slot) {
            if !is_wanted(service, new.slot, &volume) {
                continue;
            }
            let key = (new.service, new.slot, volume);
            match self.homes.get(&key) {
                Some(home) if is_placed && *home != node => {
                    return Err(format!(
                        "task {} gets node {node}, but its predecessor had volume {} on node {home}",
                        new.name(),
                        key.2
                    ));
                }
                // A node that was down may report a start long after the slot has begun elsewhere.
                Some(home) if *home != node && new.desired > TaskState::Running => {}
                // The scheduler may be removing the task of a service without replicas already.
                None if service.spec.mode.replicas() == Some(0) => {}
                _ if may_write(new) && state.level() >= LEVEL_0_2_PRE => {
                    let home = self
                        .switched_to
                        .filter(|_| crate::standby::is_database(&key.2));
                    self.homes.insert(key, home.unwrap_or(node));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns true if a task's container may be writing to its volumes.
fn may_write(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Starting | TaskState::Running)
        && task.desired < TaskState::Remove
        && !task.is_prefetch()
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
