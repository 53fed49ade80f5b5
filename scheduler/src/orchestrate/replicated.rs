//! Orchestrator of replicated services: keeps as many slots as the service has replicas.
//!
//! A slot is in use while it has a task that is not to be removed. So a slot that waits for a restart, or whose task
//! has completed, keeps its number.

use super::jobs::Turns;
use super::plan::Plan;
use super::{history, revision, slot};
use crate::view::{Condition, ServiceTasks, Slot, TaskView, is_live};
use api::model::{TaskState, Timestamp};
use api::state::State;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

/// Plans a replicated service.
pub(super) fn plan<'v, 'a>(
    state: &'a State,
    service: ServiceTasks<'v, 'a>,
    replicas: u32,
    task_history: u32,
    now: Timestamp,
) -> Plan<'v, 'a> {
    let mut plan = Plan::new(state, service);
    let excess = excess_slots(&service, replicas);
    let mut turns = Turns::new(&service, now);
    for slot in service.used_slots() {
        if excess.contains(&slot.number) {
            plan.update.leave_out(slot.number);
            for task in slot.tasks {
                let op = plan.end(task, TaskState::Remove);
                plan.ops.extend(op);
            }
        } else if turns.admits(&slot) {
            let has_successor = slot::plan_slot(&slot, now, &mut plan);
            history::trim(&slot, task_history, has_successor, now, &mut plan);
        }
    }
    plan.requests
        .sort_by_key(|request| (request.pending.is_some(), request.slot));
    let missing = missing_slots(&service, replicas).into_iter();
    for slot in missing.take_while(|_| turns.take()) {
        plan.requests.push(revision::first_request(slot, &plan));
    }
    plan
}

/// State of a slot. When the service is scaled down, the first of these go first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    /// The task has no node.
    Pending,
    /// The task has ended, is ending, or is on a node that it has to leave.
    Failing,
    Starting,
    Ready,
}

/// A slot that may go when the service is scaled down.
struct Candidate {
    health: Health,
    /// Creation time of the slot's task, then the slot's number.
    age: (Timestamp, u32),
    node: Option<u32>,
}

impl Candidate {
    fn new(slot: &Slot<'_, '_>) -> Self {
        // Of two, the one that serves: the other is to replace it.
        let live = slot.tasks.iter().filter(|t| is_live(t.task));
        let live = live.min_by_key(|t| !t.task.is_ready());
        let health = match live.map(|t| (t.condition, t.task.is_ready())) {
            Some((None, _)) => Health::Pending,
            None
            | Some((
                Some(Condition::Away | Condition::Lost | Condition::Drained | Condition::Evicted),
                _,
            )) => Health::Failing,
            Some((_, false)) => Health::Starting,
            Some((_, true)) => Health::Ready,
        };
        let newest = live.or(slot.tasks.first());
        let created = newest.map_or(Timestamp::default(), |t| t.task.meta.created_at);
        Self {
            health,
            age: (created, slot.number),
            node: live.and_then(|t| t.node),
        }
    }
}

/// Returns the slots to remove when the service has more than its replicas: those without a ready task first, then one
/// after the other from the node that has most of them. Newer ones go first.
fn excess_slots(service: &ServiceTasks<'_, '_>, replicas: u32) -> BTreeSet<u32> {
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    let excess = service.used_slots().count().saturating_sub(replicas);
    if excess == 0 {
        return BTreeSet::new();
    }
    // The first slots have the oldest data, whatever the state of their tasks.
    if crate::volumes::is_held(service.service) {
        return service
            .used_slots()
            .skip(replicas)
            .map(|slot| slot.number)
            .collect();
    }
    let mut not_ready = Vec::new();
    let mut ready: BTreeMap<Option<u32>, Vec<_>> = BTreeMap::new();
    for slot in service.used_slots() {
        let Candidate { health, age, node } = Candidate::new(&slot);
        match health {
            Health::Ready => ready.entry(node).or_default().push(age),
            health => not_ready.push((health, Reverse(age))),
        }
    }
    not_ready.sort_unstable();
    let first = not_ready.into_iter().take(excess);
    let mut chosen: BTreeSet<u32> = first.map(|(_, Reverse((_, number)))| number).collect();
    // The greatest is the node with most slots; of equal ones, that with the newest slot.
    let nodes = ready.into_values().map(|mut slots| {
        slots.sort_unstable();
        (slots.len(), slots.last().copied(), slots)
    });
    let mut nodes: BinaryHeap<_> = nodes.collect();
    while chosen.len() < excess {
        let Some((_, _, mut slots)) = nodes.pop() else {
            break;
        };
        chosen.extend(slots.pop().map(|(_, number)| number));
        if let Some(newest) = slots.last().copied() {
            nodes.push((slots.len(), Some(newest), slots));
        }
    }
    chosen
}

/// Returns the lowest free slot numbers with which the service has all replicas. A number whose removed task may
/// still run is taken into account, but gets its task in a later pass.
fn missing_slots(service: &ServiceTasks<'_, '_>, replicas: u32) -> Vec<u32> {
    let mut used = BTreeSet::new();
    let mut blocked = BTreeSet::new();
    for slot in service.slots() {
        if !slot.tasks.is_empty() {
            used.insert(slot.number);
        } else if slot.removed.iter().any(TaskView::blocks_slot) {
            blocked.insert(slot.number);
        }
    }
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    let free = (1..=u32::MAX).filter(|number| !used.contains(number));
    free.take(replicas.saturating_sub(used.len()))
        .filter(|number| !blocked.contains(number))
        .collect()
}
