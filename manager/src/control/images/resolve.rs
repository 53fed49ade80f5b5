//! Looks up the tags of a deploy on the nodes and in registries. A lookup that fails leaves its tag unresolved.

use super::pins::{self, Pins};
use super::shared_call::SharedCall;
use super::survey;
use crate::control::Control;
use api::model::{PinnedImage, PullPolicy, RegistryAuth, Role, ServiceSpec};
use api::proto::ResolveImageRequest;
use api::state::State;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time for which a deploy waits for all registries.
const REGISTRY_BOUND: Duration = Duration::from_secs(5);
/// Time for which a registry's answer or failure is reused, unless the policy is `always`.
const REUSE: Duration = Duration::from_secs(10);
/// Time for which the nodes' answers are reused, so that a series of requests doesn't ask all nodes for each.
const SURVEY_REUSE_MS: u32 = 200;
/// Maximum number of a deploy's lookups in registries at a time.
const LOOKUPS_MAX: usize = 16;

type Question = (String, Option<RegistryAuth>);
pub type RegistryAnswers = SharedCall<Question, Option<Result<PinnedImage, String>>>;

/// Returns the current meanings of the services' tags.
pub async fn resolve(control: &Control, mut specs: Vec<&ServiceSpec>) -> Pins {
    let state = control.local.handle.read(State::clone);
    specs.retain(|spec| pins::needs_lookup(&state, spec));
    // A manager of an earlier release would drop the pin from its state.
    let has_old_manager = state.nodes().values().any(|node| {
        let known = &node.description;
        node.cert.role == Role::Manager && !known.version.is_empty() && !known.shares_images
    });
    if specs.is_empty() || has_old_manager {
        return Pins::default();
    }
    let pinned = |spec| pins::with_same_image(&state, spec)?.pinned_image.as_ref();
    let mut names = BTreeSet::new();
    for &spec in &specs {
        names.insert(spec.template.container.image.clone());
        names.extend(pinned(spec).map(|image| image.id.clone()));
    }
    let on_nodes = control
        .images
        .surveys
        .find(&control.local, names, SURVEY_REUSE_MS)
        .await;
    let mut questions = BTreeMap::new();
    for spec in specs {
        let container = &spec.template.container;
        let is_missing = spec.mode.replicas() != Some(0)
            && !on_nodes.is_partial
            && on_nodes.newest(&container.image, None).is_none()
            && pinned(spec).is_none_or(|image| on_nodes.has_lost(image));
        let question = (container.image.clone(), pins::credentials(&state, spec));
        if container.pull_policy == PullPolicy::Always {
            questions.insert(question, Duration::ZERO);
        } else if container.pull_policy == PullPolicy::Missing && is_missing {
            questions.entry(question).or_insert(REUSE);
        }
    }
    let deadline = Instant::now() + REGISTRY_BOUND;
    let lookups: Vec<_> = questions
        .into_iter()
        .map(|(question, age_max)| async move {
            let call = ask_registry(control, &question, deadline);
            let image = control
                .images
                .registries
                .answer(question.clone(), age_max, call)
                .await?;
            Some((question.0, image))
        })
        .collect();
    let answers: Vec<_> = stream::iter(lookups)
        .buffer_unordered(LOOKUPS_MAX)
        .collect()
        .await;
    let mut pins = Pins {
        on_nodes,
        ..Pins::default()
    };
    for (name, answer) in answers.into_iter().flatten() {
        match answer {
            Ok(image) => drop(pins.in_registries.insert(name, image)),
            Err(reason) => drop(pins.errors.insert(name, reason)),
        }
    }
    pins
}

/// Asks through this node's own service, which has the settings for registries.
async fn ask_registry(
    control: &Control,
    (name, auth): &Question,
    deadline: Instant,
) -> Option<Result<PinnedImage, String>> {
    let local = &control.local;
    let me = local
        .handle
        .read(|state| state.nodes().get(&local.id).cloned());
    let me = me.filter(|me| me.description.shares_images)?;
    let request = ResolveImageRequest {
        name: name.clone(),
        auth: auth.as_ref().map(Into::into),
    };
    let reason = match timeout_at(deadline, survey::client(local, &me).resolve(request)).await {
        Ok(Ok(image)) => return image.into_inner().try_into().ok().map(Ok),
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => format!("no answer within {} s", REGISTRY_BOUND.as_secs()),
    };
    tracing::info!(
        image = name,
        reason,
        "deploying without the registry's digest"
    );
    Some(Err(reason))
}
