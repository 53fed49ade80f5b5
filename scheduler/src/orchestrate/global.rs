//! Orchestrator of global services: one task on each node that meets the constraints.
//!
//! Each node has a slot of its own, and keeps its number while the service has a task there or remembers one. A slot
//! whose tasks never had a node belongs to the next node without a slot.
//!
//! ```text
//! node is active ──────────────────────> as in a replicated service, on this node only
//! node is drained ─────────────────────> the task ends; the slot keeps its number
//! node is down or not ready yet ───────> nothing changes until it returns
//! node fails a constraint or is removed > the slot is removed, but in an update only once a suitable node has a ready task
//! ```

use super::plan::{Plan, TaskRequest};
use super::{history, revision, slot};
use crate::place::ConstraintFilter;
use crate::view::{ClusterView, ServiceTasks, Slot, TaskView, is_live};
use api::model::{Availability, NodeState, TaskState, Timestamp};
use api::state::Op;
use std::collections::BTreeSet;

/// Plans a global service.
pub(super) fn plan<'v, 'a>(
    view: &'v ClusterView<'a>,
    service: ServiceTasks<'v, 'a>,
    task_history: u32,
    now: Timestamp,
) -> Plan<'v, 'a> {
    let filters = ConstraintFilter::of(service.service);
    let node = |index: u32| view.nodes.get(index as usize).map(|view| view.node);
    let fits = |index: u32| node(index).is_some_and(|node| filters.iter().all(|f| f.matches(node)));
    let template = &service.service.spec.template;
    let fits = |index: u32| {
        fits(index)
            && node(index).is_some_and(|n| template.missing_device(&n.description).is_none())
    };
    // A running task already has its image and its devices.
    let stays = |slot: &Slot<'v, 'a>, index: u32| {
        let mut constraints = filters.iter().filter(|f| !f.is_of_image());
        slot.tasks
            .iter()
            .any(|t| t.is_current && t.task.is_running())
            && node(index).is_some_and(|node| constraints.all(|f| f.matches(node)))
    };
    let is_served = service
        .tasks
        .iter()
        .any(|t| view.state.is_ready(t.task) && t.node.is_some_and(fits));
    let mut run = Run {
        plan: Plan::new(view.state, service),
        task_history,
        now,
        numbers: BTreeSet::new(),
        next_number: 1,
    };
    // Nodes with a slot, and nodes on which a removed task may still run.
    let (mut taken, mut stopping) = (BTreeSet::new(), BTreeSet::new());
    let mut waiting = Vec::new();
    // If a node has several slots, because the service was a replicated one, it keeps one with a task that runs.
    let mut slots: Vec<Slot<'v, 'a>> = service.slots().collect();
    slots.sort_by_key(|slot| {
        !slot
            .tasks
            .iter()
            .any(|t| t.node.is_some() && is_live(t.task))
    });
    for slot in slots {
        let blocking = slot.removed.iter().filter(|t| t.blocks_slot());
        let blocking: Vec<u32> = blocking.filter_map(|t| t.node).collect();
        if !blocking.is_empty() || !slot.tasks.is_empty() {
            run.numbers.insert(slot.number);
        }
        stopping.extend(blocking);
        // A prefetch from the service's time as a replicated one may be on another node than the slot's task.
        let placed = slot.tasks.iter().filter(|t| t.task.node.is_some());
        let Some(last) = placed.min_by_key(|t| t.task.is_prefetch()) else {
            if !slot.tasks.is_empty() {
                waiting.push(slot);
            }
            continue;
        };
        let Some((index, node)) = last.node.and_then(|n| Some((n, node(n)?))) else {
            run.remove(&slot);
            continue;
        };
        let is_irreplaceable = !is_served
            && slot
                .tasks
                .iter()
                .any(|t| !t.is_current && (t.task.is_ready() || run.plan.fallback.is_some()));
        if !(fits(index) || stays(&slot, index) || is_irreplaceable) || !taken.insert(index) {
            let blocking = slot.tasks.iter().filter(|t| t.blocks_slot());
            stopping.extend(blocking.filter_map(|t| t.node));
            run.remove(&slot);
        } else if node.spec.availability == Availability::Drain {
            run.stop(&slot);
        } else if node.status.state == NodeState::Ready {
            run.keep(&slot, index);
        }
    }
    let accepts =
        |index: &u32| node(*index).is_some_and(|n| crate::place::accepts_tasks(n).is_ok());
    let indexes = (0u32..).take(view.nodes.len());
    let new =
        indexes.filter(|n| accepts(n) && !taken.contains(n) && !stopping.contains(n) && fits(*n));
    let new: Vec<u32> = new.collect();
    let is_idle = taken.is_empty() && stopping.is_empty() && new.is_empty();
    let left = waiting.split_off(new.len().min(waiting.len()));
    let mut slots: Vec<(u32, Option<Slot<'v, 'a>>)> = Vec::with_capacity(new.len());
    slots.extend(waiting.into_iter().map(|slot| (slot.number, Some(slot))));
    slots.resize_with(new.len(), || (run.free_number(), None));
    // In order, so that a slot that has to wait belongs to the same node in the next pass.
    slots.sort_by_key(|(number, _)| *number);
    for (node, (number, slot)) in new.into_iter().zip(slots) {
        match slot {
            Some(slot) => run.keep(&slot, node),
            None => run.add(number, node),
        }
    }
    if is_idle {
        run.explain(left.first());
    }
    for slot in left.iter().skip(usize::from(is_idle)) {
        run.remove(slot);
    }
    run.plan
        .requests
        .sort_by_key(|request| (request.pending.is_some(), request.slot));
    run.plan
}

