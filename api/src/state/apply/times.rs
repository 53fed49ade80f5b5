//! Sets back the times that a leader has stored while its clock was far ahead.
//!
//! This concerns the times by which the scheduler orders and measures tasks. A new task is never dated before its
//! predecessor, so they would stay in the future. Other times keep their values, because the clock that is wrong may be the
//! present leader's; their readers use [`Timestamp::or_long_ago`].

use super::Run;
use crate::model::Timestamp;
use crate::state::{State, Table};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// Returns a time that has passed even if `now` is by a clock that is ahead: the start of the oldest certificate of a node.
    #[must_use]
    pub fn certainly_passed(&self, now: Timestamp) -> Timestamp {
        let expiry_ms = self
            .cluster()
            .map_or(0, |cluster| cluster.spec.cert_expiry_ms);
        let ends = self.nodes.values().map(|node| node.cert.not_after);
        ends.map(|end| Timestamp(end.0.saturating_sub_unsigned(expiry_ms)))
            .fold(now, Timestamp::min)
    }

    /// Returns the times that [`crate::state::Op::SetBackTimes`] can change.
    pub fn scheduling_times(&self) -> impl Iterator<Item = Timestamp> {
        let nodes = self.nodes.values().map(|node| node.status.since);
        let tasks =
            (self.tasks.values()).flat_map(|task| [task.meta.created_at, task.meta.updated_at]);
        let services = self.services.values().flat_map(|service| {
            let runs = service.runs.iter().flat_map(|runs| {
                let starts = runs.running().map(|run| run.started_at);
                starts.chain([runs.handled])
            });
            runs.chain(service.update.as_ref().map(|update| update.started_at))
        });
        let volumes = self.volumes.values().flat_map(move |volume| {
            let users = volume.users.values().map(|user| user.task_created_at);
            // The time of a node's files would return with the node's next report.
            let copies = volume.copies.iter().filter(move |copy| {
                let node = self.nodes.get(&copy.node);
                let report =
                    node.and_then(|node| node.description.volume_reports.get(&volume.name));
                report.is_none_or(|report| report.written_at != copy.used_at)
            });
            users.chain(copies.map(|copy| copy.used_at))
        });
        nodes.chain(tasks).chain(services).chain(volumes)
    }
}

impl Run<'_> {
    /// Moves the times after this transaction to the milliseconds before it. They keep their order.
    pub(super) fn set_back_times(&mut self) {
        let ahead = BTreeSet::from_iter(self.state.scheduling_times().filter(|at| *at > self.at));
        let earlier = (1..).map(|ms| Timestamp(self.at.0.saturating_sub(ms)));
        let moved = BTreeMap::from_iter(ahead.into_iter().rev().zip(earlier));
        let set_back = |at: &mut Timestamp| *at = moved.get(at).copied().unwrap_or(*at);

        for (id, node) in changed(&self.state.nodes, |node| set_back(&mut node.status.since)) {
            self.events.push(self.state.set_node(id, Some(node)));
        }
        for (id, task) in changed(&self.state.tasks, |task| {
            set_back(&mut task.meta.created_at);
            set_back(&mut task.meta.updated_at);
        }) {
            self.events.push(self.state.set_task(id, Some(task)));
        }
        for (id, service) in changed(&self.state.services, |service| {
            if let Some(runs) = &mut service.runs {
                set_back(&mut runs.handled);
                let running = runs.list.iter_mut().filter(|run| run.is_running());
                running.for_each(|run| set_back(&mut run.started_at));
            }
            if let Some(update) = &mut service.update {
                set_back(&mut update.started_at);
            }
        }) {
            self.events.push(self.state.set_service(id, Some(service)));
        }
        for (name, volume) in changed(&self.state.volumes, |volume| {
            (volume.users.values_mut()).for_each(|user| set_back(&mut user.task_created_at));
            (volume.copies.iter_mut()).for_each(|copy| set_back(&mut copy.used_at));
        }) {
            self.events.push(self.state.set_volume(&name, Some(volume)));
        }
    }
}

/// Returns the objects that an edit changes, as they are after it.
fn changed<K: Ord + Clone, V: Clone + PartialEq>(
    table: &Table<K, Arc<V>>,
    edit: impl Fn(&mut V),
) -> Vec<(K, Arc<V>)> {
    let edited = table.iter().filter_map(|(key, old)| {
        let mut new = V::clone(old);
        edit(&mut new);
        (new != **old).then(|| (key.clone(), Arc::new(new)))
    });
    edited.collect()
}
