//! Directs a node to those that have an image, and lets one node at a time pull an image that none has.

use super::shared_call::Slots;
use crate::ReplyStream;
use crate::control::Control;
use api::convert;
use api::model::{Node, NodeId, PinnedImage, registry_of};
use api::proto::{ImageHolder, ImageLocation, LocateImageRequest, RegistryAuth};
use api::state::State;
use futures_util::{StreamExt, stream};
use planner::images::inventory::Inventory;
use planner::images::origin::{Trust, is_from_worker, tagged_at};
use planner::lookup;
use rand::seq::SliceRandom;
use rpc::auth::Origin;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};
use tonic::Request;

/// Maximum number of nodes in an answer.
const HOLDERS_MAX: usize = 8;
/// Time after which a node stops waiting for the pulls of others.
const PULL_BOUND: Duration = Duration::from_secs(600);

/// Turns to pull, by image and architecture.
pub type Pulls = Slots<(String, String), ()>;

pub fn locate(
    control: &Control,
    request: Request<LocateImageRequest>,
) -> ReplyStream<ImageLocation> {
    // Only this node's own calls have no origin.
    let origin = request.extensions().get::<Origin>();
    let caller = origin.map_or(Some(control.local.id), |origin| origin.node);
    let (control, request) = (control.clone(), request.into_inner());
    let stopped = control.stop.clone().cancelled_owned();
    let answer = async move {
        let (mut location, turn) = search(&control, &request, caller).await;
        let of_task = |state: &State| credentials(state, &request, caller?);
        let of_grant = || Some((&control.grants.login(caller?, &request.name)?).into());
        location.auth = control.local.handle.read(of_task).or_else(of_grant);
        let until_closed = async move {
            let _turn = turn;
            std::future::pending().await
        };
        stream::iter([Ok(location)]).chain(stream::once(until_closed))
    };
    Box::pin(stream::once(answer).flatten().take_until(stopped))
}

/// Returns the image's location, or else the caller's turn to pull.
async fn search(
    control: &Control,
    request: &LocateImageRequest,
    caller: Option<NodeId>,
) -> (ImageLocation, Option<OwnedMutexGuard<()>>) {
    let (name, architecture) = (&request.name, &request.architecture);
    let state = control.local.handle.read(State::clone);
    let strict = control.strict_worker(&state);
    if strict.is_some_and(|worker| !control.grants.allow(&state, worker, name)) {
        return (ImageLocation::default(), None);
    }
    drop(state);
    let pull = control
        .images
        .pulls
        .slot((name.clone(), architecture.clone()));
    let deadline = Instant::now() + PULL_BOUND;
    loop {
        // Taken before the survey, so that the survey includes the result of the last pull.
        let turn = pull
            .clone()
            .try_lock_owned()
            .ok()
            .filter(|_| request.will_pull);
        let found = control
            .surveys
            .find(&control.local, [name.clone()].into(), 0)
            .await;
        let state = control.local.handle.read(State::clone);
        let trust = Trust::for_name(&state, name);
        drop(state);
        if let Some(image) = meaning(&found, request, caller, trust) {
            let mut nodes = found.holders.get(&image.id).cloned().unwrap_or_default();
            nodes.retain(|node| Some(node.id) != caller);
            nodes.shuffle(&mut rand::rng());
            let location = ImageLocation {
                image: Some((&image).into()),
                holders: nodes
                    .iter()
                    .take(HOLDERS_MAX)
                    .map(|node| holder(node))
                    .collect(),
                auth: None,
                is_partial: false,
            };
            return (location, None);
        }
        if turn.is_some() || !request.will_pull || timeout_at(deadline, pull.lock()).await.is_err()
        {
            return (
                ImageLocation {
                    is_partial: found.is_partial,
                    ..ImageLocation::default()
                },
                turn,
            );
        }
    }
}

/// Returns the image that the name means for the caller.
fn meaning(
    found: &Inventory,
    request: &LocateImageRequest,
    caller: Option<NodeId>,
    trust: Trust,
) -> Option<PinnedImage> {
    let newest = |trust| found.newest(&request.name, Some(&request.architecture), trust);
    let image = newest(trust)?.clone();
    if !is_from_worker(&image) {
        return Some(image);
    }
    let mut answers = found.images.get(&request.name)?.iter();
    let own = answers.find(|answer| Some(answer.node) == caller && answer.is_own);
    match own.map(|own| is_from_worker(&own.image)) {
        // No worker replaces a name that a manager has given itself.
        Some(false) => newest(Trust::Managers).cloned(),
        // A pull on a worker replaces that worker's name, which needs the real time.
        Some(true) => Some(PinnedImage {
            tagged_ms: tagged_at(&image),
            ..image
        }),
        // A name without a time is from the first release, whose images nodes can't exchange.
        None if tagged_at(&image) == 0
            && image.digest.is_none()
            && !image.id.contains(&format!(":{}", request.name)) =>
        {
            newest(Trust::Managers).cloned()
        }
        None => Some(image),
    }
}

fn holder(node: &Node) -> ImageHolder {
    ImageHolder {
        node: convert::id_bytes(node.id.0),
        hostname: lookup::name(node),
        addr: format!("{}:{}", node.addr, node.port),
    }
}

/// Returns the credentials for a task's image, if the task is the caller's and hasn't ended.
fn credentials(
    state: &State,
    request: &LocateImageRequest,
    caller: NodeId,
) -> Option<RegistryAuth> {
    let task = state.tasks().get(&convert::task_id(&request.task).ok()?)?;
    let spec = &state.services().get(&task.service)?.spec;
    // An update may have moved the service to another registry.
    let template = state.template(task)?;
    let is_entitled = task.node == Some(caller)
        && !task.status.state.is_ended()
        && registry_of(&template.container.image) == registry_of(&spec.template.container.image);
    spec.registry_auth
        .as_ref()
        .filter(|_| is_entitled)
        .map(Into::into)
}
