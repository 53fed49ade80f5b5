//! Chooses nodes for tasks: filters rule nodes out and can explain it, then tasks are spread over the rest.
//!
//! Each service's constraints are compared with each node once per pass. Nothing is freed during a pass, so a node
//! without room for one task of a service has none for the others either. The explanations are made after all services
//! are placed: a second pass over the result would give the same ones.

mod claims;
mod filters;
mod needs;
mod reasons;
mod refusal;
mod resources;
mod search;
mod spread;
mod volumes;

use crate::allocate::{Addresses, Ports};
use crate::batch::Batch;
use crate::orchestrate::{Placed, TaskRequest, dependencies};
use crate::view::{ClusterView, ServiceTasks};
use crate::volumes::Observed;
use api::model::{Meta, Service, Task, TaskAddress, TaskId, TaskState, TaskStatus, Timestamp};
use api::state::Op;
use refusal::Refusals;
use resources::Reservations;
use search::Search;

use std::sync::Arc;
use volumes::Volumes;

pub(crate) use filters::{ConstraintFilter, accepts_tasks};

/// Places the tasks of all services in a pass, and keeps count of what they take.
pub(crate) struct Placer<'v, 'a> {
    view: &'v ClusterView<'a>,
    now: Timestamp,
    /// Number of live tasks on each node, as of now in the pass.
    load: Vec<u32>,
    /// Number of live tasks of the current service on each node. All 0 between services.
    service_load: Vec<u32>,
    /// Nodes that accept tasks.
    available: Vec<u32>,
    /// Created when the first task needs an address.
    addresses: Option<Addresses<'a>>,
    ports: Ports<'a>,
    /// Created when the first task reserves resources.
    reservations: Option<Reservations>,
    volumes: Volumes<'a>,
    /// Tasks that found no node, by service.
    unplaced: Vec<(Refusals<'a>, Vec<TaskRequest<'a>>)>,
}

impl<'v, 'a> Placer<'v, 'a> {
    pub fn new(view: &'v ClusterView<'a>, observed: Observed<'a>, now: Timestamp) -> Self {
        let nodes = view.nodes.iter().zip(0u32..);
        let available = nodes.filter(|(node, _)| accepts_tasks(node.node).is_ok());
        Self {
            view,
            now,
            load: view.nodes.iter().map(|node| node.load).collect(),
            service_load: vec![0; view.nodes.len()],
            available: available.map(|(_, index)| index).collect(),
            addresses: None,
            ports: Ports::new(view.state),
            reservations: None,
            volumes: Volumes::new(view, observed),
            unplaced: Vec::new(),
        }
    }

    /// Takes one task off the load of each given node. Called for all services before the first is placed.
    pub fn release(&mut self, vacated: &[u32]) {
        for node in vacated {
            if let Some(load) = self.load.get_mut(*node as usize) {
                *load = load.saturating_sub(1);
            }
        }
    }

    /// Finds nodes for a service's tasks, and adds the changes that assign them. `vacated` are the nodes of the
    /// service's tasks that this pass stops.
    pub fn place(
        &mut self,
        tasks: ServiceTasks<'v, 'a>,
        vacated: &[u32],
        requests: Vec<TaskRequest<'a>>,
        ids: &mut dyn FnMut() -> u128,
        batch: &mut Batch,
    ) -> Placed {
        let mut placed = Placed::default();
        if requests.is_empty() {
            return placed;
        }
        let service = tasks.service;
        let name: Arc<str> = service.spec.name.as_str().into();
        let waits = dependencies::awaited(self.view.state, service).is_some();
        let mut search = Search::new(self, tasks, vacated);
        let mut unplaced = Vec::new();
        for request in requests {
            let found = match waits || request.is_idle {
                true => None,
                false => self.find(&mut search, &request),
            };
            let place =
                found.and_then(|index| Some((index, self.view.nodes.get(index as usize)?.node.id)));
            let Some((index, node)) = place else {
                placed.stuck += u32::from(request.is_update);
                unplaced.push(request);
                continue;
            };
            placed.count += 1;
            let addresses = self.take(&mut search, &name, request.slot, index);
            let host = search.needs.hosts.as_ref();
            let host = host.and_then(|hosts| hosts.running_on(node));
            let mut ops = request.ops;
            let pending = match request.pending {
                // Its creation time would be that of before the host.
                Some(task) if host.is_some() => {
                    ops.push(Op::RemoveTask(task.id));
                    None
                }
                pending => pending,
            };
            let status = self.status(TaskState::Assigned, String::new());
            let task = Task {
                node: Some(node),
                addresses,
                ports: search.needs.ports.to_vec(),
                ..new_task(service, &name, request.slot, 0, status)
            };
            let op = assign(task, pending, ids);
            let not_before = request.not_before.max(host.unwrap_or_default());
            batch.add_together(followed_by(ops, op), not_before);
        }
        let refusals = search.finish(self);
        if !unplaced.is_empty() {
            self.unplaced.push((refusals, unplaced));
        }
        placed
    }

