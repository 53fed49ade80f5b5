//! Judges changes of mounts and of an image's volumes, which give a service other data at a path.

use super::{Protection, Side, Use, continued};
use crate::volumes::protection::slots::last_tasks;
use crate::volumes::unnamed;
use api::model::{
    DataChange, DataChangeKind as Kind, ServiceId, covering_volume, data_title, unnamed_name,
};
use api::state::State;
use api::text::few;
use std::collections::BTreeMap;
use std::path::Path;

const DELETED: &str = "are deleted with the service";

/// Judges the new mounts of data below one that stays. `used` is the `former` mount, with its service's successor.
pub(super) fn hidden<'a>(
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
pub(super) fn of_image<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    (name, old): (&str, &Protection<'_>),
    (former, used): (&Use<'a>, &Use<'a>),
) -> Option<(Kind, String, Use<'a>)> {
    let service = continued(after, used)?;
    let next = &service.spec.template.container;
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
    let is_rollback = (service.update.as_ref()).is_some_and(|update| update.state.is_rollback());
    if is_rollback
        && old.is_unnamed
        && kept.any(|name| api::model::aside_origin(name) == Some(&returning))
    {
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

/// Judges one mount of a volume or folder. `there` is the data at the same path afterwards.
pub(super) fn of_mount(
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
pub(super) fn of_unnamed(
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

pub(super) fn unmounted(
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

/// Returns the volumes without a name that go with the services of some changes, at paths that those no longer have.
pub(super) fn deleted_elsewhere(before: &State, changes: &[DataChange]) -> Vec<DataChange> {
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
