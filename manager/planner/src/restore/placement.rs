//! Chooses the node that gets the restored copies.

use super::target::{Parts, Target};
use crate::lookup;
use crate::refusal::Refusal;
use crate::repositories::{able_node, check_archives};
use api::model::{
    Availability, CopyState, Message, Node, NodeId, RestoreOwner, RestoreSource, Role, Service,
    data_title, split_slot,
};
use api::{advice, message, warning};
use scheduler::volumes::{SlotRef, backups, moves, restores};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the named node, that of the replaced copy, or else one that suits the services.
pub fn node(
    target: &Target<'_>,
    parts: &Parts,
    from: Option<NodeId>,
    notes: &mut Vec<Message>,
) -> Result<Arc<Node>, Refusal> {
    let services = services(target, parts);
    let any_copy = parts.keys().find_map(|name| target.copies(name).pop());
    let home = from.or(any_copy.map(|named| named.copy.node));
    let usable_home = home.filter(|home| !target.is_down(*home));
    let to = match target.node.or(usable_home) {
        Some(id) => able_node(target.state, id)?,
        None => best_free_node(target, parts, &services)?,
    };

    let obstacle = restores::obstacle(target.state, &services, &to);
    if let Some(obstacle) = &obstacle
        && target.node.is_none()
        && usable_home.is_none()
        && let Some(home) = home.and_then(|id| target.state.nodes().get(&id))
    {
        return Err(refuse_stranding(target, obstacle, home, &to));
    }

    let mut doubts = Vec::new();
    doubts.extend(obstacle);
    if let Some(home) = home
        && home != to.id
    {
        doubts.extend(left_behind(target, parts, home));
        if usable_home.is_some()
            && let Some(doubt) = doubts.first()
        {
            return Err(Refusal::first(message!(
                "{doubt}";
                "restore without --node, and use {command} afterwards" => any_volume_move()
            )));
        }
        notes.extend(may_still_run(target, home));
    }
    notes.extend(doubts.iter().map(|doubt| warning!("{doubt}")));
    Ok(to)
}

/// Refuses to restore the data of a node that is down on one where its service can't run. The service would stay down even after
/// the return of its own node, whose newer data would then be set aside.
fn refuse_stranding(target: &Target<'_>, obstacle: &str, home: &Node, to: &Node) -> Refusal {
    let mut text = message!(
        "{} is on node {}, which is down, and {obstacle}", data_title(target.origin), lookup::name(home);
        "bring that node back, or let the service run on another node first"
    );
    if target.owner == RestoreOwner::Itself {
        text = text.and(advice!(
            "--node {} restores the files there anyway",
            lookup::name(to)
        ));
    }
    Refusal::first(text)
}

/// Returns the services that use the volumes.
fn services<'a>(target: &Target<'a>, parts: &Parts) -> Vec<&'a Service> {
    let users = parts
        .keys()
        .flat_map(|name| target.observed.demand.services(name));
    let by_id: BTreeMap<_, _> = users.map(|service| (service.id, *service)).collect();
    by_id.into_values().collect()
}

/// Drawbacks of a node, the gravest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    /// The source of a move stays for as long as its target is down.
    has_transient_copy: bool,
    /// Other replicas use the node's copy of a volume that is restored too.
    has_separate_copy: bool,
    lacks_other_data: bool,
    cannot_run_services: bool,
    cannot_replay: bool,
    is_inactive: bool,
    /// Managers have the repository's secrets already.
    is_needless_worker: bool,
    has_low_disk: bool,
    running_tasks: usize,
}

fn best_free_node(
    target: &Target<'_>,
    parts: &Parts,
    users: &[&Service],
) -> Result<Arc<Node>, Refusal> {
    let state = target.state;
    let mut services = users;
    let mut data_nodes = BTreeSet::new();
    // A new volume goes where its origin is, or may be.
    if users.is_empty() {
        services = target.observed.demand.services(target.origin);
        data_nodes.extend(
            target
                .copies(target.origin)
                .iter()
                .map(|named| named.copy.node),
        );
    }
    data_nodes.extend(nodes_of_data(target, services));
    let needs_replay = parts
        .values()
        .any(|data| data.source == RestoreSource::PointInTime);

    let best = state
        .nodes()
        .keys()
        .filter_map(|id| able_node(state, *id).ok())
        .filter(|node| target.copy_on(target.name, node.id).is_none())
        .min_by_key(|node| Drawbacks {
            has_transient_copy: has_transient_copy(target, parts, node.id),
            has_separate_copy: parts.keys().any(|name| {
                target.copies(name).len() > 1 && target.copy_on(name, node.id).is_some()
            }),
            lacks_other_data: !data_nodes.contains(&node.id),
            cannot_run_services: restores::obstacle(state, services, node).is_some(),
            cannot_replay: needs_replay && check_archives(state, [node.id]).is_err(),
            is_inactive: node.spec.availability != Availability::Active,
            is_needless_worker: services.is_empty() && node.spec.role != Role::Manager,
            has_low_disk: node.description.low_disk_bytes.is_some(),
            running_tasks: state
                .tasks_of_node(node.id)
                .filter(|task| task.is_running())
                .count(),
        });
    best.ok_or_else(|| {
        Refusal::first(
            "no node is free for the copy, because each one that works has its own copy of \
             the volume; add a node, and try again",
        )
    })
}

fn has_transient_copy(target: &Target<'_>, parts: &Parts, node: NodeId) -> bool {
    parts
        .keys()
        .filter_map(|name| target.observed.volumes.get(name)?.copy_on(node))
        .any(|copy| copy.state.is_transient())
}

/// Returns the nodes that have the only copy of some data of these services, or on which a restore is filling one.
pub fn nodes_of_data(target: &Target<'_>, services: &[&Service]) -> BTreeSet<NodeId> {
    services
        .iter()
        .flat_map(|service| SlotRef::new(service, 1).data())
        .filter(|data| !data.is_template)
        .filter_map(|data| node_of_data(target, &data.name))
        .collect()
}

fn node_of_data(target: &Target<'_>, name: &str) -> Option<NodeId> {
    if let Some(restore) = target.observed.volumes.get(name)?.restoring() {
        return Some(restore.to);
    }
    match &target.copies(name)[..] {
        [only] if only.copy.state != CopyState::Missing => Some(only.copy.node),
        _ => None,
    }
}

/// Names the data that would hold the services to their former node.
fn left_behind(target: &Target<'_>, parts: &Parts, home: NodeId) -> Vec<String> {
    let mut names = moves::group(target.state, target.observed, target.name, home).volumes;
    let written = backups::Parts::of(target.state, target.observed, target.name, home, true);
    names.extend(written.copies.into_keys());
    names
        .iter()
        .filter(|name| !parts.contains_key(*name))
        .map(|name| {
            format!(
                "its services also use {}, which stays on the former node, so they would wait \
                 until you restore or forget that",
                data_title(name)
            )
        })
        .collect()
}

/// Warns of a service that a node without contact doesn't stop by itself.
fn may_still_run(target: &Target<'_>, home: NodeId) -> Option<Message> {
    if !target.is_down(home) {
        return None;
    }
    let node = target.state.nodes().get(&home)?;
    let slots = target.observed.volumes.get(target.name)?.slots_on(home);
    let service = slots
        .filter_map(|slot| target.state.service_by_name(split_slot(slot).0))
        .find(|service| !service.spec.template.disconnect.exclusive)?;
    Some(warning!(
        "if node {} is only cut off, service {} still runs there with the former files, until the node returns",
        lookup::name(node), service.spec.name;
        "deploy.exclusive prevents that"
    ))
}
