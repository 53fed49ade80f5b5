//! Judges changes that put a service's tasks on nodes without their data.

use super::{Protection, Side, Use, change};
use crate::volumes::backups::current_copies;
use crate::volumes::{SlotRef, unnamed};
use api::model::{
    ClusterVolume, DataChange, DataChangeKind as Kind, Node, NodeId, Service, TaskState,
    data_title, is_folder, split_slot,
};

/// Judges further replicas of a service that get their own copies.
pub(super) fn of_replicas(before: Side<'_, '_>, name: &str, used: &Use<'_>) -> Option<DataChange> {
    let mut uses = before.data.get(name).into_iter().flat_map(|old| &old.uses);
    let was = uses.find(|was| was.service.id == used.service.id);
    // A global service and the members of a database are meant to have a copy on each node.
    let earlier = was.unwrap_or(used).service;
    if used.without_copy <= was.map_or(0, |was| was.without_copy)
        || earlier.spec.mode.replicas().is_none()
        || crate::has_members(earlier)
    {
        return None;
    }
    let (service, title) = (&used.service.spec.name, data_title(name));
    let text = format!(
        "new replicas of service {service} start without the data of {title} on other nodes, because each node has a separate copy"
    );
    Some(change(Kind::Split, name, used, text))
}

/// Judges the standbys of volumes that a service mounts together with one that gets separate copies by these `changes`.
///
/// Such a service may be waiting because its two volumes are on different nodes. A new copy lets it start, and a standby
/// needs one copy of each volume of its services.
pub(super) fn of_linked_standbys(
    before: Side<'_, '_>,
    after: Side<'_, '_>,
    changes: &[DataChange],
) -> Vec<DataChange> {
    let mut found = Vec::new();
    for (name, new) in after.data {
        let had_standby = before
            .data
            .get(name)
            .is_some_and(|old| old.exists && old.standby.is_some());
        let is_judged = changes.iter().any(|change| {
            change.data == *name && matches!(change.kind, Kind::NoStandby | Kind::NoFailover)
        });
        if !had_standby || is_judged {
            continue;
        }
        found.extend(new.uses.iter().find_map(|used| {
            let split = SlotRef::new(used.service, 1).data().find(|data| {
                let mut splits = changes.iter().filter(|change| change.kind == Kind::Split);
                !is_folder(&data.name) && splits.any(|change| change.data == data.name)
            })?;
            let text = format!(
                "volume {name} can no longer fail over once volume {} has separate copies, because service {} mounts both",
                split.name, used.service.spec.name
            );
            (split.name != *name).then(|| change(Kind::NoFailover, name, used, text))
        }));
    }
    found
}

/// Returns the node from which a move or a restore is taking a volume.
#[must_use]
pub fn departure(volume: &ClusterVolume) -> Option<NodeId> {
    let restored = || {
        volume
            .restoring()
            .and_then(|restore| restore.from.filter(|from| *from != restore.to))
    };
    volume.moving().map(|moving| moving.from).or_else(restored)
}

/// Returns true if a service has its copy of a folder on `node`, and its successor goes back to a copy that it has used earlier on
/// another node. That happens when a rename is undone.
fn returns_elsewhere(
    folder: &ClusterVolume,
    former: &Service,
    successor: &Service,
    node: NodeId,
) -> bool {
    let homes_of = |service: &Service| -> Vec<NodeId> {
        folder
            .homes()
            .filter(|(slot, _)| split_slot(slot).0 == service.spec.name)
            .map(|(_, home)| home)
            .collect()
    };
    let earlier = homes_of(successor);
    homes_of(former).contains(&node) && !earlier.is_empty() && !earlier.contains(&node)
}

