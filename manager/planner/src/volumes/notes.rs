//! Remarks about the data of services, for deploys and for the removal of a node. Pure.

use crate::findings::losses;
use crate::lookup;
use api::model::{
    Message, MountSource, NodeId, PathKind, ReleaseData, Service, StackSpec, UpdateOrder,
    data_title, slot_data_note,
};
use api::state::State;
use api::{message, warning};
use scheduler::volumes::protection::without_copy;
use scheduler::volumes::{
    Data, Observed, SlotRef, is_shared_by_plugin, loss_cure, may_declare, observe, replicas_share,
};

/// Returns the remarks of a deploy that changes the state from `before` to `after`. `restored` is the data of a rollback.
pub fn of_deploy(
    before: &State,
    after: &State,
    stack: &StackSpec,
    restored: &[ReleaseData],
) -> Vec<Message> {
    let observed = std::cell::LazyCell::new(|| observe(after));
    let mut notes = Vec::new();
    let mut held_notes = Vec::new();
    let is_new_stack = !before.stacks().contains_key(stack.name.as_str());
    for service in stack
        .services
        .keys()
        .filter_map(|name| after.service_by_name(name))
    {
        let name = &service.spec.name;
        // An image that the stack builds is no database.
        let may_be_database = !stack.services[name].is_built;
        notes.extend(super::plugins::notes(after, service));
        notes.extend(super::bin::of_deploy(before, service, restored));
        let at_risk = if is_new_stack {
            losses::lost_with_machine(after, service)
        } else {
            Vec::new()
        };
        for data in SlotRef::new(service, 1)
            .data()
            .filter(|data| !holds_nothing(after, data) && !is_shared_by_plugin(after, data.mount))
        {
            if !data.mount.has_plugin() && !was_mounted(before, service, &data) {
                // The remark about a lost machine says that too, but not where existing data is.
                let is_told = at_risk.contains(&data.name) && !has_copy(&observed, &data.name);
                if !is_told {
                    held_notes.extend(held(&observed, service, &data));
                }
            }
            // The guard warns of replicas that lack existing data.
            if without_copy(after, &observed, service, &data) == 0 {
                if let Some(note) = writers(&observed, service, &data) {
                    notes.push(note);
                } else if may_be_database && !data.mount.read_only {
                    notes.extend(starts_first(before, service, &data_title(&data.name)));
                }
            }
        }
        let read = SlotRef::new(service, 1)
            .sources()
            .filter(|data| !data.holds_task() && !data.mount.project_kind().is_in_place());
        notes.extend(read.filter_map(|data| limited(after, service, &data)));
        let mounts = &service.spec.template.container.mounts;
        let unnamed = mounts
            .iter()
            .filter(|mount| mount.source == MountSource::Anonymous)
            .map(|mount| &mount.target);
        // Only the tasks' nodes have read the volumes of the image.
        let of_image = after
            .tasks_of_service(service.id)
            .filter(|task| task.is_running())
            .flat_map(|task| &task.status.slot_data)
            .filter(|path| may_declare(&service.spec.template.container, path));
        for target in unnamed.chain(of_image.filter(|target| {
            mounts
                .iter()
                .all(|mount| mount.target != target.trim_end_matches('/'))
        })) {
            notes.push(slot_data_note(name, target).into());
            if may_be_database {
                notes.extend(starts_first(before, service, target));
            }
        }
    }
    // On a single node, each task stays there in any case.
    if after.nodes().len() != 1 {
        notes.splice(..0, shortened(held_notes));
    }
    if is_new_stack {
        notes.extend(losses::of_new_stack(after, &stack.name));
    }
    let mut seen = std::collections::BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    notes
}

/// Returns true if the service has used this data before the deploy.
fn was_mounted(before: &State, service: &Service, data: &Data<'_>) -> bool {
    let Some(earlier) = before.service_by_name(&service.spec.name) else {
        return false;
    };
    SlotRef::new(earlier, 1)
        .data()
        .any(|known| known.name == data.name)
}

fn has_copy(observed: &Observed<'_>, name: &str) -> bool {
    observed
        .volumes
        .get(name)
        .is_some_and(|volume| !volume.copies.is_empty())
}

/// Replaces many notes about tasks that stay with their data by one.
fn shortened(held: Vec<Message>) -> Vec<Message> {
    const HELD_MAX: usize = 3;
    if held.len() <= HELD_MAX {
        return held;
    }
    vec![
        message!("each task stays on the node that has its volumes and folders"; "{command} lists them" => volume_ls()),
    ]
}

/// Returns true for files and for network file systems.
fn holds_nothing(state: &State, data: &Data<'_>) -> bool {
    state
        .nodes()
        .values()
        .map(|node| &node.description)
        .any(|known| {
            matches!(
                known.paths.get(&data.name),
                Some(PathKind::File | PathKind::Shared)
            ) || known.shares.contains(&data.name)
        })
}

/// Names a read-only path, unless all nodes are known to have it.
fn limited(state: &State, service: &Service, data: &Data<'_>) -> Option<Message> {
    service
        .spec
        .mode
        .replicas()
        .filter(|_| !service.spec.template.placement.ignore_volumes && state.nodes().len() > 1)?;
    let is_everywhere = state.nodes().values().all(|node| {
        node.description
            .paths
            .get(&data.name)
            .is_some_and(|kind| kind.has_content())
    });
    (!is_everywhere).then(|| {
        message!(
            "service {}: if only some nodes have {}, its tasks run only there",
            service.spec.name,
            data.name
        )
    })
}

