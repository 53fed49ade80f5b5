//! Keeps the tasks of replicated services on the nodes that have their data.
//!
//! A slot returns to its copy of each volume, and waits while that node can't run it. A new slot takes the copy of another
//! service's slot with its number, or else the one that was used last, of those that no other slot of the service has. Without one it prefers nodes that have the sources of its
//! binds, and gets a new volume.

use super::filters::ConstraintFilter;
use super::volumes::Volumes;
use crate::view::{ClusterView, ServiceTasks};
use crate::volumes::{Data, SlotRef, is_shared_by_plugin, loss_cure, replicas_share};
use api::message;
use api::model::Reason;
use api::model::{
    ClusterVolume, CopyState, LEVEL_0_2_PRE, Message, Node, NodeId, NodeState, PathKind,
    REPORTED_PATHS_MAX, Service, VolumeCopy, data_title, is_folder, split_slot,
};
use std::collections::BTreeSet;

/// Nodes for a slot with data.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// Any node, preferably one of these.
    Any(Vec<u32>),
    /// One of these nodes, which have this volume or path.
    Only(Vec<u32>, String),
    /// No node, for this reason.
    Wait(Message),
}

/// Data of one service's slots.
pub(super) struct Claims<'a> {
    /// The service and its companions, as far as their data holds them.
    family: Vec<&'a Service>,
    has_replicas: bool,
    /// Nodes that meet the constraints.
    eligible: BTreeSet<NodeId>,
    /// Nodes whose copies belong to a slot of the service.
    used: BTreeSet<NodeId>,
}

/// One source of a slot's mounts.
struct Source<'s> {
    data: Data<'s>,
    slot: String,
    stack: Option<&'s str>,
    volume: Option<&'s ClusterVolume>,
    /// False if the slot must not take the copy of another replica.
    is_shared: bool,
}

impl<'s> Source<'s> {
    /// Returns the copy that the slot has used.
    fn home(&self) -> Option<&'s VolumeCopy> {
        self.volume?
            .copy_on(self.volume?.users.get(&self.slot)?.home()?)
    }
}

impl<'a> Claims<'a> {
    /// Returns the claims of a service, or none if no data holds its tasks.
    pub fn new(
        view: &ClusterView<'a>,
        volumes: &Volumes<'a>,
        tasks: &ServiceTasks<'_, 'a>,
    ) -> Option<Self> {
        let replicas = tasks.service.spec.mode.replicas()?;
        let mut family = volumes.family(tasks.service);
        family.retain(|service| !service.spec.template.placement.ignore_volumes);
        if family.is_empty() {
            return None;
        }
        let slots: BTreeSet<u32> = tasks.used_slots().map(|slot| slot.number).collect();
        let mut used = BTreeSet::new();
        for service in &family {
            let known = SlotRef::new(service, 1)
                .data()
                .filter_map(|data| volumes.known.get(&data.name));
            for (slot, node) in known.flat_map(ClusterVolume::homes) {
                let (name, number) = split_slot(slot);
                if name == service.spec.name && (number <= replicas || slots.contains(&number)) {
                    used.insert(node);
                }
            }
        }
        let filters = ConstraintFilter::of(tasks.service);
        let eligible = view
            .nodes
            .iter()
            .filter(|on| filters.iter().all(|filter| filter.matches(on.node)));
        Some(Self {
            family,
            has_replicas: replicas > 1,
            eligible: eligible.map(|on| on.node.id).collect(),
            used,
        })
    }

    /// Notes that a slot has got a node.
    pub fn place(&mut self, node: NodeId) {
        self.used.insert(node);
    }

    /// Returns the nodes that a slot may use.
    pub fn claim(&self, view: &ClusterView<'a>, volumes: &Volumes<'a>, slot: u32) -> Claim {
        let indexes = |nodes: BTreeSet<NodeId>| {
            nodes
                .into_iter()
                .filter_map(|id| view.node_index(id))
                .collect()
        };
        let mut sources = self.sources(volumes, slot);
        sources.retain(|source| !is_shared_by_plugin(view.state, source.data.mount));
        match self
            .by_copies(view, &sources)
            .and_then(|found| self.by_paths(view, &sources, found))
        {
            Err(reason) => Claim::Wait(reason),
            Ok(Some((nodes, name))) => Claim::Only(indexes(nodes), name.to_owned()),
            Ok(None) if self.used.is_empty() => {
                Claim::Any(indexes(volumes.near(&self.family, slot)))
            }
            Ok(None) => Claim::Any(Vec::new()),
        }
    }

