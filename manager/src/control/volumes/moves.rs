//! Starts, shows and cancels moves of volumes, and plans the drain of a node.

use super::{check_level, choose, find, refuse_plugin};
use crate::control::{Change, Control, lookup};
use crate::leader::data_node;
use crate::refusal::Refusal;
use api::message;
use api::model::{Availability, CopyState, MoveStep, Node, NodeState, is_folder};
use api::proto::{DrainPlan, MoveStatus, PlanDrainRequest, VolumePlace};
use api::state::{Op, State};
use scheduler::volumes::{moves, observe, put};
use tonic::Status;

pub async fn start(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    control
        .change(|state, _| {
            Ok(Change {
                ops: begin(state, &place, &mut rand::random)?,
                answer: (),
            })
        })
        .await?;
    get(control, place).await
}

/// Returns the transaction that starts a move. It is empty if this move is in progress already.
///
/// # Errors
/// `AlreadyExists` if the volume is on that node, or the reason why it can't move.
pub fn begin(
    state: &State,
    place: &VolumePlace,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    check_level(state)?;
    let (observed, name) = (observe(state), &place.name);
    if is_folder(name) {
        return Err(Refusal::invalid(format!(
            "{name} is a folder, and only named volumes move; drain its node, and copy the folder to another"
        )));
    }
    refuse_plugin(state, name)?;
    let volume = find(&observed, name)?;
    let from = choose(volume, &place.from, "--from")?.node;
    let wanted = (!place.node.is_empty())
        .then(|| lookup::node(state, &place.node))
        .transpose()?;
    if let Some(moving) = volume.moving() {
        return match moving.from == from
            && moving.promotion.is_none()
            && wanted.is_none_or(|to| to.id == moving.to)
        {
            true => Ok(Vec::new()),
            false => Err(Refusal::first(message!(
                "volume {name} is moving elsewhere";
                "{command} ends that" => volume_move_cancel(&name)
            ))),
        };
    }
    let from = data_node(state, from)?;
    let mut targets: Vec<&Node> = match &wanted {
        Some(to) if to.id == from.id => {
            return Err(Refusal::taken(format!(
                "volume {name} is on node {} already",
                lookup::name(to)
            )));
        }
        Some(to) => vec![to],
        None => state
            .nodes()
            .values()
            .map(AsRef::as_ref)
            .filter(|node| {
                node.id != from.id
                    && node.status.state == NodeState::Ready
                    && node.spec.availability == Availability::Active
            })
            .collect(),
    };
    let group = moves::group(state, &observed, name, from.id);
    targets.sort_by_cached_key(|node| {
        (
            !moves::uses_standby(&observed, &group, [from.id, node.id]),
            node.description.low_disk_bytes.is_some(),
            state
                .tasks_of_node(node.id)
                .filter(|task| task.is_running())
                .count(),
        )
    });
    let mut first_reason = None;
    for to in targets {
        match moves::begin(state, &observed, &group, [&from, to], ids) {
            Ok(ops) => return Ok(ops),
            Err(reason) => first_reason = first_reason.or(Some(reason)),
        }
    }
    let reason = first_reason
        .unwrap_or_else(|| message!("no other node accepts tasks"; "see {command}" => node_ls()));
    Err(Refusal::first(
        reason.after(format_args!("volume {name} can't move: ")),
    ))
}

pub async fn get(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    Ok(control
        .read(|state| status(control, state, &place.name))
        .await??)
}

