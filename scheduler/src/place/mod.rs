//! Chooses nodes for tasks: filters rule nodes out and can explain it, then tasks are spread over the rest.
//!
//! Each service's constraints are compared with each node once per pass. Nothing is freed during a pass, so a node
//! without room for one task of a service has none for the others either. The explanations are made after all services
//! are placed: a second pass over the result would give the same ones.

mod claims;
mod data_files;
mod filters;
mod generic;
mod handovers;
mod needs;
mod prefetch;
mod promises;
mod reasons;
pub(crate) mod rebalance;
mod refusal;
mod resources;
mod search;
mod spread;
mod volumes;

use crate::allocate::{Addresses, Ports};
use crate::batch::Batch;
use crate::orchestrate::{Outgoing, Placed, Plan, TaskRequest, dependencies, shut_down};
use crate::view::{ClusterView, ServiceTasks};
use crate::volumes::Observed;
use api::model::{
    GenericResource, Message, Meta, NodeState, Service, Task, TaskAddress, TaskId, TaskState,
    TaskStatus, Timestamp, Traffic,
};
use api::state::{Holder, Op};
use promises::Promises;
use refusal::Refusals;
use resources::Reservations;
use search::Search;
use std::collections::BTreeSet;

use std::sync::Arc;
use volumes::Volumes;

pub use filters::Absence;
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
    /// Addresses of the users' choice that tasks have got in this pass.
    own_addresses: BTreeSet<TaskAddress>,
    ports: Ports<'a>,
    /// Created when the first task reserves resources.
    reservations: Option<Reservations>,
    /// Created when the first ready task is to be replaced.
    promises: Option<Promises>,
    volumes: Volumes<'a>,
    /// Tasks that found no node, by service.
    unplaced: Vec<(Refusals<'a>, Vec<TaskRequest<'a>>)>,
}

/// Placement of one service's tasks in progress.
struct Run<'r, 'v, 'a> {
    /// Search for the revision of the request in hand.
    search: Search<'v, 'a>,
    /// Search for the other revision, while slots may return to the last one that worked.
    other: Option<Search<'v, 'a>>,
    /// True while `search` is for the last revision that worked.
    is_proven: bool,
    name: Arc<str>,
    /// True while the service waits for a dependency.
    waits: bool,
    placed: Placed,
    unplaced: Vec<TaskRequest<'a>>,
    ids: &'r mut dyn FnMut() -> u128,
    batch: &'r mut Batch,
}

