//! Keeps the images and project files of services on two nodes, so that a failover needs neither the lost node nor a registry.

mod images;

use super::Work;
use crate::leader::{Leader, failed_on};
use api::model::{
    Availability, ContainerSpec, LEVEL_0_2_PRE, Node, NodeId, NodeState, PullPolicy, RegistryAuth,
    Role, TaskTemplate, Timestamp,
};
use api::proto::{self, FilesRequest};
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::{Due, Next, Rules};
use planner::lookup::are_workers_strict;
use scheduler::volumes::image_key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

/// Number of nodes that should have each image and each archive.
const COPIES: usize = 2;
/// Longest time between two checks.
const RESYNC_MS: u64 = 60_000;

/// The check of all copies. A new template, or a change of the nodes that could take copies, makes a new one due.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Job {
    last_template: u64,
    nodes: Vec<(NodeId, Availability, bool)>,
}

impl Rules for Job {
    const FINISHES: bool = true;

    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let revisions = state.services().values().map(|it| it.template_revision);
        let last = revisions.max().filter(|_| state.nodes().len() >= COPIES);
        let key = |node: &Node| {
            (
                node.id,
                node.spec.availability,
                node.cert.role == Role::Manager,
            )
        };
        Due::new(last.map(|last_template| Self {
            last_template,
            nodes: candidates(state, &[]).into_iter().map(key).collect(),
        }))
    }

    fn after(&self, outcome: &Outcome, history: &mut History, _: u64) -> Next {
        // The first attempt waits for the pull of a new image, and the second copies it.
        let is_settled = outcome.is_ok() && history.attempts > 1;
        Next::Repeat(if is_settled { RESYNC_MS } else { 1_000 })
    }

    fn has_room(&self, running: usize) -> bool {
        running == 0
    }
}

impl Work for Job {
    const SETTLE_MS: u64 = 300;

    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Template(..) | Event::Node(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let specs = state.kept_specs().chain(state.removed_specs());
        let digests = specs.flat_map(|spec| spec.template.project_digests());
        let digests = BTreeSet::from_iter(digests.map(str::to_owned));
        for (digest, holders) in leader.file_holders(&state, Vec::from_iter(digests)).await {
            copy_files(leader, &state, &digest, &holders).await;
        }
        copy_images(leader, &state).await;
        Ok(())
    }
}

/// Returns the nodes that could take a further copy, the best first.
fn candidates<'s>(state: &'s State, holders: &[Arc<Node>]) -> Vec<&'s Node> {
    let mut nodes: Vec<&Node> = state.nodes().values().map(AsRef::as_ref).collect();
    nodes.retain(|node| {
        node.status.state == NodeState::Ready
            && (node.cert.role == Role::Manager || !are_workers_strict(state))
            && node.description.level >= LEVEL_0_2_PRE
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
pub(crate) async fn copy_files(
    leader: &Leader,
    state: &State,
    digest: &str,
    holders: &[Arc<Node>],
) {
    for node in candidates(state, holders) {
        if holders.len() < COPIES && node.cert.role == Role::Manager {
            match leader
                .data_client(node)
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
    leader: &Leader,
    node: &Node,
    container: &ContainerSpec,
) -> Result<(), Status> {
    pull_image(leader, node, container, (PullPolicy::Never, None)).await
}

/// Does the same as [`fetch_image`], but the node may also use the registry, with this policy and login.
pub(super) async fn pull_image(
    leader: &Leader,
    node: &Node,
    container: &ContainerSpec,
    (pull_policy, login): (PullPolicy, Option<&RegistryAuth>),
) -> Result<(), Status> {
    let request = proto::ContainerSpec::from(&ContainerSpec {
        image: container.image.clone(),
        pinned_image: container.pinned_image.clone(),
        pull_policy,
        ..ContainerSpec::default()
    });
    let _grant = leader.grants.add(node.id, container, login);
    leader
        .data_client(node)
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

async fn copy_images(leader: &Leader, state: &State) {
    let wanted = images::Wanted::of(state);
    let keys = wanted.keys();
    if keys.is_empty() {
        return;
    }
    let found = leader.surveys.find(&leader.local, keys, 0).await;
    for shortage in wanted.shortages(&found, rpc::now()) {
        let container = &shortage.container;
        for node in shortage.nodes {
            match pull_image(leader, node, container, shortage.pull).await {
                Ok(()) => break,
                Err(status) => tracing::warn!(
                    image = container.image,
                    reason = status.message(),
                    "can't make a spare copy of an image"
                ),
            }
        }
    }
}
