//! Looks up the tags of a deploy on the nodes and in registries. A lookup that fails leaves its tag unresolved.

use super::shared_call::SharedCall;
use crate::control::Control;
use crate::images::registries::{self, LOOKUPS_MAX, PATIENT_BOUND};
use api::model::{Message, PinnedImage, PullPolicy, Role, ServiceSpec};
use api::state::State;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use planner::images::origin::{Trust, is_from_worker};
use planner::images::pins;
use planner::images::pins::Pins;
use planner::powers;
use planner::powers::Powers;
use planner::updates::tags::Question;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Time for which a deploy waits for all registries, if it can do without their answers.
const REGISTRY_BOUND: Duration = Duration::from_secs(5);
/// Time for which a registry's answer or failure is reused, unless the policy is `always`.
const REUSE: Duration = Duration::from_secs(10);
/// Time for which the nodes' answers are reused, so that a series of requests doesn't ask all nodes for each.
const SURVEY_REUSE_MS: u32 = 200;

pub type RegistryAnswers = SharedCall<Question, Option<Result<PinnedImage, Message>>>;

/// Returns the meanings of the services' tags on the nodes. `None` if no tag is to be looked up.
pub(super) async fn on_nodes(
    control: &Control,
    state: &State,
    specs: &[&ServiceSpec],
) -> Option<Pins> {
    let mut pins = Pins {
        powers: Powers::of_cluster(state),
        now: rpc::now(),
        ..Pins::default()
    };
    pins.powers.add(specs.iter().map(|spec| &spec.template));
    let has_workers_pin = |spec| pins::stored_pin(state, spec).is_some_and(is_from_worker);
    let mut specs = specs.to_vec();
    specs.retain(|spec| pins.needs_lookup(state, spec) || has_workers_pin(*spec));
    // A manager of an earlier release would drop the pin from its state.
    let has_old_manager = state.nodes().values().any(|node| {
        let known = &node.description;
        node.cert.role == Role::Manager && !known.version.is_empty() && !known.shares_images
    });
    if specs.is_empty() || has_old_manager {
        return None;
    }
    let mut names = BTreeSet::new();
    for &spec in &specs {
        names.insert(spec.template.container.image.clone());
        names.extend(pins::stored_pin(state, spec).map(|image| image.id.clone()));
    }
    let surveys = &control.surveys;
    pins.on_nodes = surveys.find(&control.local, names, SURVEY_REUSE_MS).await;
    let depends_on_volumes = specs.iter().any(|&spec| {
        let newest = pins
            .on_nodes
            .newest(&spec.template.container.image, None, Trust::All);
        (newest.is_some_and(is_from_worker) || has_workers_pin(spec))
            && powers::volumes(&spec.template).next().is_some()
    });
    if depends_on_volumes {
        let nodes = state.nodes().values();
        let answers =
            join_all(nodes.map(|node| crate::control::powers::volumes_with_options(control, node)))
                .await;
        pins.powers.with_options = answers.into_iter().flatten().flatten().collect();
    }
    Some(pins)
}

/// Returns the current meanings of the services' tags.
pub async fn resolve(control: &Control, specs: Vec<&ServiceSpec>) -> Pins {
    let state = control.local.handle.read(State::clone);
    match on_nodes(control, &state, &specs).await {
        Some(pins) => with_registries(control, &state, &specs, pins).await,
        None => Pins::default(),
    }
}

/// Adds the meanings in the registries, as far as the services need them.
pub(super) async fn with_registries(
    control: &Control,
    state: &State,
    specs: &[&ServiceSpec],
    mut pins: Pins,
) -> Pins {
    let mut questions = BTreeMap::new();
    for &spec in specs.iter().filter(|spec| pins.needs_lookup(state, spec)) {
        let (container, on_nodes) = (&spec.template.container, &pins.on_nodes);
        let kept = pins::stored_pin(state, spec).filter(|_| !pins.loses_pin(state, spec));
        let is_missing = spec.mode.replicas() != Some(0)
            && !on_nodes.is_partial
            && on_nodes
                .newest(&container.image, None, pins.trust(state, spec))
                .is_none()
            && kept.is_none_or(|image| on_nodes.has_lost(image));
        // Only the registry can replace the word of a worker, also while some node doesn't answer.
        let is_distrusted = container.image.contains('@')
            || (kept.is_none() && pins.has_only_workers_image(state, spec));
        let question = (container.image.clone(), pins::credentials(state, spec));
        if container.pull_policy == PullPolicy::Always {
            questions.insert(question, Duration::ZERO);
        } else if container.pull_policy == PullPolicy::Missing && (is_missing || is_distrusted) {
            questions.entry(question).or_insert(REUSE);
        }
    }
    let start = Instant::now();
    let lookups: Vec<_> = questions
        .into_iter()
        .map(|(question, age_max)| async move {
            // The deploy fails without this answer, so a slow registry gets more time.
            let is_required = age_max.is_zero();
            let deadline = start
                + if is_required {
                    PATIENT_BOUND
                } else {
                    REGISTRY_BOUND
                };
            let call = registries::ask(
                &control.local,
                &question,
                deadline.saturating_duration_since(Instant::now()),
            );
            let image = control
                .images
                .registries
                .answer(question.clone(), age_max, call)
                .await;
            let image = match image {
                None if is_required => {
                    Err("the leader can't ask the registry yet; try again".into())
                }
                image => image?,
            };
            Some((question.0, image))
        })
        .collect();
    let answers: Vec<_> = stream::iter(lookups)
        .buffer_unordered(LOOKUPS_MAX)
        .collect()
        .await;
    for (name, answer) in answers.into_iter().flatten() {
        match answer {
            Ok(image) => drop(pins.in_registries.insert(name, image)),
            Err(reason) => drop(pins.errors.insert(name, reason)),
        }
    }
    pins
}

/// Returns the reason why a service's registry doesn't give it its image.
pub async fn confirm(control: &Control, spec: &ServiceSpec) -> Result<(), Message> {
    let question = (
        spec.template.container.image.clone(),
        spec.registry_auth.clone(),
    );
    let answer = registries::ask(&control.local, &question, REGISTRY_BOUND).await;
    answer
        .unwrap_or_else(|| Err("the leader can't ask it yet".into()))
        .map(drop)
}