impl Run<'_, '_, '_> {
    /// Selects the search for a revision.
    fn select(&mut self, is_proven: bool) {
        if let Some(other) = self.other.as_mut().filter(|_| is_proven != self.is_proven) {
            std::mem::swap(other, &mut self.search);
            self.is_proven = is_proven;
        }
    }

    /// Returns true if a request has to wait, whether or not a node suits.
    fn holds_up(&self, request: &TaskRequest<'_>) -> bool {
        (self.waits && !request.attempt.is_proven) || request.is_idle || request.awaits.is_some()
    }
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
            own_addresses: BTreeSet::new(),
            ports: Ports::new(view.state),
            reservations: None,
            promises: None,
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

    /// Finds nodes for the requests of a plan, then for the successors whose turn has come, and adds the changes.
    pub fn place(&mut self, plan: Plan<'v, 'a>, ids: &mut dyn FnMut() -> u128, batch: &mut Batch) {
        if plan.requests.is_empty() && !plan.update.has_outdated() {
            return;
        }
        let service = plan.service.service;
        let proven = plan.fallback.map(|fallback| ServiceTasks {
            service: fallback.proven,
            ..plan.service
        });
        let mut run = Run {
            search: Search::new(self, plan.service, &plan.vacated),
            other: proven.map(|proven| Search::beside(self, proven)),
            is_proven: false,
            name: service.spec.name.as_str().into(),
            waits: dependencies::wait(self.view.state, service).is_some(),
            placed: Placed::default(),
            unplaced: Vec::new(),
            ids,
            batch,
        };
        for request in plan.requests {
            // Several successors may have waited for the same node. Once it suits, they take turns again.
            if let Some(pending) = request.pending_successor()
                && plan.update.is_exhausted_by(run.placed)
            {
                let removal = [Op::RemoveTask(pending.id)];
                run.batch
                    .add_together(removal.into_iter(), request.not_before);
                continue;
            }
            self.serve(&mut run, request);
        }
        for request in plan.update.next_to_replace(run.placed) {
            self.serve(&mut run, request);
        }
        run.select(false);
        let (proven, current) = (run.unplaced.into_iter()).partition(|it| it.attempt.is_proven);
        let searches = std::iter::once(run.search).chain(run.other);
        for (search, unplaced) in searches.zip::<[Vec<_>; 2]>([current, proven]) {
            let refusals = search.finish(self);
            if !unplaced.is_empty() {
                self.unplaced.push((refusals, unplaced));
            }
        }
    }

    /// Returns a node that can start a request's task now, and selects the search for its revision.
    fn find_now(&mut self, run: &mut Run<'_, 'v, 'a>, request: &TaskRequest<'a>) -> Option<u32> {
        run.select(request.attempt.is_proven);
        let is_free = request.replaces.is_none_or(|it| it.starts_first);
        if !is_free || run.holds_up(request) {
            return None;
        }
        // A task that is about to stop keeps its room, but doesn't count against its node.
        let outgoing = request.replaces.map(|it| it.node);
        if let Some(node) = outgoing {
            run.search.count(self, node, -1);
        }
        let found = self.find(&mut run.search, request, None);
        if let (Some(node), None) = (outgoing, found) {
            run.search.count(self, node, 1);
        }
        found
    }

    fn serve(&mut self, run: &mut Run<'_, 'v, 'a>, mut request: TaskRequest<'a>) {
        let mut found = self.find_now(run, &request);
        if found.is_none() && request.swap() {
            found = self.find_now(run, &request);
            if found.is_none() {
                request.swap();
            }
        }
        if let Some(node) = found {
            run.placed.count += 1;
            return self.start(run, request, node);
        }
        let (waits, outgoing) = (run.holds_up(&request), request.replaces);
        let after_stop = match outgoing {
            Some(outgoing) if outgoing.must_leave => Some((outgoing, None)),
            Some(outgoing) if !waits => {
                let found = self.find_instead(&mut run.search, &request, outgoing);
                found.map(|node| (outgoing, Some(node)))
            }
            _ => None,
        };
        match after_stop {
            Some((outgoing, node)) => {
                run.placed.count += 1;
                self.make_room(run, request, outgoing, node);
            }
            None => {
                run.placed.stuck += u32::from(request.is_update);
                run.unplaced.push(request);
            }
        }
    }

    /// Adds the changes that start a request's task on a node.
    fn start(&mut self, run: &mut Run<'_, 'v, 'a>, request: TaskRequest<'a>, index: u32) {
        let Some(node) = self.view.nodes.get(index as usize).map(|on| on.node.id) else {
            return;
        };
        let mut addresses = self.take(&mut run.search, &run.name, request.slot, index);
        let freed = self.use_own_addresses(run.search.needs.service, request.slot, &mut addresses);
        if let Some(other) = &mut run.other {
            other.note(node, index);
        }
        let resources = self.reserve(&run.search, index);
        let needs = &run.search.needs;
        let host = needs
            .hosts
            .as_ref()
            .and_then(|hosts| hosts.running_on(node));
        let status = self.status(TaskState::Assigned, String::new());
        let task = Task {
            node: Some(node),
            addresses,
            resources,
            ports: needs.ports.to_vec(),
            traffic: self.traffic(needs.service, &request),
            ..new_task(needs.service, &run.name, &request, TaskId(0), status)
        };
        let mut ops = request.ops;
        ops.extend(request.on_start);
        ops.extend(freed);
        let pending = match request.pending {
            // Its creation time would be that of before the host, and an assignment has no resources or revision.
            Some(pending)
                if host.is_some()
                    || !task.resources.is_empty()
                    || pending.template_revision != task.template_revision =>
            {
                ops.push(Op::RemoveTask(pending.id));
                None
            }
            pending => pending,
        };
        let op = assign(task, pending, run.ids);
        let not_before = request.not_before.max(host.unwrap_or_default());
        run.batch.add_together(followed_by(ops, op), not_before);
    }

    /// Adds the changes that stop the outgoing task, or that first bring the image to `target`, the successor's node.
    fn make_room(
        &mut self,
        run: &mut Run<'_, 'v, 'a>,
        request: TaskRequest<'a>,
        outgoing: Outgoing<'a>,
        target: Option<u32>,
    ) {
        let prefetch = target.and_then(|index| {
            let node = self.view.nodes.get(index as usize)?.node;
            prefetch::is_needed(self.view.state, &run.search.tasks, node)
                .then_some((index, node.id))
        });
        run.search.count(self, outgoing.node, -1);
        let op = match prefetch {
            Some((index, node)) => {
                run.search.count(self, index, 1);
                let status = self.status(TaskState::Assigned, String::new());
                let (state, service) = (self.view.state, run.search.needs.service);
                let beside = (outgoing.node == index).then_some(outgoing.task);
                self.promises()
                    .add(state, service, request.slot, index, beside);
                Op::CreateTask(Box::new(Task {
                    node: Some(node),
                    desired: TaskState::Ready,
                    ..new_task(
                        service,
                        &run.name,
                        &request,
                        TaskId::for_new_task((run.ids)()),
                        status,
                    )
                }))
            }
            None => shut_down(outgoing.task.id),
        };
        let mut ops = request.ops;
        ops.extend(request.pending.map(|task| Op::RemoveTask(task.id)));
        run.batch
            .add_together(followed_by(ops, op), request.not_before);
    }

    /// Takes the room and the ports of a task on a node, and returns its addresses.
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
        // The other members, and clients such as Patroni, remember a member's address.
        let service = search.needs.service;
        let predecessor = crate::members::has_members(service).then(|| {
            let tasks = self.view.state.tasks_of_service(service.id);
            let own = tasks.filter(|task| task.slot == slot && !task.addresses.is_empty());
            own.max_by_key(|task| task.meta.created_at)
        });
        let former = predecessor
            .flatten()
            .map_or(&[][..], |task| &task.addresses);
        let networks = search.needs.networks.iter();
        let take = |network: &api::model::NetworkId| {
            // The search has checked that each network has a free address.
            let former = former.iter().find(|held| held.network == *network);
            let addr = self
                .addresses()
                .take(*network, former.map(|held| held.addr))
                .ok()?;
            Some(TaskAddress {
                network: *network,
                addr,
            })
        };
        networks.filter_map(take).collect()
    }

    /// Gives a slot's next task the addresses that the user chose, unless another slot has them. Returns the changes that take
    /// them from its predecessor, whose node is down and can't report its end.
    fn use_own_addresses(
        &mut self,
        service: &Service,
        slot: u32,
        addresses: &mut [TaskAddress],
    ) -> Vec<Op> {
        let (state, mut lost) = (self.view.state, BTreeSet::new());
        for own in service.own_addresses() {
            let Some(place) = addresses.iter_mut().find(|it| it.network == own.network) else {
                continue;
            };
            let is_lost = |task: &Task| {
                let node = task.node.and_then(|id| state.nodes().get(&id));
                (task.service, task.slot) == (service.id, slot)
                    && node.is_none_or(|it| it.status.state == NodeState::Down)
            };
            let predecessor = match state
                .addresses(own.network)
                .and_then(|held| held.get(&own.addr))
            {
                None => None,
                Some(Holder::Task(id)) if state.tasks().get(id).is_some_and(|it| is_lost(it)) => {
                    Some(*id)
                }
                Some(_) => continue,
            };
            if self.own_addresses.insert(*own) {
                *place = *own;
                lost.extend(predecessor);
            }
        }
        let status = self.status(
            TaskState::Shutdown,
            "its node is down, and its successor has its address",
        );
        lost.into_iter()
            .map(|id| Op::SetTaskStatus {
                id,
                status: status.clone(),
            })
            .collect()
    }

    /// Reserves the resources of a task on a node, and returns its generic ones.
    fn reserve(&mut self, search: &Search<'v, 'a>, index: u32) -> Vec<GenericResource> {
        let (view, needed) = (self.view, &search.needs.amounts);
        match needed.is_zero() {
            true => Vec::new(),
            false => self.reservations().take(view, index, needed),
        }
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

    fn promises(&mut self) -> &mut Promises {
        let view = self.view;
        self.promises.get_or_insert_with(|| Promises::new(view))
    }

    /// Creates the tasks that found no node, and sets the reason as their status message.
    pub fn report_unplaced(mut self, ids: &mut dyn FnMut() -> u128, batch: &mut Batch) {
        for (mut refusals, requests) in std::mem::take(&mut self.unplaced) {
            let service = refusals.service();
            let name: Arc<str> = service.spec.name.as_str().into();
            for mut request in requests.into_iter().filter(|request| !request.optional) {
                let is_other =
                    |task: &mut &Task| task.template_revision != service.template_revision;
                let replaced = request.pending.take_if(is_other);
                request.ops.extend(replaced.map(|it| Op::RemoveTask(it.id)));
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
                        let id = TaskId::for_new_task(ids());
                        let mut task = new_task(service, &name, &request, id, status);
                        task.traffic = self.traffic(service, &request);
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

    /// Returns the traffic of a request's task. The last revision that worked needs no probe.
    fn traffic(&self, service: &Service, request: &TaskRequest<'_>) -> Traffic {
        if request.attempt.is_proven {
            return Traffic::Admitted;
        }
        crate::traffic::of_new_task(self.view.state, service)
    }

    fn status(&self, state: TaskState, message: impl Into<Message>) -> TaskStatus {
        TaskStatus {
            state,
            at: self.now,
            message: message.into(),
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
            id: TaskId::for_new_task(ids()),
            ..task
        })),
    }
}

fn new_task(
    service: &Service,
    name: &Arc<str>,
    request: &TaskRequest<'_>,
    id: TaskId,
    status: TaskStatus,
) -> Task {
    Task {
        id,
        meta: Meta::default(),
        service: service.id,
        service_name: name.clone(),
        slot: request.slot,
        run: request.run,
        traffic: Traffic::Admitted,
        restarts: request.attempt.restarts,
        template_revision: service.template_revision,
        node: None,
        desired: TaskState::Running,
        not_before: Timestamp::default(),
        addresses: Vec::new(),
        ports: Vec::new(),
        status,
        resources: Vec::new(),
    }
}

/// Returns true if a constraint holds for a node.
#[must_use]
pub fn matches(node: &api::model::Node, constraint: &api::model::Constraint) -> bool {
    ConstraintFilter::new(constraint).matches(node)
}
