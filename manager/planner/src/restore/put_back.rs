//! Plans the restore that puts a copy back which was set aside, or is in the bin.

use super::target::{Parts, Target};
use super::{Planned, placement};
use crate::refusal::Refusal;
use crate::repositories::check_release;
use crate::volumes;
use crate::volumes::bin;
use api::model::{
    Command, LEVEL_0_5, LEVEL_0_6, Message, Node, NodeId, RestoreData, TaskState, aside_time,
    bin_origin, is_folder, kept_origin, split_slot, unnamed_name, unnamed_slot,
};
use api::proto::RestoreVolumeRequest;
use api::state::State;
use api::{advice, message, warning};
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::copies::is_lost;
use scheduler::volumes::{Observed, moves, observe, put, restores};
use std::collections::BTreeSet;

/// Copies that one switch has set aside differ by at most this time in their names.
const SAME_SWITCH_MS: u64 = 10_000;

/// Returns the volume from which the files were set aside, if a request names such files and no backup.
pub fn origin(request: &RestoreVolumeRequest) -> Option<&str> {
    if !request.repository.is_empty() || !request.snapshot.is_empty() {
        return None;
    }
    kept_origin(&request.name)
}

/// Returns the node of the copy. A standby that was set aside in the same second has the same name, and older data.
fn source(
    observed: &Observed<'_>,
    aside: &str,
    origin: &str,
    named: &str,
) -> Result<NodeId, Refusal> {
    let copies = crate::lookup::volume(observed, aside)?;
    let home = crate::lookup::volume(observed, origin)
        .and_then(|volume| volumes::choose(volume, "", "--node"));
    match home.ok().and_then(|home| copies.copy_on(home.node)) {
        Some(copy) if named.is_empty() => Ok(copy.node),
        _ => Ok(volumes::choose(copies, named, "--node")?.node),
    }
}

/// Returns the node of a folder that was set aside, which is that of its origin.
fn node_of_folder(
    state: &State,
    observed: &Observed<'_>,
    request: &RestoreVolumeRequest,
    origin: &str,
) -> Result<NodeId, Refusal> {
    let aside = &request.name;
    if !request.new_name.is_empty() {
        return Err(Refusal::first(
            message!("{aside} is a folder"; "to copy it into a volume, use {command}" => any_volume_import()),
        ));
    }
    let copy = volumes::choose(
        crate::lookup::volume(observed, origin)?,
        &request.node,
        "--node",
    )?;
    let node = state.nodes().get(&copy.node);
    if node.is_some_and(|node| node.description.feature_level() < LEVEL_0_6) {
        return Err(Refusal::first(
            message!("node {} runs an earlier version, which can't put a folder back", copy.hostname; "upgrade clusterd there"),
        ));
    }
    Ok(copy.node)
}

/// Returns the reason why the next task of a slot would not take an anonymous volume that is on a node.
fn slot_obstacle(target: &Target<'_>, node: &Node) -> Option<String> {
    let state = target.state;
    let slot = unnamed_slot(target.name)?;
    let (name, number) = split_slot(slot);
    let host = &node.description.hostname;
    if node.description.feature_level() < LEVEL_0_5 {
        return Some(format!("node {host} runs an earlier version"));
    }
    let service = &**state.service_by_name(name)?;
    let tasks: Vec<_> = state
        .tasks_of_service(service.id)
        .filter(|task| task.slot == number)
        .collect();

    let is_global = service.spec.mode.replicas().is_none();
    let has_slot = tasks
        .iter()
        .any(|task| task.desired < TaskState::Remove && (!is_global || task.node == Some(node.id)));
    if !has_slot && state.desired_tasks(service) > 0 {
        return Some(format!("service {name} has no replica {number} for them"));
    }
    for task in tasks.iter().filter(|task| task.is_running()) {
        let mut paths = task.status.slot_data.iter();
        if paths.all(|path| unnamed_name(slot, path) != target.name) {
            return Some(format!("service {name} has none at that path now"));
        }
    }
    let data_nodes = placement::nodes_of_data(target, &[service]);
    if data_nodes.iter().any(|other| *other != node.id) {
        return Some(format!(
            "the other data of service {name} is not on node {host}"
        ));
    }
    restores::obstacle(state, &[service], node)
}

