//! Services whose replicas each have their own data, such as the members of a replicated database.
//!
//! Such a service may need most of its replicas to work at all. So the replicas that are down count against its
//! `parallelism`, in updates and in drains.

use crate::view::{Condition, ServiceTasks, Slot, TaskView, is_live};
use crate::volumes::SlotRef;
use api::message;
use api::model::{Command, FailureAction, Message, Reason, Service, TaskId, UpdatePolicy};
use api::state::State;
use api::text::{few, plural};

/// Returns true if a service has several replicas, and each writes to a volume or folder of its own.
#[must_use]
pub fn has_members(service: &Service) -> bool {
    let (spec, placement) = (&service.spec, &service.spec.template.placement);
    let is_alone = placement.max_replicas_per_node == Some(1);
    spec.mode.replicas() > Some(1)
        && !spec.job
        && !placement.ignore_volumes
        && SlotRef::new(service, 1)
            .data()
            .any(|it| !it.mount.read_only && (it.is_template || is_alone))
}

/// The replicas of a service that don't work now.
pub(crate) struct Down<'v, 'a> {
    service: &'a Service,
    slots: Vec<Slot<'v, 'a>>,
    parallelism: usize,
}

impl<'v, 'a> Down<'v, 'a> {
    /// Returns `None` unless the service has members, and `policy` limits how many may be down.
    pub fn of(state: &State, tasks: ServiceTasks<'v, 'a>, policy: &UpdatePolicy) -> Option<Self> {
        let service: &'a Service = tasks.service;
        if !has_members(service)
            || policy.parallelism == 0
            || policy.failure_action == FailureAction::Continue
            || api::is_sabotaged!(UpdateIgnoresQuorum)
        {
            return None;
        }
        let works =
            |it: &TaskView<'_>| state.is_ready(it.task) && it.condition != Some(Condition::Evicted);
        let has_completed = |slot: &Slot<'_, '_>| {
            let newest = slot.tasks.first();
            newest.is_some_and(|newest| service.spec.is_done_by(newest.task))
        };
        let slots = tasks
            .used_slots()
            .take(service.spec.mode.replicas()? as usize);
        Some(Self {
            service,
            slots: slots
                .filter(|slot| !slot.tasks.iter().any(works) && !has_completed(slot))
                .collect(),
            parallelism: policy.parallelism as usize,
        })
    }

    /// Returns the number of further replicas that may stop.
    pub fn spare(&self) -> usize {
        self.parallelism.saturating_sub(self.slots.len())
    }

    /// Returns the reason for which an update waits, unless all replicas that are down are just being replaced.
    pub fn update_message(&self, state: &State, is_rollback: bool) -> Option<Message> {
        let is_stuck = |it: &TaskView<'_>| {
            let is_unreachable = it.task.is_ready() && !state.is_ready(it.task);
            is_live(it.task) && (is_unreachable || api::findings::has_no_node(it.task))
        };
        let is_waiting = self.spare() == 0
            && self
                .slots
                .iter()
                .any(|slot| slot.tasks.iter().any(is_stuck));
        is_waiting.then(|| {
            self.message(
                Vec::from_iter(self.slots.iter().map(|it| it.number)),
                is_rollback,
            )
        })
    }

    fn message(&self, down: Vec<u32>, is_rollback: bool) -> Message {
        let (name, more) = (&self.service.spec.name, down.len() as u64 + 1);
        let go_on = match is_rollback {
            true => Command::service_rollback_parallelism(more, name),
            false => Command::service_update_parallelism(more, name),
        };
        let names = Vec::from_iter(down.iter().map(|number| format!("{name}.{number}")));
        Reason::AwaitsReplicas.with(message!(
            ": {} {} down, and stopping another one could cost the quorum",
            few(names.iter().map(String::as_str)), plural(names.len(), "is", "are");
            "to go on anyway, run {command}" => go_on
        ))
    }
}

/// Returns the members that keep running on a drained node, each with the reason. Replicas of the same node don't hold each
/// other up: they would wait for each other for ever.
pub(crate) fn kept_in_drain(state: &State, tasks: ServiceTasks<'_, '_>) -> Vec<(TaskId, Message)> {
    let is_drained =
        |it: &&TaskView<'_>| it.condition == Some(Condition::Drained) && it.task.is_ready();
    let mut drained = tasks.tasks.iter().filter(is_drained).peekable();
    let Some(down) = drained
        .peek()
        .and_then(|_| Down::of(state, tasks, &tasks.service.spec.update))
    else {
        return Vec::new();
    };
    let node = |slot: &Slot<'_, '_>| slot.tasks.iter().find_map(|it| it.task.node);
    let mut stopped = Vec::from_iter(down.slots.iter().map(|slot| (slot.number, node(slot))));
    let mut kept = Vec::new();
    for TaskView { task, .. } in drained {
        let others = Vec::from_iter(stopped.iter().filter(|it| it.1 != task.node).map(|it| it.0));
        match others.len() < down.parallelism {
            true => stopped.push((task.slot, task.node)),
            false => kept.push((task.id, down.message(others, false))),
        }
    }
    kept
}
