//! Warnings about tasks that a deploy can't start as its file says. Pure.

use api::model::Message;
use api::state::{Op, State};
use api::warning;
use scheduler::forecast::{Obstacle, obstacles};
use std::collections::BTreeSet;

/// Returns the warnings for the state after a deploy, about the services that it changes, and `with_new` about those that it creates.
pub(super) fn of(after: &State, ops: &[Op], with_new: bool) -> Vec<Message> {
    let ids = BTreeSet::from_iter(ops.iter().filter_map(|op| match op {
        Op::UpdateService { id, .. } => Some(*id),
        Op::CreateService(service) => with_new.then_some(service.id),
        _ => None,
    }));
    if ids.is_empty() {
        return Vec::new();
    }
    let found = obstacles(after, |service| ids.contains(&service.id));
    let mut warnings: Vec<Message> = found
        .into_iter()
        .map(|(service, obstacle)| {
            let name = &service.spec.name;
            let (effect, reason) = match obstacle {
                Obstacle::NoNode(reason) => ("can't start now", reason),
                Obstacle::NoSuccessor(reason) => (
                    "keeps its current tasks until a node can run the new ones",
                    reason,
                ),
                Obstacle::NoRoomBeside(reason) => (
                    "stops each old task first, since the new one can't run beside it",
                    reason,
                ),
            };
            warning!("service {name} {effect}").joined(": ", reason)
        })
        .collect();
    warnings.sort();
    warnings
}