    fn sources<'s>(&'s self, volumes: &'s Volumes<'a>, number: u32) -> Vec<Source<'s>> {
        let mut sources = Vec::new();
        for service in &self.family {
            let slot = SlotRef::new(service, number);
            sources.extend(slot.sources().map(|data| {
                Source {
                    slot: slot.name(),
                    stack: service.spec.stack.as_deref(),
                    volume: volumes.known.get(&data.name).filter(|_| data.holds_task()),
                    is_shared: !self.has_replicas
                        || (data.is_template
                            && SlotRef::new(service, 0)
                                .sources()
                                .all(|other| other.name != data.name))
                        || !data.holds_task()
                        || replicas_share(service, &data, volumes.demand.services(&data.name)),
                    data,
                }
            }));
        }
        // A slot's own copies decide first.
        sources.sort_by_key(|source| source.home().is_none());
        sources
    }

    /// Returns the nodes that have the right copy of each volume.
    fn by_copies<'s>(
        &self,
        view: &ClusterView<'a>,
        sources: &'s [Source<'s>],
    ) -> Result<Found<'s>, Message> {
        let mut found: Found<'s> = None;
        for source in sources {
            let name = source.data.name.as_str();
            let within = found.as_ref().map(|(nodes, _)| nodes);
            let copies = match source.home() {
                Some(home) => vec![home],
                None if within.is_some() && !source.is_shared => continue,
                None => self.free_copies(source, within),
            };
            let Some(first) = copies.first() else {
                continue;
            };
            let nodes: BTreeSet<NodeId> = copies
                .iter()
                .flat_map(|copy| nodes_with(view, name, copy))
                .collect();
            if nodes.is_empty() {
                return Err(missing(view, name, first));
            }
            match &mut found {
                None => found = Some((nodes, name)),
                Some((before, _)) if !before.is_disjoint(&nodes) => {
                    before.retain(|node| nodes.contains(node))
                }
                // The same path on another node may be unrelated, such as /var/log.
                Some(_)
                    if is_folder(name)
                        && source.home().is_none()
                        && source.data.mount.options.project.is_none() => {}
                Some((before, other)) => {
                    let node = before.first().and_then(|id| view.state.nodes().get(id));
                    return Err(message!(
                        "the data of {} is on {}, and that of {} on {}",
                        data_title(other), node.map_or("", |node| &node.description.hostname), data_title(name), first.hostname;
                        "bring them together with {command}" => any_volume_move()
                    ));
                }
            }
        }
        Ok(found)
    }

    /// Returns the best copies for a slot without one. `within` are the nodes with the slot's other data.
    fn free_copies<'s>(
        &self,
        source: &Source<'s>,
        within: Option<&BTreeSet<NodeId>>,
    ) -> Vec<&'s VolumeCopy> {
        let Some(volume) = source.volume else {
            return Vec::new();
        };
        let is_own_folder = is_folder(&volume.name) && source.data.mount.options.project.is_none();
        let is_free = |copy: &&VolumeCopy| {
            copy.state.holds_data()
                && (source.is_shared || !self.used.contains(&copy.node))
                && (!is_own_folder
                    || copy.state == CopyState::Missing
                    || self.eligible.contains(&copy.node))
        };
        let mut copies: Vec<&VolumeCopy> = volume.copies.iter().filter(is_free).collect();
        let retired_on = volume.users.get(&source.slot).and_then(|user| user.node);
        // A renamed service has its predecessor in the same stack.
        let is_of_stack = |slot: &str| {
            source
                .stack
                .and_then(|it| slot.strip_prefix(it))
                .is_some_and(|it| it.starts_with('_'))
        };
        let rank = |copy: &VolumeCopy| {
            let peers = volume.homes().filter(|(slot, node)| {
                *node == copy.node && split_slot(slot).1 == split_slot(&source.slot).1
            });
            (
                !volume.is_stale(copy.node),
                within.is_some_and(|nodes| nodes.contains(&copy.node)),
                self.eligible.contains(&copy.node),
                retired_on == Some(copy.node),
                peers.map(|(slot, _)| is_of_stack(slot)).max(),
                copy.used_at,
            )
        };
        if copies.len() > 1 {
            let best = copies.iter().map(|copy| rank(copy)).max();
            copies.retain(|copy| Some(rank(copy)) == best);
        }
        copies
    }

    /// Returns false if a node's folder is out of date, or belongs to another replica.
    fn is_usable(&self, source: &Source<'_>, node: NodeId) -> bool {
        let copy = source.volume.and_then(|volume| volume.copy_on(node));
        copy.is_none_or(|copy| copy.state != CopyState::Forgotten)
            && (source.is_shared || !self.used.contains(&node))
    }

    /// Narrows the nodes to those that have the sources of the slot's other binds, and its shares, if any of them has.
    fn by_paths<'s>(
        &self,
        view: &ClusterView<'a>,
        sources: &'s [Source<'s>],
        mut found: Found<'s>,
    ) -> Result<Found<'s>, Message> {
        for source in sources.iter().filter(|source| source.home().is_none()) {
            let path = source.data.name.as_str();
            let candidates = found.as_ref().map_or(&self.eligible, |(nodes, _)| nodes);
            if candidates.len() < 2 {
                break;
            }
            let mut nodes = BTreeSet::new();
            let mut is_lacking = false;
            for node in candidates
                .iter()
                .filter_map(|id| view.state.nodes().get(id))
            {
                let known = &node.description;
                match known.paths.get(path) {
                    None if known.shares.iter().any(|share| share == path) => {
                        nodes.insert(node.id);
                    }
                    None if !is_folder(path) => is_lacking = true,
                    Some(kind) if !kind.has_content() => is_lacking = true,
                    Some(PathKind::Folder) if !self.is_usable(source, node.id) => is_lacking = true,
                    Some(_) => drop(nodes.insert(node.id)),
                    None if node.status.state == NodeState::Ready
                        && known.level >= LEVEL_0_2_PRE
                        && known.paths.len() < REPORTED_PATHS_MAX =>
                    {
                        return Err(Reason::AwaitsPaths.with(format!(" {path}")));
                    }
                    None => {}
                }
            }
            if is_lacking && !nodes.is_empty() {
                found = Some((nodes, path));
            }
        }
        Ok(found)
    }
}

