//! Plans the restore that puts a copy back which was set aside, or is in the bin. Pure.

use super::restore_plan::{self, Planner};
use crate::refusal::Refusal;
use crate::repositories::check_release;
use crate::volumes;
use crate::volumes::bin;
use api::model::{
    Command, LEVEL_0_5, LEVEL_0_6, Message, Node, NodeId, TaskState, aside_time, bin_origin,
    is_folder, kept_origin, split_slot, unnamed_name, unnamed_slot,
};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::{Op, State};
use api::{advice, message, warning};
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::copies::is_lost;
use scheduler::volumes::{Observed, observe, restores};
use std::collections::BTreeMap;

/// Copies that one switch has set aside differ by at most this time in their names.
const SAME_SWITCH_MS: u64 = 10_000;

/// Returns the volume that a request fills, if it names a copy that was set aside and no snapshot.
pub fn origin(request: &RestoreVolumeRequest) -> Option<&str> {
    let origin = kept_origin(&request.name)
        .filter(|_| request.repository.is_empty() && request.snapshot.is_empty())?;
    Some(if request.new_name.is_empty() {
        origin
    } else {
        &request.new_name
    })
}

/// Returns the node of the copy. A standby that was set aside in the same second has the same name, and older data.
fn source(
    observed: &Observed<'_>,
    (aside, origin): (&str, &str),
    named: &str,
) -> Result<NodeId, Refusal> {
    let copies = crate::lookup::volume(observed, aside)?;
    let home =
        crate::lookup::volume(observed, origin).and_then(|it| volumes::choose(it, "", "--node"));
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

/// Returns the reason why the next task of a slot would not take files that are on a node.
fn slot_obstacle(
    state: &State,
    planner: &Planner<'_>,
    (slot, volume): (&str, &str),
    node: &Node,
) -> Option<String> {
    let ((name, number), host) = (split_slot(slot), &node.description.hostname);
    if node.description.feature_level() < LEVEL_0_5 {
        return Some(format!("node {host} runs an earlier version"));
    }
    let service = &**state.service_by_name(name)?;
    let mut tasks = state.tasks_of_service(service.id);
    let is_global = service.spec.mode.replicas().is_none();
    let has_slot = tasks.any(|task| {
        task.slot == number
            && task.desired < TaskState::Remove
            && (!is_global || task.node == Some(node.id))
    });
    let lacks_path = |task: &std::sync::Arc<api::model::Task>| {
        task.slot == number
            && task.is_running()
            && task
                .status
                .slot_data
                .iter()
                .all(|path| unnamed_name(slot, path) != volume)
    };
    if !has_slot && state.desired_tasks(service) > 0 {
        Some(format!("service {name} has no replica {number} for them"))
    } else if state.tasks_of_service(service.id).any(lacks_path) {
        Some(format!("service {name} has none at that path now"))
    } else if planner
        .nodes_of_other_data(&[service])
        .iter()
        .any(|other| *other != node.id)
    {
        Some(format!(
            "the other data of service {name} is not on node {host}"
        ))
    } else {
        restores::obstacle(state, &[service], node)
    }
}

/// Warns of the anonymous volumes that a slot leaves behind when it follows its restored ones to another node.
fn left_files(
    state: &State,
    slot: &str,
    to: NodeId,
    restored: &BTreeMap<String, String>,
) -> Option<Message> {
    let (name, number) = split_slot(slot);
    let mut tasks = state.tasks_of_service(state.service_by_name(name)?.id);
    let task =
        tasks.find(|task| task.slot == number && task.is_running() && task.node != Some(to))?;
    let paths = task
        .status
        .slot_data
        .iter()
        .filter(|path| !restored.contains_key(&unnamed_name(slot, path)));
    let (paths, node) = (
        api::text::few(paths.map(String::as_str)),
        &state.nodes().get(&task.node?)?.description.hostname,
    );
    (!paths.is_empty()).then(|| warning!("service {name} leaves node {node}, so it starts without its other anonymous volumes ({paths}), which stay there"))
}

/// Returns the transaction that starts the restore, and remarks.
///
/// # Errors
/// If no node has the copy, or its services couldn't use it.
pub fn begin(
    state: &State,
    (request, origin): (&RestoreVolumeRequest, &str),
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, Vec<Message>), Refusal> {
    let (observed, aside) = (observe(state), &request.name);
    let is_in_bin = bin_origin(aside).is_some();
    let node = if is_folder(aside) {
        node_of_folder(state, &observed, request, origin)?
    } else if is_in_bin {
        bin::holder(state, aside, &request.node)?
    } else {
        source(&observed, (aside, origin), &request.node)?
    };
    check_release(state, node)?;
    let of_origin = RestoreVolumeRequest {
        name: origin.to_owned(),
        node: node.to_string(),
        // Files without a name have no volume of their own to replace, so they may replace any.
        new_name: match kept_origin(aside).and_then(unnamed_slot).is_some()
            && observed.volumes.contains_key(origin)
        {
            true => String::new(),
            false => request.new_name.clone(),
        },
        ..request.clone()
    };
    let mut planner = Planner::new(state, &observed, &of_origin)?;
    planner.check_new_name()?;
    let known = &state.nodes()[&node].description;
    let host = known.hostname.as_str();
    let renamed = advice!("to get the files as a volume with a new NAME: {command}" => volume_restore_as(Some(host), aside));
    if let Some(why) = unnamed_slot(origin)
        .and_then(|slot| slot_obstacle(state, &planner, (slot, origin), &state.nodes()[&node]))
    {
        return Err(Refusal::first(
            message!("{aside} has the files of an anonymous volume, and {why}").and(renamed),
        ));
    }
    let mut notes = Vec::new();
    // The removed copy may have been a stale one, or that of another replica.
    let copies = planner.copies(origin);
    if is_in_bin
        && !copies.is_empty()
        && copies
            .iter()
            .all(|(_, copy)| copy.node != node && !is_lost(state, copy))
    {
        let other = &copies[0].1.hostname;
        if copies.len() == 1 && !observed.demand.services(origin).is_empty() {
            let users = observed.demand.services(origin);
            if let Some(why) = restores::obstacle(state, users, &state.nodes()[&node]) {
                return Err(Refusal::first(
                    message!("the removed volume {origin} is on node {host}, and {why}")
                        .and(renamed),
                ));
            }
            let replace = Command::volume_move(None, origin, host)
                .then(Command::volume_restore_aside(host, aside));
            return Err(Refusal::first(message!(
                "services use another volume {origin} on node {other} now, and the removed one is on node {host}";
                "to move them there and replace their data: {command}" => replace
            ).and(renamed)));
        }
        planner.is_beside = true;
    }
    let is_alone = request.only || !request.new_name.is_empty();
    let at = aside_time(aside).unwrap_or_default();
    let group = scheduler::volumes::moves::group;
    let (_, from) = planner.replaced(None)?;
    // On another node, the services need all their volumes.
    let elsewhere = from.filter(|from| *from != node);
    let needed = elsewhere.map(|from| group(state, &observed, origin, from).volumes);
    let needed = needed.unwrap_or_default();
    let kept = if is_in_bin {
        known.bin.clone()
    } else {
        [known.volumes.as_slice(), &known.aside_folders].concat()
    };
    let mut others = Vec::from_iter(kept.iter().filter(|_| !is_alone).filter_map(|other| {
        let (name, distance) = (kept_origin(other)?, aside_time(other)?.0.abs_diff(at.0));
        // Volumes that were removed at the same time may have nothing in common.
        let is_mounted = !observed.demand.services(name).is_empty();
        let is_tied = match unnamed_slot(origin) {
            Some(slot) => unnamed_slot(name) == Some(slot),
            None => planner.are_tied(origin, name) && (is_mounted || !is_in_bin),
        };
        let belongs = distance <= SAME_SWITCH_MS && (is_tied || needed.contains(name));
        belongs.then(|| (distance, name.to_owned(), other.clone()))
    }));
    others.sort();
    let mut sources = BTreeMap::from([(origin.to_owned(), aside.clone())]);
    for (_, name, source) in others {
        sources.entry(name).or_insert(source);
    }
    for name in sources.keys().filter(|_| planner.is_beside) {
        let copies = Vec::from_iter(
            observed
                .volumes
                .get(name)
                .into_iter()
                .flat_map(|volume| current_copies(&observed, volume)),
        );
        let other = copies
            .first()
            .filter(|_| copies.iter().all(|(_, copy)| copy.node != node));
        notes.extend(other.map(|(_, other)| {
            message!(
                "node {} has another volume {name}, which stays, and which its tasks go on using",
                other.hostname
            )
        }));
    }
    // A node reports no former data of the folders of a removed stack.
    for folder in observed.volumes.keys().filter(|name| is_folder(name)) {
        let is_unknown = !known.paths.contains_key(folder) && !sources.contains_key(folder);
        if is_unknown && !is_alone && !is_in_bin && planner.are_tied(origin, folder) {
            notes.push(warning!(
                "folder {folder} keeps its present data";
                "if node {host} has a {folder}.aside-TIME of the same restore, put that back too"
            ));
        }
    }
    notes.extend(unnamed_slot(origin).and_then(|slot| left_files(state, slot, node, &sources)));
    let instant = VolumeSnapshot {
        at: at.0,
        ..VolumeSnapshot::default()
    };
    let moved = (!request.new_name.is_empty() && !is_in_bin).then(|| message!(
        "the files move to volume {origin}, so {aside} is gone, and no rollback brings them back"
    ));
    notes.extend(moved);
    restore_plan::start(&planner, (&instant, from), &sources, notes, ids)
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
        assert_eq!(source(&observed, ("old", "db"), ""), Ok(NodeId(2)));
        assert_eq!(source(&observed, ("old", "db"), "node1"), Ok(NodeId(1)));
        assert!(source(&observed, ("old", "gone"), "").is_err());
    }
}
