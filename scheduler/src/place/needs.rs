//! Requirements of a service's tasks on their nodes, and the reasons why a node doesn't meet them.

use super::Placer;
use super::data_files::DataFile;
use super::filters::{ConstraintFilter, accepts_tasks};
use super::resources::{Amounts, Shortage};
use crate::companions::{self, Hosts};
use crate::orchestrate::Outgoing;
use crate::view::ServiceTasks;
use crate::volumes::SlotRef;
use api::model::{NetworkId, NetworkMode, Node, NodeId, PublishedPort, Service, Task, TaskId};
use api::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Requirements of the tasks of one service.
pub(super) struct Needs<'a> {
    pub service: &'a Service,
    pub filters: Vec<ConstraintFilter<'a>>,
    /// Networks of the tasks, each once, in the order of the template.
    pub networks: Vec<NetworkId>,
    /// True if one of the networks is encrypted.
    encrypted: bool,
    /// Published ports. With the node's own network there is nothing to publish.
    pub ports: &'a [PublishedPort],
    pub amounts: Amounts,
    /// Tasks of another service whose network interfaces are used.
    pub hosts: Option<Hosts<'a>>,
    /// Maximum number of the service's tasks on one node.
    most_per_node: Option<u32>,
    /// Number of its tasks on each node that have not ended, if there is a maximum.
    per_node: BTreeMap<u32, u32>,
    /// Lowest feature level of a node, and the settings that need it.
    level: (u32, &'static str),
    /// Project files that were too large to copy.
    paths: Vec<String>,
    /// Project files that the task has written to.
    data_files: Vec<DataFile<'a>>,
    /// Plugins of the volumes whose mounts name no driver, such as external ones.
    plugins: Vec<&'a str>,
    /// The service and its companions, as far as they have data.
    family: Vec<&'a Service>,
    /// Nodes on which the current slot can't use its data yet, with the reasons.
    busy: Vec<(NodeId, String)>,
    /// Task that ends before the current slot's next task starts.
    outgoing: Option<Outgoing<'a>>,
}

