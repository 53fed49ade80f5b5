//! Chooses the snapshot of a restore, the copies that it replaces, and its node. Pure, except [`settled`].

use super::snapshots;
use crate::refusal::Refusal;
use crate::repositories::{able_node, check_archives};
use crate::{lookup, validate, volumes};
use api::model::{
    Availability, ClusterVolume, CopyId, CopyState, Message, Node, NodeId, NodeState, Ranking,
    Release, RestoreStep, Role, Service, Timestamp, VolumeCopy, VolumeRestore, data_title,
    is_folder, short_snapshot, split_slot,
};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::{Op, State};
use api::{advice, message, warning};
use scheduler::volumes::backups::{Parts, current_copies, writers};
use scheduler::volumes::{Data, Observed, SlotRef, observe, put, restores};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Copies<'v> = Vec<(String, &'v VolumeCopy)>;

/// A request, and the facts that decide on it.
pub(super) struct Planner<'a> {
    state: &'a State,
    observed: &'a Observed<'a>,
    request: &'a RestoreVolumeRequest,
    /// Node that the user has named.
    wanted: Option<NodeId>,
    /// The copies on other nodes stay as they are.
    pub is_beside: bool,
}

/// Returns the name of the volume that a request fills.
pub fn target(request: &RestoreVolumeRequest) -> &str {
    match request.new_name.as_str() {
        "" => &request.name,
        name => name,
    }
}

/// Returns the transaction that starts a restore, and remarks. `snapshots` are those with the volume, the oldest first.
pub fn begin(
    state: &State,
    request: &RestoreVolumeRequest,
    snapshots: &[VolumeSnapshot],
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, Vec<Message>), Refusal> {
    let observed = observe(state);
    let planner = Planner::new(state, &observed, request)?;
    planner.check_new_name()?;
    let mut notes = Vec::new();
    let (snapshot, from) = planner.snapshot(snapshots, &mut notes)?;
    let name = &request.name;
    if snapshots::part(snapshot, name).is_some_and(|part| part.is_dump)
        && scheduler::volumes::rehearsals::load_options(state, name).is_none()
    {
        let cause = message!(
            "{} is a dump, and has no files of {}",
            snapshots::title(snapshot),
            data_title(name)
        );
        let if_lost = advice!("If the volume is lost, first let its service start empty with {command}" => volume_forget(None, name));
        return Err(Refusal::first(
            cause
                .and(
                    advice!("add load to its x-backup, deploy, and try again,")
                        .or(snapshots::dump_cure(&snapshot.id, name)),
                )
                .joined(". ", if_lost),
        ));
    }
    if snapshots::part(snapshot, name).is_some_and(|part| part.is_dump) {
        notes.push(message!("the new database has only what the dump and its service's variables create, so it may lack other users and databases"));
    }
    let sources = planner.sources(snapshot, &mut notes);
    start(&planner, (snapshot, from), &sources, notes, ids)
}

/// Returns the snapshot that a request names, or else the best one with its ranking.
pub fn choose<'s>(
    state: &State,
    request: &RestoreVolumeRequest,
    snapshots: &'s [VolumeSnapshot],
) -> Result<(&'s VolumeSnapshot, Ranking), Refusal> {
    let observed = observe(state);
    let planner = Planner::new(state, &observed, request)?;
    match planner.named_snapshot(snapshots)? {
        Some(named) => Ok((named, Ranking::default())),
        None => planner.best(snapshots),
    }
}

/// Returns the transaction that replaces the copy on the node `from`. `sources` has each volume's name in the snapshot.
pub(super) fn start(
    planner: &Planner<'_>,
    (snapshot, from): (&VolumeSnapshot, Option<NodeId>),
    sources: &BTreeMap<String, String>,
    mut notes: Vec<Message>,
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, Vec<Message>), Refusal> {
    let to = planner.node(from, sources, &mut notes)?;
    let (id, mut ops) = (CopyId(ids()), Vec::new());
    for (name, source) in sources {
        let mut volume = planner.idle_volume(name, &to)?;
        let copies = planner.copies(name);
        let on = |node| copies.iter().find(|(_, copy)| Some(copy.node) == node);
        let only = copies.first().filter(|_| copies.len() == 1);
        let own = on(Some(to.id)).or(on(from)).or(only);
        let until = planner.until(snapshot, source);
        super::point_in_time::check_end(snapshot, source, until)?;
        volume.last_restore = Some(VolumeRestore {
            id,
            copy: CopyId(ids()),
            repository: snapshot.repository.clone(),
            snapshot: snapshot.id.clone(),
            taken_at: Timestamp(until.unwrap_or(snapshot.at)),
            replays: until.is_some(),
            loads: snapshots::part(snapshot, source).is_some_and(|part| part.is_dump),
            source: source.clone(),
            from: own.map(|(_, copy)| copy.node),
            to: to.id,
            step: RestoreStep::Filling,
            message: Message::default(),
            stack: String::new(),
            is_filled: false,
        });
        ops.push(put(volume));
    }
    Ok((ops, notes))
}