/// Warns of the anonymous volumes that a slot leaves behind when it follows its restored ones to another node.
fn left_files(state: &State, slot: &str, to: NodeId, restored: &Parts) -> Option<Message> {
    let (name, number) = split_slot(slot);
    let mut tasks = state.tasks_of_service(state.service_by_name(name)?.id);
    let task =
        tasks.find(|task| task.slot == number && task.is_running() && task.node != Some(to))?;
    let paths = task
        .status
        .slot_data
        .iter()
        .filter(|path| !restored.contains_key(&unnamed_name(slot, path)));
    let paths = api::text::few(paths.map(String::as_str));
    let node = &state.nodes().get(&task.node?)?.description.hostname;
    (!paths.is_empty()).then(|| warning!("service {name} leaves node {node}, so it starts without its other anonymous volumes ({paths}), which stay there"))
}

/// Plans the restore of a request that has an [`origin`].
///
/// # Errors
/// If no node has the copy, or its services couldn't use it.
pub fn begin(
    state: &State,
    request: &RestoreVolumeRequest,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Planned, Refusal> {
    let observed = observe(state);
    let name = super::filled_volume(request);
    let aside = Aside::find(state, &observed, request, name)?;
    let mut target = Target {
        copy: &request.copy,
        node: Some(aside.node.id),
        ..Target::new(state, &observed, name)
    };

    // Files without a name have no volume of their own to replace, so they may replace any.
    let is_renamed = !request.new_name.is_empty();
    let may_replace = kept_origin(aside.name).and_then(unnamed_slot).is_some()
        && observed.volumes.contains_key(name);
    target.check_name(is_renamed && !may_replace)?;
    if let Some(obstacle) = slot_obstacle(&target, aside.node) {
        return Err(aside.refuse(message!(
            "{} has the files of an anonymous volume, and {obstacle}",
            aside.name
        )));
    }
    target.is_beside = aside.goes_beside(&target)?;
    let from = target.replaced(None)?.node;

    let mut parts = Parts::new();
    if !super::is_alone(request) {
        parts = aside.other_parts(&target, from);
    }
    parts.insert(name.to_owned(), aside.data(aside.name));

    let mut notes = Vec::new();
    if target.is_beside {
        notes.extend(
            parts
                .keys()
                .filter_map(|name| aside.other_copy_note(&observed, name)),
        );
    }
    if !super::is_alone(request) && !aside.is_in_bin {
        notes.extend(aside.unknown_folders(&target, &parts));
    }
    if let Some(slot) = unnamed_slot(name) {
        notes.extend(left_files(state, slot, aside.node.id, &parts));
    }
    if is_renamed && !aside.is_in_bin {
        notes.push(message!(
            "the files move to volume {name}, so {} is gone, and no rollback brings them back",
            aside.name
        ));
    }
    let volumes = target.begin(&parts, from, &mut notes, ids)?;
    let ops = volumes.into_iter().map(put).collect();
    Ok(Planned { ops, notes })
}

/// Files that a node has set aside, or has in its bin.
struct Aside<'a> {
    name: &'a str,
    node: &'a Node,
    is_in_bin: bool,
}

impl<'a> Aside<'a> {
    fn find(
        state: &'a State,
        observed: &Observed<'_>,
        request: &'a RestoreVolumeRequest,
        volume: &str,
    ) -> Result<Self, Refusal> {
        let name = &request.name;
        let is_in_bin = bin_origin(name).is_some();
        let node = if is_folder(name) {
            node_of_folder(state, observed, request, volume)?
        } else if is_in_bin {
            bin::holder(state, name, &request.node)?
        } else {
            source(observed, name, volume, &request.node)?
        };
        check_release(state, node)?;
        Ok(Self {
            name,
            node: &state.nodes()[&node],
            is_in_bin,
        })
    }

    fn host(&self) -> &str {
        &self.node.description.hostname
    }

    /// Describes these files, or others of the same moment.
    fn data(&self, name: &str) -> RestoreData {
        RestoreData::on_node(name, aside_time(self.name).unwrap_or_default())
    }

    fn refuse(&self, cause: Message) -> Refusal {
        Refusal::first(cause.and(advice!(
            "to get the files as a volume with a new NAME: {command}" => volume_restore_as(Some(self.host()), self.name)
        )))
    }