    /// Takes all that a task needs on a node, and returns its addresses.
    fn take(
        &mut self,
        search: &mut Search<'v, 'a>,
        name: &Arc<str>,
        slot: u32,
        index: u32,
    ) -> Vec<TaskAddress> {
        search.took(self, slot, index);
        if let Some(node) = self.view.nodes.get(index as usize) {
            self.ports
                .take(node.node.id, search.needs.ports, name, slot);
        }
        if !search.needs.amounts.is_zero() {
            self.reservations().take(index, search.needs.amounts);
        }
        let networks = search.needs.networks.iter();
        let take = |network: &api::model::NetworkId| {
            // The search has checked that each network has a free address.
            let addr = self.addresses().take(*network).ok()?;
            Some(TaskAddress {
                network: *network,
                addr,
            })
        };
        networks.filter_map(take).collect()
    }

    fn addresses(&mut self) -> &mut Addresses<'a> {
        let state = self.view.state;
        self.addresses.get_or_insert_with(|| {
            let mut addresses = Addresses::new(state);
            let services = state.services().values().map(AsRef::as_ref);
            addresses.add_history(services, state.tasks().values().map(AsRef::as_ref));
            addresses
        })
    }

    fn reservations(&mut self) -> &mut Reservations {
        let view = self.view;
        self.reservations
            .get_or_insert_with(|| Reservations::new(view))
    }

    /// Creates the tasks that found no node, and sets the reason as their status message.
    pub fn report_unplaced(mut self, ids: &mut dyn FnMut() -> u128, batch: &mut Batch) {
        for (mut refusals, requests) in std::mem::take(&mut self.unplaced) {
            let service = refusals.service();
            let name: Arc<str> = service.spec.name.as_str().into();
            for request in requests.into_iter().filter(|request| !request.optional) {
                let reason = refusals.of(&mut self, &request).unwrap_or_default();
                let status = self.status(TaskState::Pending, reason);
                let op = match request.pending {
                    // A task that has this message already is left alone, so that the log doesn't grow.
                    Some(task)
                        if task.status.state == TaskState::Pending
                            && task.status.message == status.message =>
                    {
                        batch.add_each(request.ops);
                        continue;
                    }
                    Some(task) => Op::SetTaskStatus {
                        id: task.id,
                        status,
                    },
                    None => {
                        let mut task = new_task(service, &name, request.slot, ids(), status);
                        if request.is_idle {
                            task.desired = TaskState::Pending;
                        }
                        Op::CreateTask(Box::new(task))
                    }
                };
                batch.add_together(followed_by(request.ops, op), request.not_before);
            }
        }
    }

    fn status(&self, state: TaskState, message: String) -> TaskStatus {
        TaskStatus {
            state,
            at: self.now,
            message,
            ..TaskStatus::default()
        }
    }
}

fn followed_by(mut ops: Vec<Op>, last: Op) -> impl ExactSizeIterator<Item = Op> {
    ops.push(last);
    ops.into_iter()
}

/// Returns the change that gives a node to the waiting task, or creates the task there.
fn assign(task: Task, pending: Option<&Task>, ids: &mut dyn FnMut() -> u128) -> Op {
    match (pending, task.node) {
        (Some(pending), Some(node)) => Op::AssignTask {
            id: pending.id,
            node,
            addresses: task.addresses,
            ports: task.ports,
        },
        _ => Op::CreateTask(Box::new(Task {
            id: TaskId(ids()),
            ..task
        })),
    }
}

fn new_task(service: &Service, name: &Arc<str>, slot: u32, id: u128, status: TaskStatus) -> Task {
    Task {
        id: TaskId(id),
        meta: Meta::default(),
        service: service.id,
        service_name: name.clone(),
        slot,
        template_revision: service.template_revision,
        node: None,
        desired: TaskState::Running,
        not_before: Timestamp::default(),
        addresses: Vec::new(),
        ports: Vec::new(),
        status,
    }
}

/// Returns true if a constraint holds for a node.
#[cfg(test)]
pub(crate) fn matches(node: &api::model::Node, constraint: &api::model::Constraint) -> bool {
    ConstraintFilter::new(constraint).matches(node)
}