/// Returns the volumes of a rollback with their restores, whose ids it gives to the release. Each snapshot has one restore.
pub fn for_rollback(
    state: &State,
    release: &mut Release,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Vec<ClusterVolume>, Refusal> {
    let (observed, mut volumes) = (observe(state), Vec::new());
    release.data.sort_by(|a, b| a.snapshot.cmp(&b.snapshot));
    for parts in release.data.chunk_by_mut(|a, b| a.snapshot == b.snapshot) {
        let request = RestoreVolumeRequest {
            name: parts[0].volume.clone(),
            ..RestoreVolumeRequest::default()
        };
        let snapshot = VolumeSnapshot {
            id: parts[0].snapshot.clone(),
            repository: crate::repositories::find(state, &parts[0].repository)?
                .name
                .clone(),
            at: parts[0].taken_at.0,
            ..VolumeSnapshot::default()
        };
        let planner = Planner::new(state, &observed, &request)?;
        let sources = parts
            .iter()
            .map(|it| (it.volume.clone(), it.volume.clone()))
            .collect();
        let (_, from) = planner.replaced(None)?;
        let (ops, _) = start(&planner, (&snapshot, from), &sources, Vec::new(), ids)?;
        for op in ops {
            let Op::PutVolume(mut volume) = op else {
                continue;
            };
            if let Some(restore) = &mut volume.last_restore {
                restore.stack.clone_from(&release.stack);
                if let Some(own) = parts.iter().find(|part| part.volume == volume.name) {
                    (restore.taken_at, restore.replays, restore.loads) =
                        (own.taken_at, own.replays, own.is_dump);
                }
                parts
                    .iter_mut()
                    .for_each(|it| it.restore = Some(restore.id));
            }
            volumes.push(*volume);
        }
    }
    Ok(volumes)
}

/// Names a standby that has the data of a lost copy, with the command that continues there.
pub fn standby_choice(state: &State, volume: &ClusterVolume, lost: &VolumeCopy) -> Option<Message> {
    let is_given_up = |node: &api::model::Node| {
        node.status.state == NodeState::Down
            && node.spec.availability == api::model::Availability::Drain
    };
    let is_left = |id| {
        state
            .nodes()
            .get(&id)
            .is_some_and(|node| !is_given_up(node))
    };
    let standbys =
        (volume.standbys.iter()).filter(|it| it.has_data_of(lost.id) && is_left(it.node));
    let standby = standbys.max_by_key(|it| it.taken_at)?;
    let since = standby
        .taken_at
        .and_then(|at| jiff::Timestamp::from_millisecond(at.0).ok());
    let since = since.map_or_else(String::new, |at| format!(" of {at:.0} or later"));
    Some(message!(
        "node {} has a standby copy{since},", standby.hostname;
        "with which {command} continues" => volume_promote(None, &volume.name)
    ))
}

/// Returns the name of a volume's copy in a snapshot.
fn copy_in<'s>(snapshot: &'s VolumeSnapshot, name: &str) -> &'s str {
    snapshots::part(snapshot, name).map_or("", |part| &part.copy)
}

impl<'a> Planner<'a> {
    pub fn new(
        state: &'a State,
        observed: &'a Observed<'a>,
        request: &'a RestoreVolumeRequest,
    ) -> Result<Self, Refusal> {
        let wanted = (!request.node.is_empty()).then(|| lookup::node(state, &request.node));
        Ok(Self {
            state,
            observed,
            request,
            wanted: wanted.transpose()?.map(|node| node.id),
            is_beside: false,
        })
    }

