//! Compares the protection of data before and after a change.

use super::slots::last_tasks;
use super::{Protection, Use};

use crate::volumes::backups::current_copies;
use crate::volumes::{Observed, SlotRef, note_use, unnamed};
use api::model::{
    Availability, ClusterVolume, DataChange, DataChangeKind as Kind, Failover, Node, NodeId,
    PathKind, Service, ServiceId, TaskId, TaskState, Timestamp, VolumeUser, covering_volume,
    data_title, is_folder, split_slot, unnamed_name,
};
use api::state::State;
use api::text::few;
use std::collections::BTreeMap;
use std::path::Path;

const DELETED: &str = "are deleted with the service";

pub(super) type All<'a> = BTreeMap<String, Protection<'a>>;

/// A state, and the protection of its data.
#[derive(Clone, Copy)]
pub struct Side<'s, 'a> {
    /// The state.
    pub state: &'a State,
    /// Its volumes.
    pub observed: &'s Observed<'a>,
    /// Result of [`super::protection`].
    pub data: &'s All<'a>,
}

/// Task of the copies that [`anticipate`] adds.
pub(super) const NO_TASK: TaskId = TaskId(0);

/// Adds the copies that the next tasks of `services` will create beside their other data. Backups and standbys then have
/// the extent that they will have after the update.
pub fn anticipate<'a>(
    state: &State,
    observed: &mut Observed<'_>,
    services: impl Iterator<Item = &'a Service>,
) {
    for service in services.filter(|it| it.spec.mode.replicas().is_some() && state.stays(it)) {
        let slot = SlotRef::new(service, 1);
        let node_of = |name: &str| -> Option<NodeId> {
            let volume = observed.volumes.get(name)?;
            let copies = volume
                .copies
                .iter()
                .filter(|it| it.state.holds_data() && !volume.is_stale(it.node));
            copies.map(|copy| copy.node).next()
        };
        let (known, new): (Vec<_>, Vec<_>) = slot
            .data()
            .partition(|data| observed.volumes.contains_key(&data.name));
        let Some(node) = known
            .iter()
            .find_map(|data| state.nodes().get(&node_of(&data.name)?))
        else {
            continue;
        };
        let user = VolumeUser {
            node: Some(node.id),
            task: NO_TASK,
            task_created_at: Timestamp::default(),
            is_retired: false,
        };
        for data in new {
            note_use(&mut observed.volumes, &data.name, slot.name(), node, user);
        }
    }
}

