//! Rebalancing: moves tasks to the nodes with the fewest.
//!
//! The moves are chosen once and stored in each service's update status. From there they run like an update, so
//! `update_config` paces them and any leader continues them.

use crate::companions;
use crate::place::{Placer, accepts_tasks};
use crate::view::{ClusterView, ServiceTasks, is_live};
use crate::volumes::{has_data, observe};
use api::model::{LEVEL_0_2, Service, TaskMove, Timestamp, UpdateStatus};
use api::state::{Op, State};

/// Milliseconds for which a node has to be back before tasks move to it.
const SETTLE_MS: u64 = 10_000;
/// Milliseconds after that in which a node's arrival starts a rebalance.
const WINDOW_MS: u64 = 60_000;

/// Reason why a rebalance leaves a service alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pinned {
    /// The tasks use volumes or folders of their nodes.
    Data,
    /// The tasks share network interfaces with those of another service.
    Companion,
    /// An update or a rebalance is in progress, or tasks are starting.
    Updating,
}

/// Plan of a rebalance.
#[derive(Default)]
pub struct Rebalance<'a> {
    /// Services with tasks to move.
    pub moves: Vec<(&'a Service, Vec<TaskMove>)>,
    /// Services that are left alone. Jobs and global services are not listed.
    pub pinned: Vec<(&'a Service, Pinned)>,
}

impl Rebalance<'_> {
    /// Returns the changes that start the moves.
    #[must_use]
    pub fn ops(&self, now: Timestamp) -> Vec<Op> {
        let start = |(service, moves): &(&Service, Vec<TaskMove>)| Op::UpdateService {
            id: service.id,
            spec: Box::new(service.spec.clone()),
            vips: service.vips.clone(),
            at_revision: service.meta.revision,
            update: Some(UpdateStatus {
                started_at: now,
                moves: moves.clone(),
                ..UpdateStatus::default()
            }),
        };
        self.moves.iter().map(start).collect()
    }
}

/// Plans a rebalance of the services for which `is_selected` is true.
#[must_use]
pub fn plan(state: &State, is_selected: impl Fn(&Service) -> bool) -> Rebalance<'_> {
    let view = ClusterView::new(state);
    let hosts = companions::by_host(state);
    let (mut movable, mut pinned) = (Vec::new(), Vec::new());
    for tasks in view.services() {
        let spec = &tasks.service.spec;
        let is_global = spec.mode.replicas().is_none();
        if spec.job || is_global || tasks.service.is_off() || !is_selected(tasks.service) {
            continue;
        }
        match pinned_by(&tasks, hosts.contains_key(spec.name.as_str())) {
            Some(reason) => pinned.push((&**tasks.service, reason)),
            None => movable.push(tasks),
        }
    }
    let moves = Placer::new(&view, observe(state), Timestamp::default()).rebalance(&movable);
    Rebalance { moves, pinned }
}

fn pinned_by(tasks: &ServiceTasks<'_, '_>, has_companions: bool) -> Option<Pinned> {
    let service = tasks.service;
    let template = &service.spec.template;
    let live = || tasks.tasks.iter().filter(|t| is_live(t.task));
    if has_data(template) || live().any(|t| !t.task.status.slot_data.is_empty()) {
        return Some(Pinned::Data);
    }
    if has_companions || template.host_service().is_some() {
        return Some(Pinned::Companion);
    }
    let is_open = service
        .update
        .as_ref()
        .is_some_and(|update| !update.state.has_ended());
    (is_open || live().any(|t| !t.is_current || (t.node.is_some() && !t.task.is_ready())))
        .then_some(Pinned::Updating)
}

/// Returns the changes that rebalance after a node has joined or returned, and the time at which they will be due.
pub(crate) fn automatic(state: &State, now: Timestamp) -> (Vec<Op>, Option<Timestamp>) {
    let is_on =
        state.level() >= LEVEL_0_2 && state.cluster().is_some_and(|c| c.spec.auto_rebalance);
    if !is_on {
        return (Vec::new(), None);
    }
    let nodes = state
        .nodes()
        .values()
        .filter(|node| accepts_tasks(node).is_ok());
    // The end of a drain changes only the node's settings.
    let arrivals = nodes.map(|node| node.status.since.max(node.meta.updated_at));
    let Some(arrival) = arrivals.filter(|at| *at <= now).max() else {
        return (Vec::new(), None);
    };
    let due = arrival.plus_ms(SETTLE_MS);
    if now < due {
        return (Vec::new(), Some(due));
    }
    let mut updates = state
        .services()
        .values()
        .filter_map(|service| service.update.as_ref());
    // Tasks in transit would falsify the loads.
    if now >= due.plus_ms(WINDOW_MS)
        || updates.any(|update| !update.moves.is_empty() && update.started_at >= due)
    {
        return (Vec::new(), None);
    }
    let is_earlier = |service: &Service| {
        service
            .update
            .as_ref()
            .is_none_or(|update| update.started_at < due)
    };
    (plan(state, is_earlier).ops(now), None)
}