/// Nodes to which a slot is limited, and the volume or path that limits it.
type Found<'s> = Option<(BTreeSet<NodeId>, &'s str)>;

/// Returns the nodes on which a task finds the data of a copy. A folder on a network file system is on other nodes too. Any other
/// files at the same path may be out of date, so the task takes them only after the user has given up its copy.
fn nodes_with(view: &ClusterView<'_>, name: &str, copy: &VolumeCopy) -> Vec<NodeId> {
    let mut nodes = Vec::from_iter((copy.state != CopyState::Missing).then_some(copy.node));
    let is_shared = |node: &Node| node.description.paths.get(name) == Some(&PathKind::Shared);
    let own = view.state.nodes().get(&copy.node);
    if own.is_none_or(|own| is_shared(own)) {
        let sharing = view.nodes.iter().filter(|other| is_shared(other.node));
        nodes.extend(sharing.map(|other| other.node.id));
    }
    nodes
}

/// Returns the message of a task whose copy is missing.
fn missing(view: &ClusterView<'_>, name: &str, copy: &VolumeCopy) -> Message {
    let (title, node, cure) = (
        data_title(name),
        &copy.hostname,
        loss_cure(view.state, name),
    );
    let waits = match view.node_index(copy.node) {
        Some(_) => {
            message!("waits for the data of {title}, which has disappeared from {node}"; "restore it there,")
        }
        None => {
            message!("waits for the data of {title}, which is on the removed node {node}"; "join that machine again,")
        }
    };
    waits.or(cure)
}