/// Returns what a change takes from the data that exists. `is_release` is true for a deploy or a rollback, which sets the
/// volumes without a name of removed services aside.
#[must_use]
pub fn difference<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    is_release: bool,
) -> Vec<DataChange> {
    let mut places: BTreeMap<(&str, &str), Vec<(&str, &Use<'_>)>> = BTreeMap::new();
    for (name, data) in after.data {
        for used in &data.uses {
            places
                .entry((&used.service.spec.name, used.path))
                .or_default()
                .push((name, used));
        }
    }
    let mut found = Vec::new();
    for (name, old) in before
        .data
        .iter()
        .filter(|(name, old)| old.exists && (old.is_written() || !is_folder(name)))
    {
        let new = after.data.get(name);
        let mut own = Vec::new();
        for former in old.uses.iter().filter(|it| it.writes) {
            let used = &renamed(before, after, former, new).unwrap_or_else(|| former.clone());
            let there = places
                .get(&(used.service.spec.name.as_str(), used.path))
                .map_or(&[][..], Vec::as_slice);
            let effect = match old.is_unnamed {
                _ if former.is_planned && continued(after, former).is_some() => None,
                true if new.is_some() => None,
                true => of_unnamed(before, after, (used, there), is_release),
                false => of_mount(after, (name, new), (used, there)),
            };
            let left = continued(after, used).and_then(|service| {
                of_placement(
                    [before, after],
                    (name, old),
                    (
                        former.service,
                        &Use {
                            service,
                            ..used.clone()
                        },
                    ),
                )
            });
            own.extend(
                left.or(effect)
                    .map(|(kind, text)| (kind, text, used.clone())),
            );
            let replicas =
                continued(after, former).and_then(|service| service.spec.mode.replicas());
            if old.standby.is_some()
                && replicas > former.service.spec.mode.replicas().max(Some(1))
                && there.iter().all(|(other, _)| other != name)
            {
                let text = format!(
                    "volume {name} can no longer fail over if this update fails, because each replica then gets a separate copy"
                );
                own.push((Kind::NoFailover, text, used.clone()));
            }
            if new.is_some() && !former.is_planned {
                own.extend(hidden(before, after, name, (former, used)));
            }
            if old.is_unnamed || there.iter().any(|(other, _)| other == name) {
                own.extend(of_image(before, after, (name, old), (former, used)));
            }
        }
        let writer = old
            .uses
            .iter()
            .find(|it| it.writes)
            .or(old.uses.first())
            .into_iter();
        let effects = match new {
            None if own.is_empty() && !old.is_unnamed => {
                vec![unmounted(before, after, (name, old))]
            }
            Some(new) if new.is_written() && old.is_written() => of_protection(name, old, new),
            _ => Vec::new(),
        };
        own.extend(
            effects
                .into_iter()
                .zip(writer.cycle())
                .map(|((kind, text), used)| (kind, text, used.clone())),
        );
        found.extend(
            own.into_iter()
                .map(|(kind, text, used)| change(kind, name, &used, text)),
        );
    }
    for (name, new) in after.data.iter().filter(|(_, new)| new.exists) {
        found.extend(
            new.uses
                .iter()
                .filter_map(|used| of_replicas(before, name, used)),
        );
    }
    let policies = crate::volumes::policies(before.state);
    // A policy returns with its volume, and may not suit the new writers.
    for (name, new) in after.data.iter().filter(|(name, it)| {
        it.exists && before.data.get(*name).is_none_or(|old| !old.is_written())
    }) {
        if let Some((problem, used)) = new
            .backup_problem
            .as_ref()
            .zip(new.uses.iter().find(|it| it.writes))
        {
            found.push(change(
                Kind::NoBackup,
                name,
                used,
                format!("{} gets no more backups: {problem}", data_title(name)),
            ));
        } else if let Some((policy, used)) =
            policies.get(name).zip(new.uses.iter().find(|it| it.writes))
            && before.state.writers_of(name).next().is_some()
        {
            // A service that is leaving has kept the policy in force.
            let old = Protection {
                backup: policy.backup.as_ref(),
                standby: policy.standby,
                ..Protection::default()
            };
            let effects = of_protection(name, &old, new).into_iter();
            found.extend(effects.map(|(kind, text)| change(kind, name, used, text)));
        }
    }
    found.extend(deleted_elsewhere(before.state, &found));
    if api::is_sabotaged!(OnlyNewMountsAreJudged) {
        found.retain(|it| {
            matches!(it.kind, Kind::SetAside | Kind::Deleted) || it.text.contains(" gets volume ")
        });
    }
    found
}

fn change(kind: Kind, data: &str, used: &Use<'_>, text: String) -> DataChange {
    DataChange {
        kind,
        data: data.to_owned(),
        service: used.service.id,
        service_name: used.service.spec.name.clone(),
        stack: used.service.spec.stack.clone(),
        path: used.path.to_owned(),
        text,
        limits: None,
    }
}

/// Returns the volumes without a name that go with the services of some changes, at paths that those no longer have.
fn deleted_elsewhere(before: &State, changes: &[DataChange]) -> Vec<DataChange> {
    let mut more = BTreeMap::new();
    for change in changes.iter().filter(|it| it.kind == Kind::Deleted) {
        for path in unnamed::of_service(before, change.service).flat_map(|it| it.paths) {
            let (name, path) = (&change.service_name, path.trim_end_matches('/'));
            let data = unnamed_name(name, path);
            if changes.iter().all(|it| it.data != data) {
                let text = format!("{} {DELETED}", unnamed_files(name, path));
                more.insert(
                    data.clone(),
                    DataChange {
                        data,
                        path: path.to_owned(),
                        text,
                        ..change.clone()
                    },
                );
            }
        }
    }
    more.into_values().collect()
}

fn unnamed_files(service: &str, path: &str) -> String {
    match path {
        "" => format!("the files of service {service} in anonymous volumes"),
        _ => format!("the files of service {service} at {path}, in an anonymous volume,"),
    }
}

/// Returns a service in the later state, unless it goes.
fn continued<'a>(after: Side<'_, 'a>, used: &Use<'_>) -> Option<&'a Service> {
    let service = after.state.services().get(&used.service.id)?;
    after.state.stays(service).then_some(service)
}

