//! Creates, exports, imports and forgets volumes. Archives pass through the leader without being stored.

use super::caller;
use crate::ReplyStream;
use crate::control::repositories::snapshots;
use crate::control::{Change, Control};
use crate::leader::failed_on;
use api::Streaming;
use api::model::{
    ClusterVolume, Command, CopyState, Cure, LEVEL_0_2, LEVEL_0_4, Line, Node, NodeId, VolumeCopy,
    VolumeReport, data_title, is_folder,
};
use api::proto::{Candidates, CreateVolumeRequest, DataChunk, VolumePlace};
use api::state::State;
use futures_util::TryStreamExt;
use planner::lookup::data_node;
use planner::lookup::volume as find;
use planner::refusal::Refusal;
use planner::volumes::{check_level, choose, refuse_plugin};
use planner::{lookup, validate};
use rpc::chunks;
use scheduler::volumes::{self, Observed, copies, observe, put};
use std::sync::Arc;
use tonic::{Request, Status};

/// Number of copies that `volume forget` names.
const COPIES_SHOWN: usize = 8;

/// Returns the node for a new volume: the named one, or the one that has the volume, or the caller's.
fn destination(state: &State, place: &VolumePlace, caller: NodeId) -> Result<Arc<Node>, Refusal> {
    let mut problems = Vec::new();
    validate::object("volume", &place.name, &mut problems);
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    let observed = observe(state);
    let existing = observed.volumes.get(&place.name).filter(|volume| {
        volume
            .copies
            .iter()
            .any(|copy| copy.state == CopyState::Present)
    });
    let id = match existing {
        _ if !place.node.is_empty() => lookup::node(state, &place.node)?.id,
        Some(volume) => choose(volume, "", "--node")?.node,
        None => caller,
    };
    data_node(state, id)
}

pub async fn create(
    control: &Control,
    request: Request<CreateVolumeRequest>,
) -> Result<VolumePlace, Status> {
    let caller = caller(control, &request)?;
    let request = request.into_inner();
    let place = request.place.clone().unwrap_or_default();
    let node = control
        .read(|state| destination(state, &place, caller))
        .await??;
    let has_plugin = !request.driver.is_empty();
    if has_plugin && node.description.level < LEVEL_0_2 {
        return Err(Status::failed_precondition(format!(
            "node {} runs an earlier version without volume plugins; upgrade clusterd there",
            lookup::name(&node)
        )));
    }
    let is_reported = has_plugin || request.driver_opts.is_empty();
    control
        .data_client(&node)
        .create_volume(request)
        .await
        .map_err(failed_on(&node))?;
    control
        .wait_for_report(node.id, |known| {
            !is_reported
                || known.volumes.contains(&place.name)
                || known.shares.contains(&place.name)
        })
        .await;
    Ok(VolumePlace {
        node: lookup::name(&node),
        ..place
    })
}

pub async fn export(
    control: &Control,
    place: VolumePlace,
) -> Result<ReplyStream<DataChunk>, Status> {
    let plan = |state: &State| planner::export::plan(state, &place);
    let (node, request) = control.read(plan).await??;
    let archive = control
        .data_client(&node)
        .export_volume(request)
        .await
        .map_err(failed_on(&node))?;
    Ok(Box::pin(archive.into_inner().map_err(failed_on(&node))))
}