    /// Returns true if the files return beside the copies on other nodes. A removed copy may have been a stale one, or that of
    /// another replica. Refuses if services use the volume's only copy elsewhere.
    fn goes_beside(&self, target: &Target<'_>) -> Result<bool, Refusal> {
        let name = target.name;
        let copies = target.copies(name);
        let replaces_one = copies
            .iter()
            .any(|named| named.copy.node == self.node.id || is_lost(target.state, named.copy));
        if !self.is_in_bin || copies.is_empty() || replaces_one {
            return Ok(false);
        }
        let users = target.observed.demand.services(name);
        if copies.len() > 1 || users.is_empty() {
            return Ok(true);
        }
        let host = self.host();
        if let Some(obstacle) = restores::obstacle(target.state, users, self.node) {
            return Err(self.refuse(message!(
                "the removed volume {name} is on node {host}, and {obstacle}"
            )));
        }
        let other = &copies[0].copy.hostname;
        let replace = Command::volume_move(None, name, host)
            .then(Command::volume_restore_aside(host, self.name));
        Err(self.refuse(message!(
            "services use another volume {name} on node {other} now, and the removed one is on node {host}";
            "to move them there and replace their data: {command}" => replace
        )))
    }

    /// Returns the volumes that were set aside in the same moment, and belong to the target.
    fn other_parts(&self, target: &Target<'_>, from: Option<NodeId>) -> Parts {
        // On another node, the services need all their volumes.
        let mut needed = BTreeSet::new();
        if let Some(from) = from
            && from != self.node.id
        {
            needed = moves::group(target.state, target.observed, target.name, from).volumes;
        }
        let reported = &self.node.description;
        let mut kept = if self.is_in_bin {
            reported.bin.clone()
        } else {
            [reported.volumes.as_slice(), &reported.aside_folders].concat()
        };
        kept.retain(|other| {
            self.distance_ms(other)
                .is_some_and(|ms| ms <= SAME_SWITCH_MS)
        });
        kept.sort_by_key(|other| (self.distance_ms(other), other.clone()));

        let mut parts = Parts::new();
        for other in &kept {
            if let Some(name) = kept_origin(other)
                && (self.is_tied(target, name) || needed.contains(name))
            {
                parts.entry(name.to_owned()).or_insert(self.data(other));
            }
        }
        parts
    }

    fn distance_ms(&self, other: &str) -> Option<u64> {
        Some(aside_time(other)?.0.abs_diff(aside_time(self.name)?.0))
    }

    fn is_tied(&self, target: &Target<'_>, other: &str) -> bool {
        if let Some(slot) = unnamed_slot(target.name) {
            return unnamed_slot(other) == Some(slot);
        }
        // Volumes that were removed at the same time may have nothing in common.
        let is_mounted = !target.observed.demand.services(other).is_empty();
        target.is_tied_to(other) && (is_mounted || !self.is_in_bin)
    }

    fn other_copy_note(&self, observed: &Observed<'_>, name: &str) -> Option<Message> {
        let copies = current_copies(observed, observed.volumes.get(name)?);
        if copies.iter().any(|(_, copy)| copy.node == self.node.id) {
            return None;
        }
        let (_, other) = copies.first()?;
        Some(message!(
            "node {} has another volume {name}, which stays, and which its tasks go on using",
            other.hostname
        ))
    }

    /// Warns of the folders of a removed stack, whose former data the node doesn't report.
    fn unknown_folders(&self, target: &Target<'_>, parts: &Parts) -> Vec<Message> {
        let mut warnings = Vec::new();
        for folder in target
            .observed
            .volumes
            .keys()
            .filter(|name| is_folder(name))
        {
            let is_known =
                self.node.description.paths.contains_key(folder) || parts.contains_key(folder);
            if !is_known && target.is_tied_to(folder) {
                warnings.push(warning!(
                    "folder {folder} keeps its present data";
                    "if node {} has a {folder}.aside-TIME of the same restore, put that back too", self.host()
                ));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::{ClusterVolume, CopyState, Timestamp, VolumeCopy};

    #[test]
    fn of_two_copies_with_one_name_that_beside_the_volume_is_put_back() {
        let state = State::new();
        let mut observed = observe(&state);
        for (name, nodes) in [("db", &[2][..]), ("old", &[1, 2])] {
            let copy = |node: &u128| VolumeCopy {
                id: None,
                node: NodeId(*node),
                hostname: format!("node{node}"),
                state: CopyState::Present,
                used_at: Timestamp(0),
            };
            let volume = ClusterVolume {
                name: name.into(),
                copies: nodes.iter().map(copy).collect(),
                ..ClusterVolume::default()
            };
            observed.volumes.insert(name.into(), volume);
        }
        assert_eq!(source(&observed, "old", "db", ""), Ok(NodeId(2)));
        assert_eq!(source(&observed, "old", "db", "node1"), Ok(NodeId(1)));
        assert!(source(&observed, "old", "gone", "").is_err());
    }
}