/// Returns a mount of a service that goes as one of the new service that takes its data over.
fn renamed<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    used: &Use<'a>,
    new: Option<&Protection<'a>>,
) -> Option<Use<'a>> {
    let uses = &new.filter(|_| continued(after, used).is_none())?.uses;
    let new_ones = uses
        .iter()
        .filter(|it| it.writes && !before.state.services().contains_key(&it.service.id));
    let successor = new_ones.max_by_key(|it| (it.subpath == used.subpath, it.path == used.path))?;
    Some(Use {
        service: successor.service,
        ..used.clone()
    })
}

/// Judges the new mounts of data below one that stays. `used` is the `former` mount, with its service's successor.
fn hidden<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    name: &str,
    (former, used): (&Use<'a>, &Use<'a>),
) -> Vec<(Kind, String, Use<'a>)> {
    let uses = |side: Side<'_, 'a>, service: ServiceId| {
        let all = side
            .data
            .iter()
            .flat_map(|(name, data)| data.uses.iter().map(move |it| (name, it)));
        let below = all.filter(|(_, it)| {
            it.service.id == service
                && it.path != used.path
                && Path::new(it.path).starts_with(used.path)
        });
        BTreeMap::from_iter(below.map(|(name, it)| (it.path, name.clone())))
    };
    let mut added = uses(after, used.service.id);
    if added.is_empty() || used.path.is_empty() {
        return Vec::new();
    }
    let earlier = uses(before, former.service.id);
    added.retain(|path, _| !earlier.contains_key(path));
    let title = |name: &str| match after.data[name].is_unnamed {
        true => "an anonymous volume".into(),
        false => data_title(name),
    };
    let effects = added.into_iter().map(|(path, other)| {
        let (service, other, own) = (&used.service.spec.name, title(&other), title(name));
        let text = format!("service {service} gets {other} at {path}; any data that it has there stays in {own}, out of its sight");
        (Kind::Replaced, text, Use { path, ..used.clone() })
    });
    effects.collect()
}

/// Judges an image that no longer declares a volume at the data's path, and declares a new one elsewhere.
fn of_image<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    (name, old): (&str, &Protection<'_>),
    (former, used): (&Use<'a>, &Use<'a>),
) -> Option<(Kind, String, Use<'a>)> {
    let next = &continued(after, used)?.spec.template.container;
    let has_data = |paths: &[String]| {
        paths
            .iter()
            .any(|path| Path::new(path).starts_with(used.path))
    };
    let declared =
        unnamed::of_image(next).filter(|paths| !has_data(paths) && !former.is_planned)?;
    let last = last_tasks(before.state, former.service).pop();
    let last = last.and_then(|task| before.state.template(task));
    let last = &last
        .map_or(&former.service.spec.template, AsRef::as_ref)
        .container;
    let had = |path: &str| {
        let mut uses = before.data.values().flat_map(|data| &data.uses);
        uses.any(|own| own.service.id == former.service.id && own.path == path && !own.is_planned)
    };
    let path = unnamed::declared(next).into_iter().find(|path| {
        let has_moved =
            unnamed::of_image(last).is_none_or(has_data) || Path::new(used.path).starts_with(path);
        has_moved && !had(path) && declared.iter().any(|own| Path::new(own) == Path::new(path))
    })?;
    // A rollback returns to files that were set aside.
    let returning = unnamed_name(&format!("{}.1", used.service.spec.name), path);
    let mut kept = before
        .state
        .nodes()
        .values()
        .flat_map(|node| &node.description.volumes);
    if old.is_unnamed && kept.any(|name| api::model::aside_origin(name) == Some(&returning)) {
        return None;
    }
    let title = if old.is_unnamed {
        "its files".into()
    } else {
        data_title(name)
    };
    let text = format!(
        "service {} may start without {title} at {}, because its image now keeps its data at {path}, in an anonymous volume without backups",
        used.service.spec.name, used.path
    );
    (last.pinned_image != next.pinned_image).then(|| {
        (
            Kind::Bypassed,
            text,
            Use {
                path,
                ..used.clone()
            },
        )
    })
}

