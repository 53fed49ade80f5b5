//! Finds removed volumes in the bins of the nodes. Pure.

use crate::lookup;
use crate::refusal::{OLD_MANAGER, Refusal};
use api::model::{
    Feature, Message, Node, NodeId, ReleaseData, Service, aside_origin, aside_time, bin_origin,
    split_slot, unnamed_slot,
};
use api::state::State;
use api::{advice, message};
use scheduler::volumes::SlotRef;
use std::collections::BTreeSet;

/// Returns each volume in a bin, with its node.
pub fn all(state: &State) -> impl Iterator<Item = (&Node, &str)> {
    let nodes = state.nodes().values();
    nodes.flat_map(|node| {
        node.description
            .bin
            .iter()
            .map(move |name| (&**node, name.as_str()))
    })
}

/// Returns the volume of this name that was removed last.
pub fn newest<'a>(state: &'a State, origin: &str) -> Option<(&'a Node, &'a str)> {
    let own = all(state).filter(|(_, name)| bin_origin(name) == Some(origin));
    own.max_by_key(|(_, name)| aside_time(name))
}

/// Returns the remark that a volume of this name is in a bin, with the command that brings it back.
pub fn remark(state: &State, origin: &str) -> Option<Message> {
    let (node, name) = newest(state, origin)?;
    let cure = advice!("to use its data instead: {command}" => volume_restore_aside(&lookup::name(node), name));
    Some(message!("the removed volume {origin} is still in the bin").and(cure))
}

/// Returns the node whose bin has a volume. `named` is the node that the user has chosen, or empty.
pub fn holder(state: &State, name: &str, named: &str) -> Result<NodeId, Refusal> {
    let chosen = (!named.is_empty())
        .then(|| lookup::node(state, named).map(|node| node.id))
        .transpose()?;
    let mut found =
        all(state).filter(|(node, own)| *own == name && chosen.is_none_or(|id| id == node.id));
    let problem = match (found.next(), found.next()) {
        (Some((node, _)), None) => return Ok(node.id),
        _ if Feature::BIN.is_missing_at(state.level()) => {
            return Err(Refusal::first(format!("the bin: {OLD_MANAGER}")));
        }
        (Some(_), _) => format!("several nodes have {name}, so choose one with --node"),
        (None, _) if chosen.is_some() => format!("the bin of node {named} has no {name}"),
        (None, _) => format!("no bin has {name}"),
    };
    Err(Refusal::not_found(
        message!("{problem}"; "see {command}" => volume_ls_bin()),
    ))
}

/// Returns the remarks about earlier data for the volumes that a deploy creates. `state` is that before the deploy.
pub fn of_deploy(state: &State, service: &Service, restored: &[ReleaseData]) -> Vec<Message> {
    let name = &service.spec.name;
    let is_new = !state.services().contains_key(&service.id);
    let is_own = |origin: &&str| {
        is_new && unnamed_slot(origin).is_some_and(|slot| split_slot(slot).0 == name)
    };
    let volumes = || {
        state
            .nodes()
            .values()
            .flat_map(|node| &node.description.volumes)
    };
    let aside = volumes().filter(|copy| aside_origin(copy).iter().any(is_own));
    let aside = aside.max_by_key(|copy| aside_time(copy));
    let taken = aside
        .map(|copy| message!("service {name} takes the files back that were set aside as {copy}"));
    let is_mounted = |origin: &&str| {
        SlotRef::new(service, 1)
            .data()
            .any(|data| data.name == *origin)
    };
    let origins = BTreeSet::from_iter(all(state).filter_map(|(_, copy)| bin_origin(copy)));
    let new = origins.into_iter().filter(|origin| {
        (is_own(origin) || is_mounted(origin))
            && volumes().all(|other| other != origin)
            && restored.iter().all(|data| data.volume != *origin)
    });
    taken
        .into_iter()
        .chain(
            new.filter_map(|origin| remark(state, origin))
                .map(|remark| {
                    remark.after(format_args!(
                        "service {name} starts with an empty volume, while "
                    ))
                }),
        )
        .collect()
}
