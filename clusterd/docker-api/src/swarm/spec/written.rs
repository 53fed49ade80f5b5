//! Specs as their clients wrote them.
//!
//! The cluster stores the meaning of a spec, and beside it the spelling: the difference between the written spec and the
//! normal form of its meaning. `NET_ADMIN` for `CAP_NET_ADMIN` is spelling, and so is each setting without effect. A reply
//! has only those parts of the spelling that leave the meaning as it is. So it stays true after other tools have changed
//! the service, although they keep the spelling without reading it.

use super::{Networks, merge, service, spelling, template};
use crate::protocol::{ApiError, Result};
use crate::swarm::values::{is_set, nonzero, word};
use api::model::{
    ConstraintKey, DOCKER_FORM_MAX, DockerForm, EndpointMode, FailureAction, NetworkId, Protocol,
    RestartCondition, ServiceSpec, UpdateOrder,
};
use docker_types::models::{EndpointPortConfigPublishModeEnum, MountTypeEnum};
use docker_types::swarm as docker;

/// Returns the spec of a new service.
pub(crate) fn created(
    mut written: docker::ServiceSpec,
    networks: &Networks,
) -> Result<ServiceSpec> {
    complete(&mut written, networks)?;
    let mut spec = service::read(written.clone())?;
    record(&mut spec, &written, networks, 0);
    Ok(spec)
}

/// Returns the spec after an update of the service at `revision`. `version` is the client's version of the API.
pub(crate) fn updated(
    stored: &ServiceSpec,
    revision: u64,
    mut written: docker::ServiceSpec,
    networks: &Networks,
    version: u32,
) -> Result<ServiceSpec> {
    if written.name.is_empty() {
        written.name.clone_from(&stored.name);
    }
    complete(&mut written, networks)?;
    let mut spec = merge::updated(stored, service::read(written.clone())?, version)?;
    if written.task_template.force_update != show(stored, false).task_template.force_update {
        spec.template.force = stored.template.force.saturating_add(1);
    }
    record(&mut spec, &written, networks, revision);
    // A request doesn't name its command. `stack deploy` and `--image` resolve the tag again, and scaling doesn't.
    let unchanged = ServiceSpec {
        platforms: spec.platforms.clone(),
        docker_form: spec.docker_form.clone(),
        ..stored.clone()
    };
    let keeps_build = spec != unchanged && spec.template == stored.template;
    spec.template.container.pinned_image = keeps_build.then(Default::default);
    Ok(spec)
}

/// Returns a spec as it was written. With `defaults`, and for a spec from another tool, absent sections are filled in.
pub(crate) fn show(spec: &ServiceSpec, defaults: bool) -> docker::ServiceSpec {
    let mut shown = service::show(spec);
    let form = spec.docker_form.as_ref();
    if let Some(form) = form.filter(|form| !form.spelling.is_empty())
        && let Ok(meaning) = service::read(shown.clone())
    {
        let meaning = merge::canonical(meaning);
        shown = spelling::apply(shown, &form.spelling, |other| {
            service::read(other.clone()).is_ok_and(|mut other| {
                merge::keep_chosen_ports(&mut other, &meaning);
                merge::canonical(other) == meaning
            })
        });
    }
    if defaults || form.is_none() {
        insert_defaults(&mut shown, spec);
    }
    shown
}

/// Stores the spelling in a spec.
fn record(
    spec: &mut ServiceSpec,
    written: &docker::ServiceSpec,
    networks: &Networks,
    based_on: u64,
) {
    // The order in which the leader stores them.
    let name = |id: &NetworkId| networks.get(id).map(|network| &network.spec.name);
    spec.template.networks.sort_by_key(|on| name(&on.network));
    // The normal form depends on the presence of this field.
    spec.docker_form = Some(DockerForm::default());
    let spelling = Some(spelling::difference(&service::show(spec), written));
    spec.docker_form = Some(DockerForm {
        spelling: spelling
            .filter(|json| json.len() <= DOCKER_FORM_MAX)
            .unwrap_or_default(),
        based_on,
    });
}

/// Returns a warning for each setting that is stored without having the effect that it has in Swarm.
pub(crate) fn warnings(written: &docker::ServiceSpec) -> Vec<String> {
    let task = &written.task_template;
    let mut attachments = task.networks.iter().chain(&written.networks);
    let privileges = task.container_spec.privileges.as_ref();
    let has_credentials = privileges.is_some_and(|all| is_set(&all.credential_spec));
    let mut warnings = Vec::new();
    if attachments.any(|on| !on.driver_opts.is_empty()) {
        warnings.push("the driver options of the service's networks have no effect".to_owned());
    }
    if has_credentials {
        warnings.push("a credential spec has no effect on Linux".to_owned());
    }
    let unknown = task.placement.iter().flat_map(template::spread_keys);
    let unknown = unknown.filter_map(|key| key.parse::<ConstraintKey>().err());
    warnings
        .extend(unknown.map(|problem| format!("a placement preference has no effect: {problem}")));
    warnings
}

