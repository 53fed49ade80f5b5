//! Chooses the snapshot of a restore, the copies that it replaces, and its node. Pure.

use super::able_node;
use super::snapshots::cluster_of;
use crate::control::{lookup, validate, volumes};
use crate::refusal::Refusal;
use api::model::{
    Availability, ClusterVolume, CopyId, CopyState, Node, NodeId, NodeState, RestoreStep, Role,
    Service, Timestamp, VolumeCopy, VolumeRestore, data_title, is_folder, short_snapshot,
    split_slot,
};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::{Op, State};
use scheduler::volumes::backups::{Parts, current_copies};
use scheduler::volumes::{Data, Observed, SlotRef, observe, put, restores};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Copies<'v> = Vec<(String, &'v VolumeCopy)>;

/// A request, and the facts that decide on it.
struct Planner<'a> {
    state: &'a State,
    observed: &'a Observed<'a>,
    request: &'a RestoreVolumeRequest,
    /// Node that the user has named.
    wanted: Option<NodeId>,
}

/// Returns the name of the volume that a request fills.
pub(super) fn target(request: &RestoreVolumeRequest) -> &str {
    match request.new_name.as_str() {
        "" => &request.name,
        name => name,
    }
}

/// Returns the transaction that starts a restore, and remarks. `snapshots` are those with the volume, the oldest first.
pub(super) fn begin(
    state: &State,
    request: &RestoreVolumeRequest,
    snapshots: &[VolumeSnapshot],
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, Vec<String>), Refusal> {
    let wanted = (!request.node.is_empty()).then(|| lookup::node(state, &request.node));
    let planner = Planner {
        state,
        observed: &observe(state),
        request,
        wanted: wanted.transpose()?.map(|node| node.id),
    };
    planner.check_new_name()?;
    let named = planner.named_snapshot(snapshots)?;
    let (copy, from) = planner.replaced(named)?;
    let snapshot = named.map_or_else(|| planner.latest(snapshots, &copy), Ok)?;
    let mut notes = Vec::new();
    let sources = planner.sources(snapshot, &mut notes);
    let to = planner.node(from, &sources, &mut notes)?;
    let (id, mut ops) = (CopyId(ids()), Vec::new());
    for (name, source) in &sources {
        let mut volume = planner.idle_volume(name, &to)?;
        let copies = planner.copies(name);
        let on = |node| copies.iter().find(|(_, copy)| Some(copy.node) == node);
        let only = copies.first().filter(|_| copies.len() == 1);
        let own = on(Some(to.id)).or(on(from)).or(only);
        volume.last_restore = Some(VolumeRestore {
            id,
            copy: CopyId(ids()),
            repository: snapshot.repository.clone(),
            snapshot: snapshot.id.clone(),
            taken_at: Timestamp(snapshot.at),
            source: source.clone(),
            from: own.map(|(_, copy)| copy.node),
            to: to.id,
            step: RestoreStep::Filling,
            message: String::new(),
        });
        ops.push(put(volume));
    }
    Ok((ops, notes))
}

/// Returns the name of a volume's copy in a snapshot.
fn copy_in<'s>(snapshot: &'s VolumeSnapshot, name: &str) -> &'s str {
    let part = snapshot.parts.iter().find(|part| part.name == name);
    part.map_or("", |part| &part.copy)
}