/// Reason why a node can't run a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Unfit {
    /// The node accepts no tasks: it is down, for example.
    State(&'static str),
    /// The constraint with this index doesn't hold.
    Constraint(usize),
    /// No task of the service whose interfaces are needed runs there.
    NoHost,
    /// The node has the maximum number of the service's tasks.
    Full(u32),
    /// The node can't encrypt, for this reason.
    NoEncryption(String),
    /// A task has the port.
    Port(PublishedPort, String),
    Short(Shortage),
    /// The node's release would ignore these settings.
    TooOld(&'static str),
    /// The node lacks this path.
    NoPath(String),
    /// The node lacks a data file.
    NoDataFile {
        /// Path as the Compose file has it.
        name: String,
        /// Host name of the node that has it.
        node: String,
    },
    /// The node lacks the devices of this request.
    NoDevice(String),
    /// The node lacks this volume plugin.
    NoPlugin(String),
    /// The slot's data can't be used there yet, for this reason.
    Busy(String),
}

impl<'a> Needs<'a> {
    pub fn new(placer: &Placer<'_, 'a>, tasks: &ServiceTasks<'_, 'a>) -> Self {
        let view = placer.view;
        let service: &'a Service = tasks.service;
        let template = &service.spec.template;
        let mut networks = Vec::new();
        for attachment in &template.networks {
            if !networks.contains(&attachment.network) {
                networks.push(attachment.network);
            }
        }
        let is_encrypted = |id| {
            let network = view.state.networks().get(id);
            network.is_some_and(|network| network.spec.encrypted)
        };
        let encrypts_all = view
            .state
            .cluster()
            .is_some_and(|cluster| cluster.encrypted);
        let encrypted = encrypts_all || networks.iter().any(is_encrypted);
        let most = template.placement.max_replicas_per_node;
        let mut per_node = BTreeMap::new();
        if most.is_some() {
            let running = tasks
                .tasks
                .iter()
                .filter(|t| !t.task.status.state.is_ended() && !t.task.is_prefetch());
            for node in running.filter_map(|t| t.node) {
                *per_node.entry(node).or_default() += 1;
            }
        }
        let has_ports = template.network_mode == NetworkMode::Networks;
        Self {
            service,
            filters: ConstraintFilter::of(service),
            networks,
            encrypted,
            ports: if has_ports { &service.spec.ports } else { &[] },
            amounts: Amounts::of(template),
            hosts: companions::hosts(view.state, template),
            most_per_node: most.filter(|most| *most > 0),
            per_node,
            level: template.required_level(),
            paths: SlotRef::new(service, 1)
                .sources()
                .filter(|data| data.mount.project_kind().is_in_place())
                .map(|data| data.name)
                .collect(),
            data_files: DataFile::holding(view.state, service),
            plugins: SlotRef::new(service, 1)
                .sources()
                .filter(|data| {
                    !data.mount.has_plugin() && data.mount.options.driver_opts.is_empty()
                })
                .filter_map(|data| crate::volumes::reported_plugin(view.state, &data.name))
                .collect(),
            family: placer.volumes.family(service),
            busy: Vec::new(),
            outgoing: None,
        }
    }

    /// Selects the slot that the following checks are for.
    ///
    /// With `outgoing`, the checks are for the time after that task's end.
    pub fn set_slot(&mut self, placer: &Placer<'_, 'a>, slot: u32, outgoing: Option<Outgoing<'a>>) {
        self.outgoing = outgoing;
        let ending = outgoing.map(|outgoing| outgoing.task);
        self.busy = placer.volumes.busy_nodes(&self.family, slot, ending);
    }

    fn outgoing_on(&self, node: u32) -> Option<&'a Task> {
        Some(self.outgoing.filter(|outgoing| outgoing.node == node)?.task)
    }

    /// Returns true if a port's holder ends before the current slot's next task starts: it is the outgoing task, or the two
    /// services swap their ports and would otherwise wait for each other.
    fn outlasts(&self, state: &State, holder: TaskId) -> bool {
        let (Some(outgoing), Some(holder)) = (self.outgoing, state.tasks().get(&holder)) else {
            return false;
        };
        let overlap = |a: &[PublishedPort], b: &[PublishedPort]| {
            a.iter().any(|a| {
                b.iter()
                    .any(|b| (a.protocol, a.published) == (b.protocol, b.published))
            })
        };
        let swaps = |owner: &Arc<Service>| {
            overlap(&owner.spec.ports, &outgoing.task.ports)
                && !overlap(&owner.spec.ports, self.ports)
        };
        holder.id == outgoing.task.id || state.services().get(&holder.service).is_some_and(swaps)
    }

    /// Returns the reason why a node can't give a task its settings or its files.
    fn unsupported(&self, node: &Node) -> Option<Unfit> {
        let known = &node.description;
        if !known.version.is_empty() && known.feature_level() < self.level.0 {
            return Some(Unfit::TooOld(self.level.1));
        }
        if let Some(request) = self.service.spec.template.missing_device(known) {
            return Some(Unfit::NoDevice(request.to_string()));
        }
        let mut unnamed = self.plugins.iter().copied();
        let missing = self.service.spec.template.missing_plugin(known);
        if let Some(plugin) =
            missing.or_else(|| unnamed.find(|name| !known.volume_plugins.contains_key(*name)))
        {
            return Some(Unfit::NoPlugin(plugin.to_owned()));
        }
        let is_missing = |path: &&String| {
            known
                .paths
                .get(*path)
                .is_none_or(|kind| !kind.has_content())
        };
        if let Some(path) = self.paths.iter().find(is_missing) {
            return Some(Unfit::NoPath(path.clone()));
        }
        if let Some(file) = self.data_files.iter().find(|file| !file.is_on(node)) {
            return Some(Unfit::NoDataFile {
                name: file.name.to_owned(),
                node: file.node.description.hostname.clone(),
            });
        }
        let busy = self.busy.iter().find(|(id, _)| *id == node.id);
        busy.map(|(_, reason)| Unfit::Busy(reason.clone()))
    }

    /// Notes that a task has got a node.
    pub fn place(&mut self, node: u32) {
        if self.most_per_node.is_some() {
            *self.per_node.entry(node).or_default() += 1;
        }
    }

    /// Returns true if the node could send the tasks' packets only in plain text.
    fn lacks_encryption(&self, node: &Node) -> bool {
        self.encrypted && node.description.encryption_key.is_empty()
    }

    /// Returns the number of tasks on a node that has the maximum.
    fn full(&self, node: u32) -> Option<u32> {
        let count = self.per_node.get(&node).copied().unwrap_or(0);
        let count = count.saturating_sub(u32::from(self.outgoing_on(node).is_some()));
        self.most_per_node
            .filter(|most| count >= *most)
            .map(|_| count)
    }
}