/// Makes the changes that dockerd makes to each spec: it names the defaults within the given sections, leaves out some
/// empty values, and refers to networks by id.
fn complete(spec: &mut docker::ServiceSpec, networks: &Networks) -> Result<()> {
    spec.labels.get_or_insert_default();
    service::complete_mode(&mut spec.mode);
    for policy in spec
        .update_config
        .iter_mut()
        .chain(&mut spec.rollback_config)
    {
        policy.parallelism.get_or_insert_default();
        policy.max_failure_ratio.get_or_insert_default();
        policy.failure_action =
            word(policy.failure_action).or_else(|| word(FailureAction::default()));
        policy.order = word(policy.order).or_else(|| word(UpdateOrder::default()));
    }
    if let Some(endpoint) = &mut spec.endpoint_spec {
        endpoint.mode = word(endpoint.mode).or_else(|| word(EndpointMode::default()));
        endpoint.ports = endpoint.ports.take().and_then(nonzero);
        for port in endpoint.ports.iter_mut().flatten() {
            port.name = port.name.take().and_then(nonzero);
            port.published_port = port.published_port.and_then(nonzero);
            port.protocol = word(port.protocol).or_else(|| word(Protocol::default()));
            port.publish_mode =
                word(port.publish_mode).or(Some(EndpointPortConfigPublishModeEnum::INGRESS));
        }
    }
    let task = &mut spec.task_template;
    task.force_update.get_or_insert_default();
    if task.runtime.is_empty() {
        task.runtime = template::RUNTIME.into();
    }
    if let Some(restart) = &mut task.restart_policy {
        restart.condition = word(restart.condition).or_else(|| word(RestartCondition::default()));
        restart.max_attempts.get_or_insert_default();
    }
    let container = &mut task.container_spec;
    if container.isolation.is_empty() {
        container.isolation = "default".into();
    }
    for mount in &mut container.mounts {
        mount.typ = word(mount.typ).or(Some(MountTypeEnum::BIND));
        mount.read_only = mount.read_only.and_then(nonzero);
    }
    // Older clients list the networks beside the template.
    let beside = std::mem::take(&mut spec.networks);
    if task.networks.is_empty() {
        task.networks = beside;
    }
    for attachment in &mut task.networks {
        attachment.target = network_id(networks, &attachment.target)?;
    }
    Ok(())
}

/// Returns the id of a network, by its name or a unique prefix of its id. `host` and `none` have only their names.
fn network_id(networks: &Networks, text: &str) -> Result<String> {
    let named = networks.values().find(|network| network.spec.name == text);
    let ids = networks.keys().map(ToString::to_string);
    let mut ids = ids.filter(|id| !text.is_empty() && id.starts_with(text));
    match (named, ids.next(), ids.next()) {
        (Some(network), ..) => Ok(network.id.to_string()),
        _ if ["host", "none"].contains(&text) => Ok(text.into()),
        (None, Some(id), None) => Ok(id),
        _ => Err(ApiError::not_found(format!(
            "network {text} not found in the cluster, and services can't use a node's bridge networks; use `docker network create -d overlay`, or `driver: overlay` in a stack file"
        ))),
    }
}

fn insert_defaults(shown: &mut docker::ServiceSpec, spec: &ServiceSpec) {
    for (shown, policy) in [
        (&mut shown.update_config, &spec.update),
        (&mut shown.rollback_config, &spec.rollback),
    ] {
        let full = service::show_policy(policy);
        let monitor = full.monitor;
        let shown = shown.get_or_insert(full);
        shown.monitor = shown.monitor.and_then(nonzero).or(monitor);
    }
    let endpoint = shown.endpoint_spec.get_or_insert_default();
    endpoint.mode = word(spec.endpoint_mode);
    let task = &mut shown.task_template;
    task.restart_policy
        .get_or_insert_with(|| template::show_restart(&spec.template.restart));
    task.placement.get_or_insert_default();
    task.container_spec.dns_config.get_or_insert_default();
    let resources = task.resources.get_or_insert_default();
    resources.limits.get_or_insert_default();
    resources.reservations.get_or_insert_default();
}