/// Judges further replicas of a service that get their own copies.
fn of_replicas(before: Side<'_, '_>, name: &str, used: &Use<'_>) -> Option<DataChange> {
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

/// Judges one mount of a volume or folder. `there` is the data at the same path afterwards.
fn of_mount(
    after: Side<'_, '_>,
    (name, new): (&str, Option<&Protection<'_>>),
    (used, there): (&Use<'_>, &[(&str, &Use<'_>)]),
) -> Option<(Kind, String)> {
    let service = continued(after, used)?;
    let is_same = |other: &Use<'_>| other.service.id == service.id && other.subpath == used.subpath;
    let mut mounts = new.into_iter().flat_map(|it| &it.uses);
    let title = |name, subpath: Option<&str>| match subpath {
        Some(subpath) => format!("{subpath} of {}", data_title(name)),
        None => data_title(name),
    };
    let (service, path, old) = (&service.spec.name, used.path, title(name, used.subpath));
    let text = match there
        .iter()
        .find(|(other, _)| !after.data[*other].is_unnamed)
    {
        _ if there
            .iter()
            .any(|(other, now)| *other == name && is_same(now)) =>
        {
            return None;
        }
        Some((other, now)) => format!(
            "service {service} gets {} at {path}; its data stays in {old}",
            title(other, now.subpath)
        ),
        None => {
            let moved = mounts
                .find(|it| is_same(it))
                .map(|it| format!(", which it gets at {}", it.path));
            format!(
                "service {service} no longer has its data at {path}; that stays in {old}{}",
                moved.unwrap_or_default()
            )
        }
    };
    Some((Kind::Replaced, text))
}

/// Judges a volume without a name that its service no longer has.
fn of_unnamed(
    before: Side<'_, '_>,
    after: Side<'_, '_>,
    (used, there): (&Use<'_>, &[(&str, &Use<'_>)]),
    is_release: bool,
) -> Option<(Kind, String)> {
    let (path, files) = (used.path, unnamed_files(&used.service.spec.name, used.path));
    let Some(service) = continued(after, used) else {
        return match is_release {
            true if api::is_sabotaged!(UnnamedDataDeleted) => None,
            true => Some((
                Kind::SetAside,
                format!("{files} are set aside; a rollback brings them back"),
            )),
            false => Some((Kind::Deleted, format!("{files} {DELETED}"))),
        };
    };
    let has_files = |name: &str| {
        before
            .observed
            .volumes
            .get(name)
            .is_some_and(|it| !it.copies.is_empty())
    };
    let seeded = there
        .iter()
        .find(|(other, now)| now.is_seeded && !has_files(other));
    if let Some((other, _)) = seeded
        && (after.data[*other].uses.len() > 1 || service.spec.mode.replicas() > Some(1))
    {
        let text = format!(
            "{files} are set aside if another task fills {} first, and else copied there",
            data_title(other)
        );
        return Some((Kind::SetAside, text));
    }
    let is_copied = seeded.is_some()
        || covering_volume(&service.spec.template.container.mounts, path).is_some();
    (!is_copied && !path.is_empty()).then(|| {
        let instead = there
            .first()
            .map(|(other, _)| format!(", and it gets {} there", data_title(other)));
        (
            Kind::SetAside,
            format!("{files} are set aside{}", instead.unwrap_or_default()),
        )
    })
}