pub async fn import(
    control: &Control,
    request: Request<Streaming<DataChunk>>,
) -> Result<VolumePlace, Status> {
    let caller = caller(control, &request)?;
    let mut input = request.into_inner();
    let (place, _) = chunks::read_header(&mut input).await?;
    let node = control
        .read(|state| {
            check_level(state)?;
            refuse_plugin(state, &place.name)?;
            destination(state, &place, caller)
        })
        .await??;
    let archive = chunks::request(chunks::header(&place.name, ""), input);
    let report = control
        .data_client(&node)
        .import_volume(archive)
        .await
        .map_err(failed_on(&node))?;
    let report = VolumeReport::try_from(report.into_inner()).map_err(Refusal::from)?;
    control
        .wait_for_report(node.id, |known| {
            known.volume_reports.get(&place.name) == Some(&report)
        })
        .await;
    // The import takes the place of a missing copy, so that its tasks start with the imported files.
    let replace = |state: &State, _| {
        let volume = observe(state).volumes.remove(&place.name);
        let Some(before) = volume.filter(|volume| volume.copy_on(node.id).is_some()) else {
            let ops = Vec::new();
            return Ok(Change { ops, answer: () });
        };
        let mut volume = before.clone();
        if volume.is_stale(node.id)
            && let Some(lost) = volume
                .copies
                .iter()
                .find(|copy| copy.state == CopyState::Missing)
                .map(|copy| copy.node)
        {
            volume.set_state(lost, CopyState::Forgotten);
            volume.reassign(lost, Some(node.id));
        }
        if !volume.is_stale(node.id) {
            // An import fills only an absent or empty volume, so the standbys may be all that is left of its data.
            volume.supersede_standbys();
            volume.replace_data(report.id);
            if state.level() >= LEVEL_0_4 {
                volume.set_line(node.id, Line::continued(report.id, state.revision(), None));
            }
        }
        let ops = Vec::from_iter((volume != before).then(|| put(volume)));
        Ok(Change { ops, answer: () })
    };
    control.change(replace).await?;
    Ok(VolumePlace {
        node: lookup::name(&node),
        ..place
    })
}

/// Returns the copy that a user gives up: the named one, or the only one that is lost.
fn given_up<'o>(
    state: &State,
    observed: &'o Observed<'_>,
    place: &VolumePlace,
) -> Result<(&'o ClusterVolume, &'o VolumeCopy), Refusal> {
    check_level(state)?;
    let volume = find(observed, &place.name)?;
    let lost = volume
        .copies
        .iter()
        .filter(|copy| copies::is_lost(state, copy) && !volume.is_stale(copy.node));
    match Vec::from_iter(lost)[..] {
        [only] if place.node.is_empty() => Ok((volume, only)),
        _ => Ok((volume, choose(volume, &place.node, "--node")?)),
    }
}

pub async fn forget(control: &Control, place: VolumePlace) -> Result<VolumePlace, Status> {
    let passed_over = |state: &State| {
        let observed = observe(state);
        let (volume, copy) = given_up(state, &observed, &place)?;
        volumes::forget(state, volume, copy.node).map_err(Refusal::first)?;
        let mut earlier = volume
            .copies
            .iter()
            .filter(|it| it.node != copy.node && it.state == CopyState::Present);
        let earlier = earlier.find(|it| volume.is_stale(it.node) && !copies::is_lost(state, it));
        let known = control.standbys.ranked(state, volume, copy).copies;
        Ok::<_, Refusal>((
            known,
            volume.line(copy),
            earlier.map(|it| it.hostname.clone()),
        ))
    };
    let (name, title) = (&place.name, data_title(&place.name));
    let (known, line, earlier) = control.read(passed_over).await??;
    let copies = snapshots::complete(control, (name, &line), known).await;
    let doubt = match earlier {
        Some(node) if !is_folder(name) => format!(
            "the tasks would not start empty, but with an earlier copy of {title} on node {node}, unless you remove that first with {}",
            Command::volume_rm(Some(&node), name)
        ),
        _ if copies.is_empty() => String::new(),
        _ => format!(
            "the tasks would start without the data of {title}, although copies of it exist"
        ),
    };
    let shown = copies.iter().take(COPIES_SHOWN);
    let mut choices: Vec<Cure> = shown
        .clone()
        .map(|copy| copy.choice(copy.command(name), rpc::now()))
        .collect();
    let node = (!place.node.is_empty()).then_some(place.node.as_str());
    choices.push(Cure::new(
        "to start without that data",
        Command::volume_forget_anyway(node, name),
    ));
    let copies = shown.map(Into::into).collect();
    control.settle(&Candidates { doubt, copies }, choices)?;
    control
        .change(|state, _| {
            let observed = observe(state);
            let (volume, copy) = given_up(state, &observed, &place)?;
            let op = volumes::forget(state, volume, copy.node).map_err(Refusal::first)?;
            Ok(Change {
                ops: vec![op],
                answer: VolumePlace {
                    node: copy.hostname.clone(),
                    ..place.clone()
                },
            })
        })
        .await
}
