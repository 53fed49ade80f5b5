//! Tells the user of a deploy that a service doesn't get a worker's image. Refuses the deploy if the service has power over
//! its node and there is no other image: its tasks would look the name up on their nodes, which may have the worker's.

use super::resolve;
use crate::control::{Control, services, stacks};
use api::model::{ServiceSpec, StackService, StackSpec};
use api::proto::{self, DeployStackReply, DeployStackRequest, PutServiceRequest};
use api::state::State;
use planner::images::origin::{Trust, are_workers_trusted, is_from_worker, only_worker};
use planner::images::pins;
use planner::images::pins::Pins;
use planner::powers;
use planner::refusal::Refusal;
use tonic::Status;

const CURE: &str = "build or load the image on a manager, or push it to its registry";

pub async fn deploy_stack(
    control: &Control,
    request: DeployStackRequest,
) -> Result<DeployStackReply, Status> {
    let asked = request.dry_run.as_ref().or(request.spec.as_ref());
    // The deploy reports an invalid stack.
    let stack = asked.and_then(|stack| StackSpec::try_from(stack.clone()).ok());
    let services = stack.iter().flat_map(|stack| stack.services.values());
    let specs: Vec<_> = services.map(|service| &service.spec).collect();
    let notes = review(control, &specs).await?;
    drop(stack);
    let mut reply = stacks::deploy(control, request).await?;
    reply.add_remarks(notes);
    Ok(reply)
}

pub async fn put_service(
    control: &Control,
    request: PutServiceRequest,
) -> Result<proto::Service, Status> {
    if let Some(Ok(service)) = request.service.clone().map(StackService::try_from) {
        for note in review(control, &[&service.spec]).await? {
            tracing::info!("{note}");
        }
    }
    services::put(control, request).await
}

/// Returns a note for each service that doesn't get a worker's newer image.
pub async fn review(control: &Control, specs: &[&ServiceSpec]) -> Result<Vec<String>, Refusal> {
    let state = control.local.handle.read(State::clone);
    let may_differ = |spec: &&ServiceSpec| {
        spec.template.power().is_some() || powers::volumes(&spec.template).next().is_some()
    };
    if are_workers_trusted(&state) && !specs.iter().any(may_differ) {
        return Ok(Vec::new());
    }
    let Some(mut pins) = resolve::on_nodes(control, &state, specs).await else {
        return Ok(Vec::new());
    };
    let mut passed_over = specs.to_vec();
    passed_over.retain(|spec| passes_over_worker(&pins, &state, spec));
    if !passed_over.is_empty() {
        pins = resolve::with_registries(control, &state, &passed_over, pins).await;
    }
    let notes = passed_over.iter().map(|spec| note(&pins, &state, spec));
    notes.filter_map(Result::transpose).collect()
}

fn passes_over_worker(pins: &Pins, state: &State, spec: &ServiceSpec) -> bool {
    let name = &spec.template.container.image;
    let newest = |trust| pins.on_nodes.newest(name, None, trust);
    let trusted = newest(pins.trust(state, spec));
    let is_other = newest(Trust::All).is_some_and(|newest| {
        is_from_worker(newest) && trusted.is_none_or(|trusted| trusted.id != newest.id)
    });
    !name.contains('@')
        && pins.needs_lookup(state, spec)
        && (is_other || pins.loses_pin(state, spec))
}

fn note(pins: &Pins, state: &State, spec: &ServiceSpec) -> Result<Option<String>, Refusal> {
    let (service, container) = (&spec.name, &spec.template.container);
    let image = &container.image;
    let build = pins.build(state, spec);
    let newest = pins.on_nodes.newest(image, None, Trust::All);
    if build
        .as_ref()
        .zip(newest)
        .is_some_and(|(a, b)| a.id == b.id)
    {
        return Ok(None);
    }
    let Some(power) = pins.powers.of(&spec.name, &spec.template) else {
        return Ok(Some(format!(
            "service {service}: a worker has another image {image}, which other nodes don't get from it; to use it, {CURE}"
        )));
    };
    let only = only_worker(state, &spec.template);
    let mut answers = pins.on_nodes.images.get(image).into_iter().flatten();
    let runs_own_image = answers.any(|answer| Some(answer.node) == only && answer.is_own);
    let is_unchanged = pins::with_same_image(state, spec) == Some(container);
    let why = format!("service {service} {power}, so no worker may choose its image {image}");
    match build {
        None if runs_own_image => Ok(None),
        None if !is_unchanged || pins.loses_pin(state, spec) => Err(Refusal::first(format!(
            "{why}, and only a worker has one; {CURE}"
        ))),
        _ => Ok(Some(format!(
            "{why}; to use the worker's newer one, {CURE}"
        ))),
    }
}