fn unmounted(
    before: Side<'_, '_>,
    after: Side<'_, '_>,
    (name, old): (&str, &Protection<'_>),
) -> (Kind, String) {
    let copies = before
        .observed
        .volumes
        .get(name)
        .into_iter()
        .flat_map(|it| &it.copies);
    let nodes = few(copies
        .filter(|it| it.state.holds_data())
        .map(|it| it.hostname.as_str()));
    let nodes = if nodes.is_empty() {
        "its nodes"
    } else {
        &nodes
    };
    let policy = || crate::volumes::policies(after.state).remove(name);
    let ended = match (old.backup.is_some(), old.standby.is_some()) {
        (false, false) => "",
        _ if policy().is_some() => "",
        (true, _) => ", without further backups",
        (false, true) => ", without further standby copies",
    };
    (
        Kind::Unmounted,
        format!(
            "no service mounts {} any more; its data stays on {nodes}{ended}",
            data_title(name)
        ),
    )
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

/// Judges a drain that lets a service continue with the folder of the same path on another node.
fn of_drain(
    [before, after]: [Side<'_, '_>; 2],
    name: &str,
    used: &Use<'_>,
) -> Option<(Kind, String)> {
    let is_drained = |side: Side<'_, '_>, id| {
        side.state
            .nodes()
            .get(&id)
            .is_some_and(|node| node.spec.availability == Availability::Drain)
    };
    let (folder, service) = (before.observed.volumes.get(name)?, &used.service.spec.name);
    let (_, home) = folder.homes().find(|(slot, node)| {
        split_slot(slot).0 == service && is_drained(after, *node) && !is_drained(before, *node)
    })?;
    let mut others = after.state.nodes().values().filter(|node| node.id != home);
    others.find(|node| node.description.paths.get(name) == Some(&PathKind::Folder))?;
    let text = format!(
        "service {service} may continue with another node's files in folder {name}; its data stays on {}",
        folder.copy_on(home)?.hostname
    );
    Some((Kind::Replaced, text))
}

/// Judges constraints, labels, moves and new mounts that lead a service away from the node with its data. A task waits for its own folders and
/// for all named volumes, but not for a volume without a name, or for the folder of a service that has gone.
fn of_placement(
    [before, after]: [Side<'_, '_>; 2],
    (name, old): (&str, &Protection<'_>),
    (was, now): (&Service, &Use<'_>),
) -> Option<(Kind, String)> {
    let has_successor = is_folder(name) && was.id != now.service.id;
    if !(old.is_unnamed || has_successor) || now.service.spec.mode.replicas().is_none() {
        return of_drain([before, after], name, now);
    }
    let suits = |service, node: &Node| crate::meets_constraints(node, service);
    let had = |name: &str| {
        before
            .data
            .get(name)
            .is_some_and(|it| it.uses.iter().any(|it| it.service.id == was.id))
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
        let mut copies = added.iter().map(copies_of);
        copies.any(|all| !all.is_empty() && all.iter().all(|(_, it)| it.node != node.id))
    };
    // The first of its services to get a node decides where a new volume is. Of several copies, a slot may get any.
    let is_shared = |name: &String| {
        let uses = after.data.get(name).map_or(&[][..], |it| &it.uses);
        !is_folder(name)
            && copies_of(name).is_empty()
            && uses.iter().any(|it| it.service.id != now.service.id)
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
        is_pulled_from(node)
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

/// Judges the backups and standbys of data that is still written.
fn of_protection(name: &str, old: &Protection<'_>, new: &Protection<'_>) -> Vec<(Kind, String)> {
    let (title, mut found) = (data_title(name), Vec::new());
    if old.backup.is_some() && new.backup.is_none() {
        let reason = new.backup_problem.as_ref().map(|it| format!(": {it}"));
        let reason = reason.or_else(|| {
            Some(format!(
                " until a task has created volume {}",
                new.backup_awaits.as_ref()?
            ))
        });
        found.push((
            Kind::NoBackup,
            format!("{title} gets no more backups{}", reason.unwrap_or_default()),
        ));
    }
    let is_automatic = |it: &Protection<'_>| {
        it.standby
            .is_some_and(|it| it.failover == Failover::Automatic)
    };
    let problem = new
        .failover_problems
        .iter()
        .find(|it| !old.failover_problems.contains(it));
    match (old.standby, new.standby, problem) {
        (None, ..) => {}
        (_, None, _) => found.push((Kind::NoStandby, format!("{title} loses its standby copies"))),

        (.., Some(problem)) => found.push((
            Kind::NoFailover,
            format!("{title} can no longer fail over: {problem}"),
        )),
        _ if is_automatic(old) && !is_automatic(new) => {
            found.push((
                Kind::NoFailover,
                format!("{title} no longer fails over by itself"),
            ));
        }
        _ => {}
    }
    found
}