/// Judges constraints, labels, moves and new mounts that lead a service away from the node with its data. A task waits for its own folders and
/// for all named volumes, but not for a volume without a name, or for a folder that only another service has used.
pub(super) fn of_placement(
    [before, after]: [Side<'_, '_>; 2],
    (name, old): (&str, &Protection<'_>),
    (was, now): (&Service, &Use<'_>),
) -> Option<(Kind, String)> {
    let has_successor = is_folder(name) && was.id != now.service.id;
    let is_unbound = is_folder(name)
        && !now.service.spec.template.placement.ignore_volumes
        && before.observed.volumes.get(name).is_some_and(|folder| {
            let mut homes = folder.homes();
            homes.all(|(slot, _)| split_slot(slot).0 != was.spec.name)
        });
    if !(old.is_unnamed || has_successor || is_unbound)
        || now.service.spec.mode.replicas().is_none()
    {
        return None;
    }
    let suits = |service, node: &Node| crate::meets_constraints(node, service);
    let had = |name: &str| {
        before.data.get(name).is_some_and(|it| {
            it.uses
                .iter()
                .any(|it| it.service.id == was.id && !it.is_planned)
        })
    };
    let added = Vec::from_iter(
        SlotRef::new(now.service, 1)
            .data()
            .map(|it| it.name)
            .filter(|it| !had(it) || (has_successor && !is_folder(it))),
    );
    let copies_of = |name: &String| {
        let volume = before.observed.volumes.get(name);
        volume
            .map(|it| current_copies(before.observed, it))
            .unwrap_or_default()
    };
    let is_pulled_from = |node: &Node| {
        added.iter().any(|name| {
            let (all, moving) = (
                copies_of(name),
                after
                    .observed
                    .volumes
                    .get(name)
                    .and_then(ClusterVolume::moving),
            );
            let next = |from| {
                moving
                    .filter(|moving| moving.from == from)
                    .map_or(from, |moving| moving.to)
            };
            !all.is_empty() && all.iter().all(|(_, copy)| next(copy.node) != node.id)
        })
    };
    // The first of its tasks to get a node decides where a new volume or folder is. Of several copies, a slot may get any.
    let is_shared = |name: &String| {
        let uses = after.data.get(name).map_or(&[][..], |it| &it.uses);
        copies_of(name).is_empty()
            && uses.iter().any(|it| {
                it.service.id != now.service.id
                    || !it.writes && it.service.spec.mode.replicas() > Some(1)
            })
            || copies_of(name).len() > 1
    };
    let may_be_pulled =
        old.is_unnamed && before.state.nodes().len() > 1 && added.iter().any(is_shared);
    // A task stays on a node that has lost a label, until its next update.
    let is_replaced = was.spec.template != now.service.spec.template;
    let must_leave = |node: &Node| {
        let is_moved = |side: Side<'_, '_>| {
            let mut own = side
                .data
                .iter()
                .filter(|(_, data)| data.uses.iter().any(|used| used.service.id == was.id));
            own.any(|(name, _)| {
                side.observed.volumes.get(name).and_then(departure) == Some(node.id)
            })
        };
        let next = after
            .state
            .nodes()
            .get(&node.id)
            .map_or(node, AsRef::as_ref);
        if is_unbound && !has_successor {
            return suits(was, node) && !suits(now.service, next);
        }
        let folder = before.observed.volumes.get(name).filter(|_| has_successor);
        is_pulled_from(node)
            || folder.is_some_and(|folder| returns_elsewhere(folder, was, now.service, node.id))
            || (is_moved(after) && !is_moved(before))
            || !suits(now.service, next) && (has_successor || is_replaced || suits(was, node))
    };
    let copies = before
        .observed
        .volumes
        .get(name)
        .into_iter()
        .flat_map(|it| &it.copies);
    let of_copies = copies.filter(|it| it.state.holds_data()).map(|it| it.node);
    let tasks = before.state.tasks_of_service(was.id);
    let live = tasks.filter(|it| old.is_unnamed && it.desired <= TaskState::Running);
    let mut of_tasks = Vec::from_iter(live.filter_map(|it| it.node));
    if old.is_unnamed && of_tasks.is_empty() {
        of_tasks.extend(unnamed::last_used(before.state, was.id).map(|it| it.node.id));
    }
    let left = of_copies
        .chain(of_tasks)
        .filter_map(|id| before.state.nodes().get(&id))
        .max_by_key(|node| must_leave(node))
        .filter(|node| may_be_pulled || must_leave(node))?;
    let leaves = if must_leave(left) {
        "can't stay on"
    } else {
        "may have to leave"
    };
    let (service, node) = (&now.service.spec.name, &left.description.hostname);
    let files = match (old.is_unnamed, now.path) {
        (true, "") => "its anonymous volumes".to_owned(),
        (true, path) => format!("its files at {path}, in an anonymous volume"),
        (false, _) => format!("the files of {}", data_title(name)),
    };
    Some((
        Kind::Replaced,
        format!(
            "service {service} {leaves} node {node}, which has {files}; elsewhere it starts without them, and gets them back only on that node"
        ),
    ))
}
