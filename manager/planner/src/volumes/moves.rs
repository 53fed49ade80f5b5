//! Starts the move of a volume to another node.

use super::{check_level, choose, refuse_plugin};
use crate::lookup;
use crate::lookup::{data_node, volume as find};
use crate::refusal::Refusal;
use api::message;
use api::model::{Availability, Node, NodeState, is_folder};
use api::proto::VolumePlace;
use api::state::{Op, State};
use scheduler::volumes::{moves, observe};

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

pub fn left_behind(task: &api::model::Task) -> String {
    format!(
        "{}: its writes to {} are in no named volume and don't move",
        task.name(),
        task.status.slot_data.join(", ")
    )
}