/// A plan in progress.
struct Run<'v, 'a> {
    plan: Plan<'v, 'a>,
    task_history: u32,
    now: Timestamp,
    /// Slot numbers in use.
    numbers: BTreeSet<u32>,
    /// No lower number is free.
    next_number: u32,
}

impl<'a> Run<'_, 'a> {
    /// Plans the slot of a node that accepts tasks.
    fn keep(&mut self, slot: &Slot<'_, 'a>, node: u32) {
        let plan = &mut self.plan;
        let before = plan.requests.len();
        let has_successor = slot::plan_slot(slot, self.now, plan);
        for request in plan.requests.iter_mut().skip(before) {
            request.node = Some(node);
            // A task that only explained why there is none.
            if let Some(task) = request.pending.filter(|t| t.desired < TaskState::Running) {
                request.ops.push(Op::SetTaskDesired {
                    id: task.id,
                    desired: TaskState::Running,
                });
            }
        }
        history::trim(slot, self.task_history, has_successor, self.now, plan);
    }

    /// Ends the tasks of a drained node.
    fn stop(&mut self, slot: &Slot<'_, 'a>) {
        self.plan.update.leave_out(slot.number);
        for task in slot
            .tasks
            .iter()
            .filter(|t| !t.task.status.state.is_ended())
        {
            let op = self.plan.end(task, TaskState::Shutdown);
            self.plan.ops.extend(op);
        }
        history::trim(slot, self.task_history, false, self.now, &mut self.plan);
    }

    fn remove(&mut self, slot: &Slot<'_, 'a>) {
        self.plan.update.leave_out(slot.number);
        for task in slot.tasks {
            let op = self.plan.end(task, TaskState::Remove);
            self.plan.ops.extend(op);
        }
    }

    /// Requests the first task of a node.
    fn add(&mut self, slot: u32, node: u32) {
        self.plan.requests.push(TaskRequest {
            node: Some(node),
            ..revision::first_request(slot, &self.plan)
        });
    }

    /// Takes the lowest free slot number.
    fn free_number(&mut self) -> u32 {
        while self.numbers.contains(&self.next_number) {
            self.next_number += 1;
        }
        self.next_number += 1;
        self.next_number - 1
    }

    /// Requests a task that only tells the user why the service runs nowhere. `waiting` may be that task of an earlier
    /// pass.
    fn explain(&mut self, waiting: Option<&Slot<'_, 'a>>) {
        let is_same = |t: &&TaskView<'a>| {
            is_live(t.task) && t.task.desired < TaskState::Running && t.is_current
        };
        let tasks = waiting.map_or(&[][..], |slot| slot.tasks);
        let pending = tasks.iter().find(is_same).map(|t| t.task);
        let others = tasks
            .iter()
            .filter(|t| Some(t.task.id) != pending.map(|p| p.id));
        let ops = others.map(|t| Op::RemoveTask(t.task.id)).collect();
        let slot = waiting.map_or_else(|| self.free_number(), |slot| slot.number);
        self.plan.requests.push(TaskRequest {
            slot,
            pending,
            is_idle: true,
            ops,
            ..TaskRequest::default()
        });
    }
}
