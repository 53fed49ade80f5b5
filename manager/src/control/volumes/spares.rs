//! Keeps what no registry has on two nodes: the images and project files of services and of their previous configurations.

use super::{changed, data_client, failed_on, files};
use crate::control::images::origin::{Trust, tagged_at};
use crate::control::{Control, are_workers_strict};
use api::model::{ContainerSpec, LEVEL_VOLUMES, Node, NodeState, Role, TaskTemplate};
use api::proto::{self, FilesRequest};
use api::state::{Event, State};
use scheduler::volumes::image_key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Status;

/// Number of nodes that should have each image and each archive.
const COPIES: usize = 2;
/// Time for which changes are collected.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// Longest time between two checks.
const RESYNC: Duration = Duration::from_secs(60);

fn matters(event: &Event) -> bool {
    let key = |node: &Arc<Node>| {
        (
            node.status.state,
            node.spec.availability,
            node.cert.role,
            node.description.level,
        )
    };
    match event {
        Event::Template(_, _, new) => new.is_some(),
        Event::Node(_, old, new) => old.as_ref().map(key) != new.as_ref().map(key),
        _ => false,
    }
}

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    loop {
        sleep(DEBOUNCE).await;
        let mut watcher = control.local.handle.watch();
        let state = control.local.handle.read(State::clone);
        if state.nodes().len() >= COPIES {
            let digests: BTreeSet<String> = state
                .kept_specs()
                .flat_map(|spec| spec.template.project_digests())
                .map(str::to_owned)
                .collect();
            for (digest, holders) in files::holders(control, &state, Vec::from_iter(digests)).await
            {
                copy_files(control, &state, &digest, &holders).await;
            }
            copy_images(control, &state).await;
        }
        drop(state);
        if timeout(RESYNC, changed(&mut watcher, matters)).await == Ok(false) {
            return;
        }
    }
}

/// Returns the nodes that could take a further copy, the best first.
fn candidates<'s>(state: &'s State, holders: &[Arc<Node>]) -> Vec<&'s Node> {
    let mut nodes: Vec<&Node> = state.nodes().values().map(AsRef::as_ref).collect();
    nodes.retain(|node| {
        node.status.state == NodeState::Ready
            && (node.cert.role == Role::Manager || !are_workers_strict(state))
            && node.description.level >= LEVEL_VOLUMES
            && holders.iter().all(|holder| holder.id != node.id)
    });
    nodes.sort_by_key(|node| {
        (
            node.description.low_disk_bytes.is_some(),
            node.spec.availability,
            node.cert.role != Role::Manager,
        )
    });
    nodes
}

/// Copies project files to another manager if too few nodes have them.
pub(super) async fn copy_files(
    control: &Control,
    state: &State,
    digest: &str,
    holders: &[Arc<Node>],
) {
    for node in candidates(state, holders) {
        if holders.len() < COPIES && node.cert.role == Role::Manager {
            match data_client(control, node)
                .fetch_files(FilesRequest {
                    digest: digest.to_owned(),
                })
                .await
                .map_err(failed_on(node))
            {
                Ok(_) => return,
                Err(status) => tracing::warn!(
                    reason = status.message(),
                    "can't make a second copy of project files"
                ),
            }
        }
    }
}

/// Lets a node fetch the image of a container. The node receives no other setting.
pub(super) async fn fetch_image(
    control: &Control,
    node: &Node,
    container: &ContainerSpec,
) -> Result<(), Status> {
    let request = proto::ContainerSpec::from(&ContainerSpec {
        image: container.image.clone(),
        pinned_image: container.pinned_image.clone(),
        pull_policy: api::model::PullPolicy::Never,
        ..ContainerSpec::default()
    });
    let _grant = control.images.grants.add(node.id, container);
    data_client(control, node)
        .fetch_image(request)
        .await
        .map(drop)
        .map_err(failed_on(node))
}

/// Returns a container for each image that may be in no registry.
pub(crate) fn unpublished<'a>(
    templates: impl Iterator<Item = &'a TaskTemplate>,
) -> BTreeMap<&'a str, &'a ContainerSpec> {
    let containers = templates.map(|template| &template.container);
    let containers = containers.filter(|container| {
        container
            .pinned_image
            .as_ref()
            .is_none_or(|pinned| pinned.digest.is_none())
    });
    containers
        .map(|container| (image_key(container), container))
        .collect()
}

async fn copy_images(control: &Control, state: &State) {
    let wanted = unpublished(state.kept_specs().map(|spec| &spec.template));
    if wanted.is_empty() {
        return;
    }
    let keys = wanted.keys().map(|key| (*key).to_owned()).collect();
    let found = control.images.surveys.find(&control.local, keys, 0).await;
    for (key, container) in wanted {
        let image = container
            .pinned_image
            .as_ref()
            .or_else(|| found.newest(key, None, Trust::for_name(state, key)));
        // Nodes can't exchange images without the time of their tag, which the first release has stored.
        let image = image.filter(|image| image.digest.is_none() && tagged_at(image) > 0);
        let Some(holders) = image.and_then(|image| found.holders.get(&image.id)) else {
            continue;
        };
        if holders
            .iter()
            .map(|node| node.id)
            .collect::<BTreeSet<_>>()
            .len()
            >= COPIES
        {
            continue;
        }
        let container = ContainerSpec {
            pinned_image: image.cloned(),
            ..container.clone()
        };
        for node in candidates(state, holders) {
            match fetch_image(control, node, &container).await {
                Ok(()) => break,
                Err(status) => tracing::warn!(
                    image = container.image,
                    reason = status.message(),
                    "can't make a second copy of an image"
                ),
            }
        }
    }
}
