//! Handovers of volumes: a slot that takes a volume over starts only after the task that gives it up has ended.
//!
//! Otherwise, a renamed database would write into the files of its predecessor. An update that drops a mount may be stuck for
//! days, so a slot that shares the volume already doesn't wait for it: it must stay able to restart.

use crate::view::{ClusterView, newest_first};
use crate::volumes::{Data, Demand, SlotRef, is_giving_up};
use api::model::{NodeId, Service, Task, TaskState, data_title};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The tasks that still write to a volume although their service no longer mounts it.
pub(super) struct Handovers<'a> {
    state: &'a State,
    /// These tasks, by the name of the volume.
    leaving: BTreeMap<String, Vec<&'a Task>>,
}

impl<'a> Handovers<'a> {
    /// Returns the handovers of a cluster without volumes.
    pub fn none(state: &'a State) -> Self {
        Self {
            state,
            leaving: BTreeMap::new(),
        }
    }

    pub fn new(view: &ClusterView<'a>, demand: &Demand<'a>) -> Self {
        let state = view.state;
        let mut handovers = Self::none(state);
        let outdated = view.services().flat_map(|service| {
            let is_removed = state.removed_stack(service.service).is_some();
            service
                .tasks
                .iter()
                .filter(move |on| is_removed || !on.is_current)
                .map(|on| on.task)
        });
        for task in outdated.chain(view.ownerless.iter().copied()) {
            let slot = SlotRef::of_task(state, task).filter(|_| !task.status.state.is_ended());
            for data in slot.into_iter().flat_map(SlotRef::data) {
                let is_kept = demand.services(&data.name).iter().any(|service| {
                    service.id == task.service && !is_giving_up(state, service, &data.name)
                });
                if !data.mount.read_only && !is_kept {
                    handovers.leaving.entry(data.name).or_default().push(task);
                }
            }
        }
        handovers
    }

    /// Returns the nodes on which a slot has to wait for another task's end, each with the reason.
    ///
    /// With `outgoing`, the answer is for the time after that task's end.
    pub fn busy_nodes(
        &self,
        service: &'a Service,
        slot: u32,
        outgoing: Option<&Task>,
    ) -> Vec<(NodeId, String)> {
        let mut busy = Vec::new();
        for (name, task) in self.awaited(service, slot) {
            // Services that swap their volumes would wait for each other.
            if outgoing.is_some_and(|outgoing| self.ends_only_after(task, outgoing)) {
                continue;
            }
            let mut reason = format!("still running {} with {}", task.name(), data_title(&name));
            if let Some(owner) = self.updating_service(task) {
                let owner = &owner.spec.name;
                reason += &format!(", until the update of {owner} is finished or rolled back");
            }
            busy.extend(task.node.map(|node| (node, reason)));
        }
        busy
    }

    /// Returns the tasks that a slot's next task waits for, each with the name of the volume.
    fn awaited(&self, service: &'a Service, slot: u32) -> Vec<(String, &'a Task)> {
        let mut awaited = Vec::new();
        if self.leaving.is_empty() {
            return awaited;
        }
        for data in SlotRef::new(service, slot).data() {
            for task in self.leaving.get(&data.name).into_iter().flatten() {
                if !self.may_run_beside(task, service, slot, &data) {
                    awaited.push((data.name.clone(), *task));
                }
            }
        }
        awaited
    }

    /// Returns true if a slot shares data with a task that runs on until its update is finished.
    fn may_run_beside(&self, task: &Task, service: &Service, slot: u32, data: &Data<'_>) -> bool {
        let Some(owner) = self.updating_service(task) else {
            return false;
        };
        if let Some(proven) = &owner.proven
            && proven.is_shared_with(&service.spec.name, data.mount)
        {
            return true;
        }
        self.has_used(service, slot, data)
    }

    /// Returns the service of a task that runs until that service's update replaces it. Any other task is about to end.
    fn updating_service(&self, task: &Task) -> Option<&'a Service> {
        let service = self.state.services().get(&task.service)?;
        let runs_on =
            task.desired <= TaskState::Running && self.state.removed_stack(service).is_none();
        runs_on.then_some(service)
    }

    /// Returns true if the last task that a node has accepted for a slot mounts a volume, with at least the same access.
    fn has_used(&self, service: &Service, slot: u32, data: &Data<'_>) -> bool {
        self.state
            .tasks_of_service(service.id)
            .filter(|task| task.slot == slot && task.node.is_some() && !task.is_prefetch())
            .filter(|task| task.status.state != TaskState::Rejected)
            .min_by_key(|task| newest_first(task))
            .and_then(|task| SlotRef::of_task(self.state, task))
            .into_iter()
            .flat_map(SlotRef::data)
            .any(|used| used.name == data.name && (data.mount.read_only || !used.mount.read_only))
    }

    /// Returns true if the successor of `task` waits for the end of `other`, directly or through further tasks.
    fn ends_only_after(&self, task: &'a Task, other: &Task) -> bool {
        let mut open = vec![task];
        let mut seen = BTreeSet::new();
        while let Some(task) = open.pop() {
            if task.id == other.id {
                return true;
            }
            if let Some(service) = self.updating_service(task)
                && seen.insert(task.id)
            {
                let awaited = self.awaited(service, task.slot);
                open.extend(awaited.into_iter().map(|(_, task)| task));
            }
        }
        false
    }
}