fn status(control: &Control, state: &State, name: &str) -> Result<MoveStatus, Refusal> {
    let observed = observe(state);
    let last = find(&observed, name)?.last_move.as_ref();
    let last = last.ok_or_else(|| Refusal::not_found(format!("volume {name} is not moving")))?;
    let volumes = || {
        observed.volumes.values().filter(|volume| {
            volume
                .last_move
                .as_ref()
                .is_some_and(|own| own.id == last.id)
        })
    };
    let hostname = |id| {
        state
            .nodes()
            .get(&id)
            .map_or_else(|| format!("{id}"), |node| lookup::name(node))
    };
    let holder = if last.step == MoveStep::Done {
        last.to
    } else {
        last.from
    };
    let group = moves::group(state, &observed, name, holder);
    let tasks = state
        .tasks_of_node(last.from)
        .filter(|task| task.is_running() && group.services.contains_key(&*task.service_name));
    // The guard names these files when a move begins.
    let notes = tasks
        .filter(|task| last.promotion.is_some() && !task.status.slot_data.is_empty())
        .map(|task| left_behind(task));
    Ok(MoveStatus {
        state: Some(last.into()),
        volumes: volumes().map(|volume| volume.name.clone()).collect(),
        from: match &last.promotion {
            Some(promotion) => promotion.from.clone(),
            None => hostname(last.from),
        },
        to: hostname(last.to),
        services: group
            .services
            .keys()
            .map(|name| (*name).to_owned())
            .collect(),
        has_obsolete: volumes()
            .flat_map(|volume| &volume.copies)
            .any(|copy| copy.state == CopyState::Obsolete && data_node(state, copy.node).is_ok()),
        notes: notes.collect(),
        ..control.moves.of(last.id)
    })
}

fn left_behind(task: &api::model::Task) -> String {
    format!(
        "{}: its writes to {} are in no named volume and don't move",
        task.name(),
        task.status.slot_data.join(", ")
    )
}

pub async fn cancel(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    control
        .change(|state, _| {
            let observed = observe(state);
            let moving = find(&observed, &place.name)?.moving();
            let moving = moving.ok_or_else(|| {
                Refusal::first(
                    message!("volume {} is not moving", place.name; "see {command}" => volume_ls()),
                )
            })?;
            let undone = moves::enter(
                &observed,
                moving.id,
                MoveStep::Undone,
                "a user has cancelled it",
            );
            Ok(Change {
                ops: undone.into_iter().map(put).collect(),
                answer: (),
            })
        })
        .await?;
    get(control, place).await
}

pub async fn plan_drain(control: &Control, request: PlanDrainRequest) -> Result<DrainPlan, Status> {
    let plan = |state: &State| {
        let node = lookup::node(state, &request.node)?;
        let observed = observe(state);
        let mut plan = DrainPlan {
            waits: scheduler::kept_by_drain(state, &node),
            others: node.description.bin.clone(),
            ..DrainPlan::default()
        };
        for it in scheduler::stopped_by_drain(state, &node) {
            let line = format!("{} will stop: {}", it.task, it.reason);
            if it.has_folder {
                plan.immovable.push(line.clone());
            }
            plan.stops.push(line);
        }
        let staying = state
            .tasks_of_node(node.id)
            .filter(|task| task.is_running() && !task.status.slot_data.is_empty());
        let staying = staying.map(|task| left_behind(task));
        for line in
            staying.chain(super::notes::repositories_on(state, node.id).map(|it| it.to_string()))
        {
            plan.immovable.push(line.clone());
            plan.stops.push(line);
        }
        for volume in observed
            .volumes
            .values()
            .filter(|volume| !is_folder(&volume.name))
        {
            if let Some(copy) = volume
                .copy_on(node.id)
                .filter(|copy| matches!(copy.state, CopyState::Present | CopyState::Forgotten))
            {
                // The volume of a removed stack would hold the next deploy to this node.
                let is_dormant = observed.demand.services(&volume.name).is_empty()
                    && volume.slots_on(node.id).next().is_some();
                let has_slots = observed
                    .demand
                    .users(volume, copy)
                    .iter()
                    .any(|service| service.spec.mode.replicas().is_some());
                let list = if is_dormant || has_slots {
                    &mut plan.volumes
                } else {
                    &mut plan.others
                };
                list.push(volume.name.clone());
            }
        }
        Ok::<_, Refusal>(plan)
    };
    Ok(control.read(plan).await??)
}