    /// Returns the snapshot, and the node of the copy that it replaces. Names a standby that the restore passes over.
    fn snapshot<'s>(
        &self,
        all: &'s [VolumeSnapshot],
        notes: &mut Vec<Message>,
    ) -> Result<(&'s VolumeSnapshot, Option<NodeId>), Refusal> {
        let named = self.named_snapshot(all)?;
        let chosen = named.map_or_else(|| self.best(all).map(|(best, _)| best), Ok)?;
        let (_, from) = self.replaced(named)?;
        let volume = self.observed.volumes.get(target(self.request));
        let lost = volume.zip(from).and_then(|(volume, from)| {
            let copy = volume.copy_on(from)?;
            let is_lost = self.is_down(from) || copy.state == CopyState::Missing;
            standby_choice(self.state, volume, copy).filter(|_| is_lost)
        });
        notes.extend(lost.map(|choice| {
            choice
                .joined(
                    ", ",
                    advice!("after Ctrl-C"; "the restore sets that copy aside"),
                )
                .into_warning()
        }));
        Ok((chosen, from))
    }

    /// Returns true if one service that isn't a job writes both volumes. Their files then fit together only at one instant.
    pub fn are_tied(&self, name: &str, other: &str) -> bool {
        let demand = &self.observed.demand;
        if demand.services(name).is_empty() && demand.services(other).is_empty() {
            // After `stack rm`, only the slots are known. On a new cluster, nothing is replaced.
            let slots = |it| {
                self.observed
                    .volumes
                    .get(it)
                    .into_iter()
                    .flat_map(|it| it.users.keys())
            };
            return (!is_folder(other) && self.copies(other).is_empty())
                || slots(name).any(|slot| slots(other).any(|it| it == slot));
        }
        let others = writers(self.observed, other);
        let mut own = writers(self.observed, name).into_iter();
        own.any(|service| !service.spec.job && others.iter().any(|it| it.id == service.id))
    }

    pub fn copies(&self, name: &str) -> Copies<'a> {
        let volume = self.observed.volumes.get(name);
        let mut copies =
            volume.map_or_else(Vec::new, |volume| current_copies(self.observed, volume));
        copies.retain(|(_, copy)| !self.is_beside || Some(copy.node) == self.wanted);
        copies
    }

    fn is_down(&self, node: NodeId) -> bool {
        let node = self.state.nodes().get(&node);
        node.is_none_or(|node| node.status.state == NodeState::Down)
    }

    pub fn check_new_name(&self) -> Result<(), Refusal> {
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
            (None, _) => Err(Refusal::not_found(message!(
                "no snapshot {snapshot:?} has {}", data_title(name);
                "see {command}" => volume_snapshots(Some(name))
            ))),
            _ => Err(Refusal::invalid(format!(
                "the ids of several snapshots begin with {snapshot}; give more digits"
            ))),
        }
    }

    /// Returns the name of the copy that is restored, and the node of the one that it replaces.
    pub fn replaced(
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
            && (self.observed.volumes.get(name))
                .is_some_and(|it| it.slots_on(found.node).count() > 0)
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

    /// Returns the best snapshot of the copy that is replaced, unless that is a guess among several copies.
    fn best<'s>(
        &self,
        snapshots: &'s [VolumeSnapshot],
    ) -> Result<(&'s VolumeSnapshot, Ranking), Refusal> {
        let (name, (copy, _)) = (&self.request.name, self.replaced(None)?);
        let candidates = || {
            snapshots
                .iter()
                .filter(|it| copy.is_empty() || copy_in(it, name) == copy)
        };
        let volume = self.observed.volumes.get(name);
        let current = self
            .copies(name)
            .into_iter()
            .find(|(own, _)| copy.is_empty() || *own == copy);
        let ranking = snapshots::ranked(
            self.state,
            name,
            volume.zip(current.map(|(_, it)| it)),
            candidates(),
        );
        let problem = match ranking
            .copies
            .first()
            .and_then(|best| candidates().find(|it| it.id == best.id))
        {
            None if copy.is_empty() => {
                "has no snapshot in the repository (the name of a stack's volume begins with the stack's, as in shop_db)"
                    .to_owned()
            }
            None => format!("has no snapshot of the copy of {copy} in that repository"),
            Some(best) => {
                let (of, mut others) = (
                    copy_in(best, name),
                    candidates().filter(|it| it.cluster == best.cluster),
                );
                if of.is_empty() || others.all(|it| copy_in(it, name) == of) {
                    return Ok((best, ranking));
                }
                "has snapshots of several copies".into()
            }
        };
        Err(Refusal::first(message!(
            "{} {problem}", data_title(name);
            "see {command}, and choose one with --snapshot" => volume_snapshots(None)
        )))
    }

    /// Returns the time up to which a volume's log is replayed. A database that comes along with another volume keeps its commits.
    fn until(&self, snapshot: &VolumeSnapshot, source: &str) -> Option<i64> {
        let RestoreVolumeRequest { name, at, .. } = self.request;
        match source == name {
            true => *at,
            false => snapshot
                .log_end(source)
                .map(|end| at.map_or(end, |at| at.min(end))),
        }
    }

    /// Returns the volumes that are restored, each with its name in the snapshot.
    fn sources(
        &self,
        snapshot: &VolumeSnapshot,
        notes: &mut Vec<Message>,
    ) -> BTreeMap<String, String> {
        let RestoreVolumeRequest { name, only, .. } = self.request;
        let is_alone = *only || !self.request.new_name.is_empty();
        let mut sources = BTreeMap::from([(target(self.request).to_owned(), name.clone())]);
        let mut others: BTreeSet<&str> = snapshot.parts.iter().map(|it| &*it.name).collect();
        others.remove(name.as_str());
        // A snapshot may name any volume or path.
        let comes_along = |other: &&str| {
            let mut problems = Vec::new();
            if !is_folder(other) {
                validate::object("volume", other, &mut problems);
            }
            !is_alone && problems.is_empty() && self.are_tied(name, other)
        };
        let moment = match self.request.at {
            Some(_) => format!("the backup of {}", api::text::format_timestamp(snapshot.at)),
            None => "the same moment".into(),
        };
        for other in others.extract_if(.., comes_along) {
            sources.insert(other.to_owned(), other.to_owned());
            let moment = self.until(snapshot, other).map_or(moment.clone(), |at| {
                format!(
                    "its archived commits of {}",
                    api::text::format_timestamp(at)
                )
            });
            notes.push(message!(
                "{} goes back to {moment}, because it is used together with {name}", data_title(other);
                "--only leaves it as it is"
            ));
        }
        let id = short_snapshot(&snapshot.id);
        notes.extend(others.iter().map(|other| {
            message!(
                "the snapshot also has {} from {moment}, which is not restored", data_title(other);
                "{command} does that" => volume_restore_only(&id, &other)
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
        notes: &mut Vec<Message>,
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
                    // The source of a move stays for as long as its target is down.
                    let mut volumes = sources
                        .keys()
                        .filter_map(|it| self.observed.volumes.get(it));
                    (
                        volumes.any(|it| {
                            it.copy_on(node.id)
                                .is_some_and(|it| it.state.is_transient())
                        }),
                        !others.contains(&node.id),
                        restores::obstacle(state, guides, node).is_some(),
                        self.request.at.is_some() && check_archives(state, [node.id]).is_err(),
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
                    Refusal::first("no node is free for the copy, because each one that works has its own copy of the volume; add a node, and try again")
                })?
            }
        };
        let mut doubts = Vec::from_iter(restores::obstacle(state, &services, &to));
        if let Some(home) = home.filter(|home| *home != to.id) {
            doubts.extend(self.left_behind(name, home, sources));
            if let (Some(doubt), Some(_)) = (doubts.first(), usable) {
                return Err(Refusal::first(message!(
                    "{doubt}";
                    "restore without --node, and use {command} afterwards" => any_volume_move()
                )));
            }
            notes.extend(self.may_run_on(home, name));
        }
        notes.extend(doubts.iter().map(|doubt| warning!("{doubt}")));
        Ok(to)
    }

    /// Returns the nodes that have the only copy of some data of these services, or that a restore is filling one on.
    pub fn nodes_of_other_data(&self, services: &[&Service]) -> BTreeSet<NodeId> {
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
    fn may_run_on(&self, home: NodeId, name: &str) -> Option<Message> {
        let node = self.state.nodes().get(&home)?;
        let mut slots = self.observed.volumes.get(name)?.slots_on(home);
        let service = slots.find_map(|slot| {
            let service = self.state.service_by_name(split_slot(slot).0)?;
            (!service.spec.template.disconnect.exclusive).then_some(&service.spec.name)
        })?;
        self.is_down(home).then(|| {
            warning!(
                "if node {} is only cut off, service {service} still runs there with the former files, until the node returns",
                lookup::name(node);
                "deploy.exclusive prevents that"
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
            message!("is moving"; "{command} ends that" => volume_move_cancel(&name))
        } else if volume.restoring().is_some() {
            message!("is being restored"; "{command} ends that" => volume_restore_cancel(&name))
        } else if there.is_some_and(|copy| copy.state.is_transient()) {
            let node = lookup::name(to);
            message!("has an earlier copy on node {node}, which is being cleared away"; "try again")
        } else {
            return Ok(volume);
        };
        Err(Refusal::first(
            problem.after(format_args!("{} ", data_title(name))),
        ))
    }
}
