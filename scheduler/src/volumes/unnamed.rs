//! Finds the nodes and paths at which slots have volumes without a name.

use crate::view::newest_first;
use api::model::{
    ContainerSpec, MountSource, Node, Service, ServiceId, Task, TaskState, TaskTemplate, Timestamp,
    aside_origin, covering_volume, split_slot, unnamed_slot,
};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The volumes without a name that one node keeps for a slot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kept<'a> {
    pub service: ServiceId,
    pub slot: u32,
    pub node: &'a Node,
    /// Empty if the node doesn't report them.
    pub paths: &'a [String],
    /// Time of their last use; 0 if the node doesn't report it.
    pub used_at: Timestamp,
}

fn of_name<'a>(node: &'a Node, name: &str) -> Option<Kept<'a>> {
    let ((service, slot), files) = (split_slot(name), node.description.slot_files.get(name));
    Some(Kept {
        service: service.parse().ok()?,
        slot,
        node,
        paths: files.map_or(&[], |it| &it.paths),
        used_at: files.map(|it| it.used_at).unwrap_or_default(),
    })
}

/// Returns all that a node keeps for slots, with the volumes that were set aside, which their slots take back.
pub(crate) fn on_node<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = Kept<'a>> {
    let known = &node.description;
    let aside = known.volumes.iter().filter_map(move |name| {
        let (service, slot) = split_slot(unnamed_slot(aside_origin(name)?)?);
        let report = known.volume_reports.get(name);
        Some(Kept {
            service: state.service_by_name(service)?.id,
            slot,
            node,
            paths: &[],
            used_at: report.map(|it| it.written_at).unwrap_or_default(),
        })
    });
    known
        .slots
        .iter()
        .filter_map(|name| of_name(node, name))
        .chain(aside)
}

/// Returns the names of the slots for which a user has restored a volume on a node.
pub(crate) fn restored<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = &'a str> {
    node.description.volumes.iter().filter_map(|name| {
        let slot = unnamed_slot(name)?;
        // The node's report alone must not attract a task.
        let volume = state.volumes().get(name.as_str())?;
        volume
            .last_restore
            .as_ref()
            .filter(|restore| restore.to == node.id)?;
        // A task that has run elsewhere since then has newer files.
        let (service, number) = split_slot(slot);
        let mut tasks = state.tasks_of_service(state.service_by_name(service)?.id);
        let is_passed_over = tasks.any(|task| {
            task.slot == number
                && task.node != Some(node.id)
                && has_run(task)
                && task.meta.created_at > volume.meta.updated_at
        });
        (!is_passed_over).then_some(slot)
    })
}

/// Returns all that the nodes keep for the slots of a service, and delete with it.
pub(super) fn of_service(state: &State, service: ServiceId) -> impl Iterator<Item = Kept<'_>> {
    state.nodes().values().flat_map(move |node| {
        let names = node.description.slots.iter();
        names
            .filter_map(|name| of_name(node, name))
            .filter(move |it| it.service == service)
    })
}

/// Returns the files that each slot of a service has used last.
pub(super) fn last_used(state: &State, service: ServiceId) -> impl Iterator<Item = Kept<'_>> {
    let mut all = Vec::from_iter(of_service(state, service));
    all.sort_by_key(|it| it.used_at);
    BTreeMap::from_iter(all.into_iter().map(|it| (it.slot, it))).into_values()
}

/// Returns true if a task's container may have written to its mounts.
pub(crate) fn has_run(task: &Task) -> bool {
    (TaskState::Starting..=TaskState::Failed).contains(&task.status.state)
}

/// Returns the paths at which a task has volumes without a name. Its node also reports writable project files among its data.
pub fn unnamed_paths<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a str> {
    let template = state.template(task);
    task.status
        .slot_data
        .iter()
        .map(|path| path.trim_end_matches('/'))
        .filter(move |path| !template.is_some_and(|template| is_project_file(template, path)))
}

fn is_project_file(template: &TaskTemplate, path: &str) -> bool {
    let mut mounts = template.container.mounts.iter();
    mounts.any(|mount| mount.target == path && mount.writable_project_file().is_some())
}

/// Returns the volumes of a container's image, if they are known.
pub(super) fn of_image(container: &ContainerSpec) -> Option<&[String]> {
    container.pinned_image.as_ref()?.volumes.as_deref()
}

/// Returns false if a container's image is known to have no volume at a path.
#[must_use]
pub fn may_declare(container: &ContainerSpec, path: &str) -> bool {
    of_image(container)
        .is_none_or(|paths| paths.iter().any(|own| Path::new(own) == Path::new(path)))
}

/// Returns the paths at which a container is known to get volumes without a name.
pub(super) fn declared(container: &ContainerSpec) -> BTreeSet<&str> {
    let mounts = &container.mounts;
    let own = mounts
        .iter()
        .filter(|mount| mount.source == MountSource::Anonymous);
    let uncovered = of_image(container).into_iter().flatten().filter(|path| {
        mounts
            .iter()
            .all(|mount| Path::new(&mount.target) != Path::new(path))
            && covering_volume(mounts, path).is_none()
    });
    let paths = own.map(|mount| &mount.target).chain(uncovered);
    paths.map(|path| path.trim_end_matches('/')).collect()
}

/// Returns the paths at which a service has volumes without a name. Includes those that its tasks and their nodes report. An
/// empty path stands for unknown ones.
pub(super) fn paths<'a>(state: &'a State, service: &'a Service) -> BTreeSet<&'a str> {
    let container = &service.spec.template.container;
    let target = |mount: &'a api::model::Mount| mount.target.trim_end_matches('/');
    let mut paths = declared(container);
    let mut add = |reported: &'a [String], earlier: &'a [api::model::Mount]| {
        let earlier = earlier.iter().filter(|mount| {
            mount.source == MountSource::Anonymous || mount.writable_project_file().is_some()
        });
        let is_of_image = |path: &&str| {
            !earlier
                .clone()
                .chain(&container.mounts)
                .any(|it| target(it) == *path)
                && covering_volume(&container.mounts, path).is_none()
        };
        paths.extend(
            reported
                .iter()
                .map(|it| it.trim_end_matches('/'))
                .filter(is_of_image),
        );
    };

    let tasks = state.tasks_of_service(service.id);
    let mut tasks = Vec::from_iter(
        tasks.filter(|it| has_run(it) && !it.is_prefetch() && it.desired < TaskState::Remove),
    );
    tasks.sort_by_key(|it| newest_first(it));
    let mut slots = BTreeSet::new();
    for task in tasks {
        let own = state.template(task).map(|it| &it.container);
        if slots.insert(task.slot) || own.is_some_and(|it| it.image == container.image) {
            add(&task.status.slot_data, own.map_or(&[], |it| &it.mounts));
        }
    }
    let previous = service
        .previous
        .as_ref()
        .map(|it| &it.template.container.mounts[..]);
    let mut has_files = false;
    for kept in last_used(state, service.id) {
        let is_file = |path: &String| {
            let mut templates = service.templates();
            templates.any(|template| is_project_file(template, path))
        };
        has_files |= kept.paths.is_empty() || !kept.paths.iter().all(is_file);
        if slots.is_empty() {
            add(kept.paths, previous.unwrap_or_default());
        }
    }
    if paths.is_empty() && has_files {
        paths.insert("");
    }
    paths
}
