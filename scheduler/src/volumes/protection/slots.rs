//! The data of each slot's running task, and of its next one.

use super::difference::All;
use super::{add_unnamed, add_uses};
use crate::view::{newest_first, suits};
use crate::volumes::backups::current_copies;
use crate::volumes::{
    Data, Observed, SlotRef, is_shared_by_plugin, note_use, replicas_share, unnamed,
};
use api::model::{
    NodeId, PathKind, Service, Task, TaskId, TaskState, Timestamp, VolumeUser, split_slot,
};
use api::state::State;
use std::collections::BTreeSet;

/// Returns the tasks of a service that run, and the last one that has run in each slot.
pub(super) fn last_tasks<'a>(state: &'a State, service: &Service) -> Vec<&'a Task> {
    let mut tasks: Vec<&Task> = state
        .tasks_of_service(service.id)
        .map(AsRef::as_ref)
        .collect();
    tasks.retain(|task| {
        unnamed::has_run(task) && !task.is_prefetch() && task.desired < TaskState::Remove
    });
    tasks.sort_by_key(|task| (!task.is_running(), newest_first(task)));
    let mut slots = BTreeSet::new();
    tasks.retain(|task| slots.insert(task.slot) || task.is_running());
    tasks
}

/// Gives a service the mounts of its tasks. After a failed update, they differ from those of its configuration.
pub fn as_running<'a>(
    state: &'a State,
    observed: &Observed<'a>,
    service: &'a Service,
    all: &mut All<'a>,
) {
    let tasks = last_tasks(state, service);
    let uses = all.values_mut().flat_map(|data| &mut data.uses);
    for used in uses.filter(|used| used.service.id == service.id) {
        used.is_planned = !tasks.is_empty();
    }
    // Files that no task has copied into their new volume yet.
    let awaits = |path: &&str| {
        let mut data = SlotRef::new(service, 1).data();
        data.any(|data| {
            data.mount.target.trim_end_matches('/') == *path
                && !observed.volumes.contains_key(&data.name)
        })
    };
    let kept = unnamed::last_used(state, service.id)
        .filter(|_| tasks.is_empty())
        .flat_map(|kept| kept.paths);
    add_unnamed(
        state,
        service,
        kept.map(|path| path.trim_end_matches('/'))
            .filter(awaits)
            .collect(),
        all,
    );
    for task in tasks {
        let node = task
            .node
            .and_then(|id| state.nodes().get(&id))
            .map(AsRef::as_ref);
        let Some((slot, template)) = SlotRef::of_task(state, task).zip(state.template(task)) else {
            continue;
        };
        add_uses(
            state,
            observed,
            service,
            slot.sources().chain(slot.expanded(node)),
            all,
        );
        let mut paths = unnamed::declared(&template.container);
        paths.extend(unnamed::unnamed_paths(state, task));
        add_unnamed(state, service, paths, all);
    }
}

/// Takes the anonymous volumes from a service that its next tasks are known to lack.
pub fn as_next(service: &Service, all: &mut All<'_>) {
    let container = &service.spec.template.container;
    if unnamed::of_image(container).is_some() {
        let paths = unnamed::declared(container);
        all.retain(|_, data| {
            !data.is_unnamed
                || data
                    .uses
                    .iter()
                    .any(|used| used.service.id != service.id || paths.contains(used.path))
        });
    }
}

/// Returns the number of a service's slots that have no copy of existing data yet, and may get a separate one.
#[must_use]
pub fn without_copy(
    state: &State,
    observed: &Observed<'_>,
    service: &Service,
    data: &Data<'_>,
) -> usize {
    let (spec, nodes) = (&service.spec, || state.nodes().values());
    let Some(volume) = observed
        .volumes
        .get(&data.name)
        .filter(|_| !data.is_template)
    else {
        return 0;
    };
    let copies = current_copies(observed, volume);
    let suitable = Vec::from_iter(nodes().filter(|node| suits(node, service)));
    let is_harmless = spec.template.placement.ignore_volumes
        || suitable
            .iter()
            .all(|node| copies.iter().all(|(_, copy)| copy.node == node.id))
        || replicas_share(service, data, observed.demand.services(&data.name))
        || is_shared_by_plugin(state, data.mount)
        || nodes().any(|node| node.description.paths.get(&data.name) == Some(&PathKind::Shared));
    let placed = volume
        .homes()
        .filter(|(slot, _)| split_slot(slot).0 == spec.name);
    let wanted = spec
        .mode
        .replicas()
        .map_or(suitable.len(), |count| count as usize);
    if is_harmless {
        0
    } else {
        wanted.saturating_sub(placed.count().max(copies.len()))
    }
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
        // A slot that gets a further volume takes the copy on its own node. Only one of several replicas takes a stale copy.
        let has_replicas = service.spec.mode.replicas() > Some(1);
        let user_of = |data: &Data<'_>| {
            observed.volumes[&data.name]
                .users
                .get(&slot.name())
                .copied()
        };
        if let Some((user, home)) = known
            .iter()
            .filter_map(user_of)
            .find_map(|user| Some((user, user.home()?)))
        {
            for data in &known {
                let volume = observed.volumes.get_mut(&data.name);
                if let Some(volume) = volume.filter(|volume| {
                    volume
                        .copy_on(home)
                        .is_some_and(|copy| copy.state.holds_data())
                        && (has_replicas || !volume.is_stale(home))
                }) {
                    volume.users.entry(slot.name()).or_insert(user);
                }
            }
        }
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
