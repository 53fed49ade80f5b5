//! `stack clone`: chooses the release and the data of a user's copy.

use crate::control::repositories::point_in_time;
use crate::control::{Change, Control, actor};
use api::model::{Availability, CopyState, Message, NodeId, RestoreData, data_title};
use api::proto::{CloneStackRequest, DeployStackReply};
use api::state::State;
use api::text::format_timestamp;
use api::{message, warning};
use planner::clone::plan::Origin;
use planner::clone::request::draft;
use planner::deploy;
use planner::refusal::Refusal;
use planner::repositories::able_node;
use planner::timeline::ran_at;
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::{observe, rehearsals::backup_options};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

pub async fn create(
    control: &Control,
    request: CloneStackRequest,
) -> Result<DeployStackReply, Status> {
    let state = control.read(State::clone).await?;
    let (draft, mut notes) = draft(&state, &request, rpc::now())?;
    let specs = Vec::from_iter(
        draft
            .closed
            .stack
            .services
            .values()
            .map(|service| &service.spec),
    );
    crate::control::route_ports::check_route_ports(control, &specs, Some(&request.name)).await?;
    let (mut origins, mut sizes) = (Vec::new(), BTreeMap::<NodeId, u64>::new());
    for name in BTreeSet::from_iter(draft.clone.volumes.iter().map(|volume| &volume.source)) {
        let (saved, bytes) = match request.at {
            Some(at) => point_in_time::of_volume(control, &state, name, at)
                .await?
                .map(|found| (found.data, found.bytes))
                .unzip(),
            None => (None, None),
        };
        let number_at = |at| {
            ran_at(&state, &request.source, at)
                .ok()
                .map(|release| release.number)
        };
        if let Some(number) = saved
            .as_ref()
            .and_then(|data| number_at(data.at))
            .filter(|number| Some(*number) != number_at(draft.clone.data_at))
        {
            notes.push(warning!("the backup of {} is from release {number}, and a copy runs no migration", data_title(name); "deploy onto the copy to run it"));
        }
        if let Some(origin) = origin(&state, name, (request.at, saved), &mut notes)? {
            *sizes.entry(origin.node).or_default() += bytes.unwrap_or(0);
            origins.push(origin);
        }
    }
    if let Some(at) = request.at.filter(|_| {
        !origins.is_empty()
            && origins
                .iter()
                .all(|origin| !origin.data.source.is_in_repository())
    }) {
        return Err(Refusal::first(message!(
            "no volume of stack {} has a backup from before {} that can be restored", request.source, format_timestamp(at);
            "leave --at out, or see {command}" => volume_snapshots(None)
        )).into());
    }
    // A node measures present files itself, before it copies any.
    for (node, bytes) in sizes {
        super::room::check(control, &*able_node(&state, node)?, bytes, 0).await?;
    }
    let begun = control.change_stack(&request.name, |state, at| {
        let user = actor::text(state, &control.principal).unwrap_or_default();
        let (ops, answer) = draft.begin(state, &origins, user, at, rand::random)?;
        Ok(Change { ops, answer })
    });
    let mut reply = DeployStackReply {
        urls: begun.await?,
        ..DeployStackReply::default()
    };
    reply.add_remarks(notes);
    reply.add_remarks(deploy::route_notes(
        &control.read_own(State::clone),
        &Vec::from_iter(specs.iter().flat_map(|spec| &spec.routes)),
    ));
    Ok(reply)
}

/// Returns the source of a volume's files: the backup of the wanted time, or else the present ones. `None` if it has neither.
fn origin(
    state: &State,
    name: &str,
    (at, saved): (Option<i64>, Option<RestoreData>),
    notes: &mut Vec<Message>,
) -> Result<Option<Origin>, Refusal> {
    let (observed, title) = (observe(state), data_title(name));
    let volume = observed.volumes.get(name);
    let copies = volume
        .map(|volume| current_copies(&observed, volume))
        .unwrap_or_default();
    let home = copies
        .iter()
        .min_by_key(|(name, _)| name)
        .map(|(_, copy)| *copy);
    if let Some(data) = saved {
        notes.push(message!(
            "The copy of {title} has its data of {}.",
            format_timestamp(data.at.0)
        ));
        let able = state
            .nodes()
            .keys()
            .filter_map(|id| able_node(state, *id).ok());
        let suits = |node: &api::model::Node| {
            observed
                .demand
                .services(name)
                .iter()
                .all(|service| scheduler::meets_constraints(node, service))
        };
        let best = able.max_by_key(|node| {
            (
                node.spec.availability == Availability::Active,
                home.is_some_and(|home| home.node == node.id),
                suits(node),
                node.spec.role,
            )
        });
        return Ok(best.map(|node| Origin {
            data,
            node: node.id,
        }));
    }
    let Some((volume, home)) = volume.zip(home) else {
        notes.push(warning!("{title} has no data, so its copy starts empty"));
        return Ok(None);
    };
    let node = &home.hostname;
    if volume.moving().is_some() || volume.restoring().is_some() {
        return Err(Refusal::first(
            message!("{title} is being moved or restored"; "try again afterwards"),
        ));
    }
    if home.state == CopyState::Missing || able_node(state, home.node).is_err() {
        let cause = message!("the files of {title} on node {node} are out of reach");
        let has_backup = at.is_none() && volume.backups.iter().any(|record| record.last.is_some());
        return Err(Refusal::first(cause.and(match has_backup {
            true => api::advice!("copy a backup with --at and a time from {command}" => volume_snapshots(Some(name))),
            false => api::advice!("leave its services out with --without"),
        })));
    }
    if able_node(state, home.node)?.spec.availability != Availability::Active {
        return Err(Refusal::first(
            message!("{title} is on node {node}, which is paused or drained and would not run the copy"; "run {command}" => node_activate(node)),
        ));
    }
    let options = backup_options(state, name);
    if at.is_none() && options.is_some_and(|options| options.stop || !options.before.is_empty()) {
        notes.push(warning!("{title} is copied as after a power loss, without stop and before of its x-backup"; "to copy its last backup instead, add --at 1s"));
    }
    notes.extend(at.map(|_| warning!("{title} has no backup of that time that can be restored, so the copy gets its present files")));
    notes.extend((copies.len() > 1).then(|| {
        warning!(
            "{title} has other files on each of {} nodes, and the copy gets those of {node}",
            copies.len()
        )
    }));
    Ok(Some(Origin {
        data: RestoreData::on_node(name, rpc::now()),
        node: home.node,
    }))
}