fn held(observed: &Observed<'_>, service: &Service, data: &Data<'_>) -> Option<Message> {
    service
        .spec
        .mode
        .replicas()
        .filter(|_| !service.spec.template.placement.ignore_volumes)?;
    let volume = observed
        .volumes
        .get(&data.name)
        .filter(|_| !data.is_template);
    let copies = volume.into_iter().flat_map(|volume| {
        volume.copies.iter().filter(|copy| {
            observed
                .demand
                .users(volume, copy)
                .iter()
                .any(|user| user.id == service.id)
        })
    });
    let nodes: Vec<&str> = copies.map(|copy| copy.hostname.as_str()).collect();
    let title = match &data.mount.source {
        MountSource::Volume(name) | MountSource::Bind(name) if data.is_template => data_title(name),
        MountSource::Bind(path) if nodes.is_empty() && !data.mount.project_kind().is_data() => {
            format!("{path}, if that is a folder")
        }
        _ => data_title(&data.name),
    };
    let note = message!(
        "service {}: each task stays on the node that has {title}",
        service.spec.name
    );
    if nodes.is_empty() {
        return Some(note);
    }
    let place = format!("(now {})", nodes.join(" or "));
    Some(note.awaiting(&data.name).joined(" ", place))
}

fn writers(observed: &Observed<'_>, service: &Service, data: &Data<'_>) -> Option<Message> {
    let (name, title) = (&service.spec.name, data_title(&data.name));
    let replicas = service
        .spec
        .mode
        .replicas()
        .filter(|replicas| *replicas > 1 && !data.is_template)?;
    let are_together = replicas_share(service, data, observed.demand.services(&data.name))
        && !service.spec.template.placement.ignore_volumes;
    Some(match (are_together, data.mount.read_only) {
        (true, true) => {
            message!("service {name}: its {replicas} replicas run on the node that has {title}")
        }
        (true, false) => warning!(
            "the {replicas} replicas of service {name} run on one node and can write to {title} at the same time";
            "add :ro if they only read"
        ),
        (false, true) => warning!(
            "the {replicas} replicas of service {name} have separate copies of {title}, one on each node"
        ),
        (false, false) => warning!(
            "the {replicas} replicas of service {name} have separate copies of {title}, one on each node, and those on one node \
             write to it at the same time";
            "add :ro to share one copy, or {{{{.Task.Slot}}}} to its name for one each"
        ),
    })
}

/// Warns when a service with data gets the order start-first, or other mounts.
fn starts_first(before: &State, service: &Service, title: &str) -> Option<Message> {
    let spec = &service.spec;
    if let Some(old) = before.service_by_name(&spec.name)
        && old.spec.update.order == spec.update.order
        && old.spec.template.container.mounts == spec.template.container.mounts
    {
        return None;
    }
    (spec.update.order == UpdateOrder::StartFirst && !spec.template.disconnect.exclusive && !spec.job).then(|| {
        warning!(
            "with start-first, two tasks of service {} write to {title} during each update", spec.name;
            "if it has the files of a database, use stop-first"
        )
    })
}

/// Returns one line for each volume and folder that leaves the cluster with a node.
pub fn of_removal(state: &State, node: NodeId) -> Vec<Message> {
    let observed = observe(state);
    let notes = observed.volumes.values().filter_map(|volume| {
        let copy = volume
            .copy_on(node)
            .filter(|copy| copy.state.holds_data())?;
        let waiting: Vec<&str> = observed
            .demand
            .waiting(volume, copy)
            .iter()
            .map(|service| service.spec.name.as_str())
            .collect();
        let had = format!(
            "node {} has the data of {}",
            copy.hostname,
            data_title(&volume.name)
        );
        Some(match waiting.is_empty() {
            true => had.into(),
            false => message!(
                "{had}: the tasks of {} wait until that machine joins again,",
                waiting.join(", ")
            )
            .or(loss_cure(state, &volume.name).leading("you ")),
        })
    });
    let in_bin = state
        .nodes()
        .get(&node)
        .filter(|node| !node.description.bin.is_empty())
        .map(|node| {
            let names = api::text::few(node.description.bin.iter().map(String::as_str));
            message!(
                "node {} has removed volumes in its bin: {names}",
                lookup::name(node)
            )
        });
    notes
        .chain(in_bin)
        .chain(repositories_on(state, node))
        .collect()
}

/// Returns one line for each repository that is a folder of a node.
pub fn repositories_on(state: &State, node: NodeId) -> impl Iterator<Item = Message> {
    let own = state.repositories().values();
    own.filter(move |it| it.node == Some(node)).map(|it| {
        let users = state.repository_users(&it.name).join(", ");
        let users = Some(users).filter(|it| !it.is_empty());
        let users = users.map_or_else(String::new, |users| format!(", and backups of {users} need it"));
        message!(
            "repository {} with all its snapshots is the folder {} of node {}{users}", it.name, it.location, it.hostname;
            "before that machine goes, copy the folder to another node and run {command}" => repository_move(&it.name)
        )
    })
}