impl<'a> Planner<'a> {
    fn copies(&self, name: &str) -> Copies<'a> {
        let volume = self.observed.volumes.get(name);
        volume.map_or_else(Vec::new, |volume| current_copies(self.observed, volume))
    }

    fn is_down(&self, node: NodeId) -> bool {
        let node = self.state.nodes().get(&node);
        node.is_none_or(|node| node.status.state == NodeState::Down)
    }

    fn check_new_name(&self) -> Result<(), Refusal> {
        let (name, mut problems) = (target(self.request), Vec::new());
        if !is_folder(name) || !self.request.new_name.is_empty() {
            validate::object("volume", name, &mut problems);
        }
        if !problems.is_empty() {
            return Err(Refusal::invalid(problems.join("\n")));
        }
        let volume = self.observed.volumes.get(&self.request.new_name);
        match volume.is_some_and(|volume| !volume.copies.is_empty()) {
            true => Err(Refusal::taken(format!(
                "volume {name} exists already; give --as another name, or remove that volume first"
            ))),
            false => Ok(()),
        }
    }

    fn named_snapshot<'s>(
        &self,
        snapshots: &'s [VolumeSnapshot],
    ) -> Result<Option<&'s VolumeSnapshot>, Refusal> {
        let RestoreVolumeRequest { name, snapshot, .. } = self.request;
        if matches!(snapshot.as_str(), "" | "latest") {
            return Ok(None);
        }
        let mut found = snapshots.iter().filter(|it| it.id.starts_with(snapshot));
        match (found.next(), found.next()) {
            (Some(only), None) => Ok(Some(only)),
            (None, _) => Err(Refusal::not_found(format!(
                "no snapshot {snapshot:?} has {}; see `clusterctl volume snapshots {name}`",
                data_title(name)
            ))),
            _ => Err(Refusal::invalid(format!(
                "the ids of several snapshots begin with {snapshot}; give more digits"
            ))),
        }
    }

    /// Returns the name of the copy that is restored, and the node of the one that it replaces.
    fn replaced(
        &self,
        snapshot: Option<&VolumeSnapshot>,
    ) -> Result<(String, Option<NodeId>), Refusal> {
        let RestoreVolumeRequest { name, copy, .. } = self.request;
        let copies = self.copies(target(self.request));
        let named = |name: &str| copies.iter().find(|(it, _)| it == name);
        let on_node = copies.iter().find(|(_, it)| Some(it.node) == self.wanted);
        let mut lost = copies
            .iter()
            .filter(|(_, it)| it.state == CopyState::Missing || self.is_down(it.node));
        let only_lost = lost.next().filter(|_| lost.next().is_none());
        let found = match &copies[..] {
            [] => return Ok((copy.clone(), None)),
            [only] if only.0.is_empty() => Some(only),
            _ if !copy.is_empty() => named(copy).or(on_node),
            [only] => Some(only),
            _ => on_node
                .or_else(|| named(copy_in(snapshot?, name)))
                .or(only_lost),
        };
        let Some((own, found)) = found else {
            let names: Vec<&str> = copies.iter().map(|(name, _)| name.as_str()).collect();
            return Err(Refusal::first(format!(
                "{} has a copy with its own files for each of {}; choose one with --copy or --node",
                data_title(name),
                names.join(", ")
            )));
        };
        // The slots of a lost node must not take over the copy of others.
        if let Some((other, there)) = on_node.filter(|(it, _)| it != own)
            && self.observed.volumes[name].slots_on(found.node).count() > 0
        {
            return Err(Refusal::first(format!(
                "node {} has the copy of {other}, and can't have that of {own} too; choose another node",
                there.hostname
            )));
        }
        let series = if copy.is_empty() { own } else { copy };
        let found = on_node.map_or(*found, |(_, copy)| *copy);
        Ok((series.clone(), Some(found.node)))
    }

    /// Returns the latest snapshot of a copy, unless that is a guess among several clusters or copies.
    fn latest<'s>(
        &self,
        snapshots: &'s [VolumeSnapshot],
        copy: &str,
    ) -> Result<&'s VolumeSnapshot, Refusal> {
        let (name, own) = (&self.request.name, cluster_of(self.state));
        let has_own = snapshots.iter().any(|it| it.cluster == own);
        let is_candidate = |it: &&VolumeSnapshot| {
            (!has_own || it.cluster == own) && (copy.is_empty() || copy_in(it, name) == copy)
        };
        let candidates: Vec<&VolumeSnapshot> = snapshots.iter().filter(is_candidate).collect();
        let problem = match candidates.last() {
            None if copy.is_empty() => {
                "has no snapshot in that repository under this name, which begins with its stack's"
                    .to_owned()
            }
            None => format!("has no snapshot of the copy of {copy} in that repository"),
            Some(last) if candidates.iter().any(|it| it.cluster != last.cluster) => {
                "has snapshots of several other clusters".into()
            }
            Some(last) => {
                let of = copy_in(last, name);
                if of.is_empty() || candidates.iter().all(|it| copy_in(it, name) == of) {
                    return Ok(last);
                }
                "has snapshots of several copies".into()
            }
        };
        Err(Refusal::first(format!(
            "{} {problem}; see `clusterctl volume snapshots`, and choose one with --snapshot",
            data_title(name)
        )))
    }

    /// Returns the volumes that are restored, each with its name in the snapshot.
    fn sources(
        &self,
        snapshot: &VolumeSnapshot,
        notes: &mut Vec<String>,
    ) -> BTreeMap<String, String> {
        let RestoreVolumeRequest { name, only, .. } = self.request;
        let is_alone = *only || !self.request.new_name.is_empty();
        let services = |name: &str| self.observed.demand.services(name);
        let mut sources = BTreeMap::from([(target(self.request).to_owned(), name.clone())]);
        let mut others: BTreeSet<&str> = snapshot.parts.iter().map(|it| &*it.name).collect();
        others.remove(name.as_str());
        // A snapshot may name any volume or path, so a part comes along only with the services of this one.
        let belongs = |other: &str, sources: &BTreeMap<String, String>| match services(other) {
            [] => {
                let mut problems = Vec::new();
                validate::object("volume", other, &mut problems);
                problems.is_empty() && services(name).is_empty()
            }
            users => sources
                .keys()
                .flat_map(|name| services(name))
                .any(|service| users.iter().any(|user| user.id == service.id)),
        };
        while let Some(other) = others.iter().find(|it| !is_alone && belongs(it, &sources)) {
            let other = *other;
            sources.insert(other.to_owned(), other.to_owned());
            others.remove(other);
        }
        let id = short_snapshot(&snapshot.id);
        notes.extend(others.iter().map(|other| {
            format!(
                "the snapshot also has {} at the same instant, which is not restored; `clusterctl volume restore --only \
                 --snapshot {id} {other}` does that",
                data_title(other)
            )
        }));
        sources
    }

    /// Returns the services that use the volumes.
    fn services(&self, sources: &BTreeMap<String, String>) -> Vec<&'a Service> {
        let all = sources
            .keys()
            .flat_map(|it| self.observed.demand.services(it));
        let by_id: BTreeMap<_, _> = all.map(|service| (service.id, *service)).collect();
        by_id.into_values().collect()
    }

    /// Returns the node of the restored copies: the named one, the one of the replaced copy, or one that suits the services.
    fn node(
        &self,
        from: Option<NodeId>,
        sources: &BTreeMap<String, String>,
        notes: &mut Vec<String>,
    ) -> Result<Arc<Node>, Refusal> {
        let (state, services) = (self.state, self.services(sources));
        let name = target(self.request);
        let first_copy = || sources.keys().find_map(|it| self.copies(it).pop());
        let home = from.or_else(|| Some(first_copy()?.1.node));
        let usable = home.filter(|home| !self.is_down(*home));
        let to = match self.wanted.or(usable) {
            Some(id) => able_node(state, id)?,
            None => {
                let all = state
                    .nodes()
                    .keys()
                    .filter_map(|id| able_node(state, *id).ok());
                let free =
                    all.filter(|node| self.copies(name).iter().all(|(_, it)| it.node != node.id));
                // A new volume goes where its source is, or may be. Managers have the repository's secrets already.
                let source = &self.request.name;
                let guides = match services.is_empty() {
                    true => self.observed.demand.services(source),
                    false => &services[..],
                };
                let mut others = self.nodes_of_other_data(guides);
                if services.is_empty() {
                    others.extend(self.copies(source).iter().map(|(_, it)| it.node));
                }
                let best = free.min_by_key(|node| {
                    (
                        !others.contains(&node.id),
                        restores::obstacle(state, guides, node).is_some(),
                        node.spec.availability != Availability::Active,
                        guides.is_empty() && node.spec.role != Role::Manager,
                        node.description.low_disk_bytes.is_some(),
                        state
                            .tasks_of_node(node.id)
                            .filter(|it| it.is_running())
                            .count(),
                    )
                });
                best.ok_or_else(|| {
                    Refusal::first("no node is free for the copy; choose one with --node")
                })?
            }
        };
        let mut doubts = Vec::from_iter(restores::obstacle(state, &services, &to));
        if let Some(home) = home.filter(|home| *home != to.id) {
            doubts.extend(self.left_behind(name, home, sources));
            if let (Some(doubt), Some(_)) = (doubts.first(), usable) {
                return Err(Refusal::first(format!(
                    "{doubt}; restore without --node, and use `clusterctl volume move` afterwards"
                )));
            }
            notes.extend(self.may_run_on(home, name));
        }
        notes.extend(doubts.iter().map(|doubt| format!("Warning: {doubt}")));
        Ok(to)
    }

    /// Returns the nodes that have the only copy of some data of these services, or that a restore is filling one on.
    fn nodes_of_other_data(&self, services: &[&Service]) -> BTreeSet<NodeId> {
        let data = services.iter().flat_map(|it| SlotRef::new(it, 1).data());
        let node = |data: Data<'_>| {
            let volume = self.observed.volumes.get(&data.name)?;
            match (volume.restoring(), &self.copies(&data.name)[..]) {
                (Some(restore), _) => Some(restore.to),
                (None, [(_, only)]) if only.state != CopyState::Missing => Some(only.node),
                _ => None,
            }
        };
        data.filter(|it| !it.is_template).filter_map(node).collect()
    }

    /// Names the data that would hold the services to their former node.
    fn left_behind(
        &self,
        name: &str,
        home: NodeId,
        sources: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let group = scheduler::volumes::moves::group(self.state, self.observed, name, home);
        let written = Parts::of(self.state, self.observed, name, home, true).copies;
        let all = BTreeSet::from_iter(group.volumes.into_iter().chain(written.into_keys()));
        let staying = all.iter().filter(|it| !sources.contains_key(*it));
        let note = |other: &String| {
            format!(
                "its services also use {}, which stays on the former node, so they would wait until you restore or forget that",
                data_title(other)
            )
        };
        staying.map(note).collect()
    }

    /// Warns of a service that a node without contact doesn't stop by itself.
    fn may_run_on(&self, home: NodeId, name: &str) -> Option<String> {
        let node = self.state.nodes().get(&home)?;
        let mut slots = self.observed.volumes.get(name)?.slots_on(home);
        let service = slots.find_map(|slot| {
            let service = self.state.service_by_name(split_slot(slot).0)?;
            (!service.spec.template.disconnect.exclusive).then_some(&service.spec.name)
        })?;
        self.is_down(home).then(|| {
            format!(
                "Warning: if node {} is only cut off, service {service} still runs there with the former files, until the node \
                 returns; deploy.exclusive prevents that",
                lookup::name(node)
            )
        })
    }

    /// Returns a volume that nothing else is changing.
    fn idle_volume(&self, name: &str, to: &Node) -> Result<ClusterVolume, Refusal> {
        volumes::refuse_plugin(self.state, name)?;
        let new = || ClusterVolume {
            name: name.to_owned(),
            ..ClusterVolume::default()
        };
        let volume = self.observed.volumes.get(name).cloned().unwrap_or_else(new);
        let there = volume.copy_on(to.id);
        let problem = if volume.moving().is_some() {
            format!("is moving; `clusterctl volume move --cancel {name}` ends that")
        } else if volume.restoring().is_some() {
            format!("is being restored; `clusterctl volume restore --cancel {name}` ends that")
        } else if there.is_some_and(|copy| copy.state.is_transient()) {
            let node = lookup::name(to);
            format!("has an earlier copy on node {node}, which is being cleared away; try again")
        } else {
            return Ok(volume);
        };
        Err(Refusal::first(format!("{} {problem}", data_title(name))))
    }
}