impl<'a> Placer<'_, 'a> {
    /// Returns true if a node that accepts tasks and meets the constraints has room for a task.
    pub(super) fn has_room(&mut self, needs: &Needs<'a>, node: u32) -> bool {
        let Some(view) = self.view.nodes.get(node as usize) else {
            return false;
        };
        let on = view.node.id;
        let has_host = |hosts: &Hosts<'_>| hosts.running_on(on).is_some();
        !needs.lacks_encryption(view.node)
            && needs.unsupported(view.node).is_none()
            && needs.full(node).is_none()
            && needs.hosts.as_ref().is_none_or(has_host)
            && self.ports.are_free(on, needs.ports, |holder| {
                needs.outlasts(self.view.state, holder)
            })
            && self.promised_port(needs, node).is_none()
            && self.shortage(needs, node).is_none()
    }

    fn promised_port(&mut self, needs: &Needs<'a>, node: u32) -> Option<(PublishedPort, String)> {
        needs.outgoing?;
        self.promises().port(node, needs.ports)
    }

    fn shortage(&mut self, needs: &Needs<'a>, node: u32) -> Option<Shortage> {
        if needs.amounts.is_zero() {
            return None;
        }
        let view = self.view;
        let freed = needs
            .outgoing_on(node)
            .map(|task| Amounts::of_task(view.state, task))
            .unwrap_or_default();
        let promised = needs
            .outgoing
            .map(|_| self.promises().amounts(node))
            .unwrap_or_default();
        self.reservations()
            .shortage(view, node, &needs.amounts, &freed, &promised)
    }

    /// Returns the refusal of the first network without a free address for a task.
    pub(super) fn full_network(&mut self, needs: &Needs<'a>) -> Option<String> {
        let freed = needs
            .outgoing
            .map_or(&[][..], |outgoing| &outgoing.task.addresses);
        let mut networks = needs
            .networks
            .iter()
            .filter(|id| freed.iter().all(|held| held.network != **id));
        networks.find_map(|id| Some(self.addresses().check(*id).err()?.to_string()))
    }

    /// Returns the first reason why a node can't run a task, or none if it can.
    pub(super) fn unfit(&mut self, needs: &Needs<'a>, node: u32) -> Option<Unfit> {
        let on = self.view.nodes.get(node as usize)?.node;
        if let Err(state) = accepts_tasks(on) {
            return Some(Unfit::State(state.as_str()));
        }
        if let Some(at) = needs.filters.iter().position(|filter| !filter.matches(on)) {
            return Some(Unfit::Constraint(at));
        }
        if let Some(unfit) = needs.unsupported(on) {
            return Some(unfit);
        }
        if needs
            .hosts
            .as_ref()
            .is_some_and(|hosts| hosts.running_on(on.id).is_none())
        {
            return Some(Unfit::NoHost);
        }
        if needs.lacks_encryption(on) {
            return Some(Unfit::NoEncryption(
                on.description.encryption_problem.clone(),
            ));
        }
        if let Some(count) = needs.full(node) {
            return Some(Unfit::Full(count));
        }
        let ends = |holder| needs.outlasts(self.view.state, holder);
        let taken = self.ports.taken(on.id, needs.ports, ends);
        if let Some((port, holder)) = taken.or_else(|| self.promised_port(needs, node)) {
            return Some(Unfit::Port(port, holder));
        }
        self.shortage(needs, node).map(Unfit::Short)
    }
}
