//! Top level of a service's spec: name, mode, ports and update policies.

use super::{Networks, template};
use crate::protocol::Result;
use crate::swarm::object::{STACK_LABEL, present, with_stack};
use crate::swarm::values::{
    duration_ms, invalid, nanoseconds, nonzero, number, positive, positive_ms, word,
};
use api::model::{
    IngressPort, Protocol, PublishedPort, ServiceMode, ServiceSpec, StackService, UpdatePolicy,
};
use docker_types::models::{
    EndpointPortConfig, EndpointPortConfigPublishModeEnum as PublishMode, EndpointSpec,
    ServiceSpecModeReplicated, ServiceSpecModeReplicatedJob, ServiceSpecUpdateConfig,
};
use docker_types::swarm::{self as docker, Marker};
use std::mem::take;

/// Returns the meaning of a spec whose networks have ids.
pub(super) fn read(mut body: docker::ServiceSpec) -> Result<ServiceSpec> {
    let mut labels = body.labels.unwrap_or_default();
    // Nodes don't receive a service's labels, so these placeholders are replaced here.
    for entry in &mut body.task_template.container_spec.env {
        *entry = api::template::expand_labels(entry, |key| labels.get(key).map(String::as_str));
    }
    let endpoint = body.endpoint_spec.unwrap_or_default();
    let mut spec = ServiceSpec {
        name: body.name,
        stack: labels.remove(STACK_LABEL),
        labels,
        endpoint_mode: word(endpoint.mode).unwrap_or_default(),
        platforms: template::read_platforms(&body.task_template),
        template: template::read(body.task_template)?,
        update: read_policy("UpdateConfig", body.update_config)?,
        rollback: read_policy("RollbackConfig", body.rollback_config)?,
        ..ServiceSpec::default()
    };
    read_mode(body.mode, &mut spec)?;
    for port in endpoint.ports.unwrap_or_default() {
        read_port(&port, &mut spec)?;
    }
    Ok(spec)
}

/// Returns the normal form of a spec.
pub(super) fn show(spec: &ServiceSpec) -> docker::ServiceSpec {
    let policy = |policy: &UpdatePolicy| (!policy.is_default()).then(|| show_policy(policy));
    let mut task_template = template::show(&spec.template, &spec.platforms);
    // The leader raises the template's counter with each change. A client's own counter is a part of the spelling.
    task_template.force_update = Some(spec.docker_form.as_ref().map_or(spec.template.force, |_| 0));
    docker::ServiceSpec {
        name: spec.name.clone(),
        labels: Some(with_stack(&spec.labels, spec.stack.as_deref())),
        task_template,
        mode: show_mode(spec),
        update_config: policy(&spec.update),
        rollback_config: policy(&spec.rollback),
        networks: Vec::new(),
        endpoint_spec: Some(EndpointSpec {
            mode: word(spec.endpoint_mode),
            ports: nonzero(show_ports(spec)),
        }),
    }
}

/// Returns the spec in the form that the leader accepts, which refers to other objects by name.
pub(crate) fn by_name(mut spec: ServiceSpec, networks: &Networks) -> Result<StackService> {
    let mut service = StackService::default();
    let addresses = take(&mut spec.addresses);
    for attachment in take(&mut spec.template.networks) {
        let name = &present(networks.get(&attachment.network))?.spec.name;
        let chosen = addresses
            .iter()
            .find(|chosen| chosen.network == attachment.network);
        service
            .addresses
            .extend(chosen.map(|chosen| (name.clone(), chosen.addr)));
        service.networks.insert(name.clone(), attachment.aliases);
    }
    let payloads = take(&mut spec.template.payloads).into_iter();
    service.payloads = payloads.map(|payload| payload.file).collect();
    service.spec = spec;
    Ok(service)
}

/// Fills in Swarm's defaults for the numbers of tasks.
pub(super) fn complete_mode(mode: &mut docker::ServiceMode) {
    if *mode == docker::ServiceMode::default() {
        mode.replicated.get_or_insert_default();
    }
    if let Some(replicated) = &mut mode.replicated {
        replicated.replicas.get_or_insert(1);
    }
    if let Some(job) = &mut mode.replicated_job {
        let concurrent = *job.max_concurrent.get_or_insert(1);
        job.total_completions.get_or_insert(concurrent);
    }
}

fn read_mode(mut mode: docker::ServiceMode, spec: &mut ServiceSpec) -> Result<()> {
    complete_mode(&mut mode);
    spec.job = mode.replicated_job.is_some() || mode.global_job.is_some();
    spec.mode = match (
        mode.replicated,
        mode.replicated_job,
        mode.global,
        mode.global_job,
    ) {
        (Some(service), None, None, None) => ServiceMode::Replicated {
            replicas: number("Mode.Replicated.Replicas", service.replicas)?.unwrap_or_default(),
        },
        (None, Some(job), None, None) => {
            let total = number("Mode.ReplicatedJob.TotalCompletions", job.total_completions)?;
            let concurrent = positive("Mode.ReplicatedJob.MaxConcurrent", job.max_concurrent)?;
            let replicas = total.unwrap_or_default();
            spec.max_concurrent = concurrent.filter(|most| *most < replicas);
            ServiceMode::Replicated { replicas }
        }
        (None, None, Some(_), None) | (None, None, None, Some(_)) => ServiceMode::Global,
        _ => return Err(invalid("Mode", "must specify only one service mode")),
    };
    Ok(())
}

fn show_mode(spec: &ServiceSpec) -> docker::ServiceMode {
    let mut mode = docker::ServiceMode::default();
    match (spec.mode.replicas(), spec.job) {
        (Some(replicas), false) => {
            let replicas = Some(replicas.into());
            mode.replicated = Some(ServiceSpecModeReplicated { replicas });
        }
        (Some(replicas), true) => {
            mode.replicated_job = Some(ServiceSpecModeReplicatedJob {
                max_concurrent: Some(spec.max_concurrent.unwrap_or(replicas).into()),
                total_completions: Some(replicas.into()),
            });
        }
        (None, false) => mode.global = Some(Marker {}),
        (None, true) => mode.global_job = Some(Marker {}),
    }
    mode
}

fn read_port(port: &EndpointPortConfig, spec: &mut ServiceSpec) -> Result<()> {
    let (of_target, of_published) = (
        "EndpointSpec.Ports.TargetPort",
        "EndpointSpec.Ports.PublishedPort",
    );
    let protocol = word(port.protocol).unwrap_or_default();
    let target = positive(of_target, port.target_port)?;
    let target = target.ok_or_else(|| invalid(of_target, "give a port from 1 to 65535"))?;
    match (
        port.publish_mode,
        positive(of_published, port.published_port)?,
    ) {
        (Some(PublishMode::HOST), None) => {
            return Err(invalid(
                of_published,
                "the cluster chooses no port in mode host; give one",
            ));
        }
        (Some(PublishMode::HOST), Some(published)) => spec.ports.push(PublishedPort {
            protocol,
            published,
            target,
        }),
        (_, published) => spec.ingress_ports.push(IngressPort {
            protocol,
            published: published.unwrap_or_default(),
            target,
            addr: None,
        }),
    }
    Ok(())
}

fn show_port(
    mode: PublishMode,
    protocol: Protocol,
    published: u16,
    target: u16,
) -> EndpointPortConfig {
    EndpointPortConfig {
        name: None,
        protocol: word(protocol),
        target_port: Some(target.into()),
        published_port: Some(published.into()),
        publish_mode: Some(mode),
    }
}

pub(crate) fn show_host_port(port: &PublishedPort) -> EndpointPortConfig {
    show_port(
        PublishMode::HOST,
        port.protocol,
        port.published,
        port.target,
    )
}

/// Returns all ports of a service, with the numbers that the cluster chose.
pub(crate) fn show_ports(spec: &ServiceSpec) -> Vec<EndpointPortConfig> {
    let show = |port: &IngressPort| {
        show_port(
            PublishMode::INGRESS,
            port.protocol,
            port.published,
            port.target,
        )
    };
    let ingress = spec.ingress_ports.iter().map(show);
    ingress
        .chain(spec.ports.iter().map(show_host_port))
        .collect()
}

fn read_policy(key: &str, policy: Option<ServiceSpecUpdateConfig>) -> Result<UpdatePolicy> {
    let default = UpdatePolicy::default();
    let Some(policy) = policy else {
        return Ok(default);
    };
    let field = |name| format!("{key}.{name}");
    let ratio = policy.max_failure_ratio.unwrap_or_default();
    if !(0.0..=1.0).contains(&ratio) {
        return Err(invalid(
            &field("MaxFailureRatio"),
            "give a number from 0 to 1",
        ));
    }
    Ok(UpdatePolicy {
        parallelism: number(&field("Parallelism"), policy.parallelism)?.unwrap_or_default(),
        delay_ms: duration_ms(&field("Delay"), policy.delay)?.unwrap_or_default(),
        monitor_ms: positive_ms(&field("Monitor"), policy.monitor)?.unwrap_or(default.monitor_ms),
        failure_action: word(policy.failure_action).unwrap_or_default(),
        max_failure_permille: (ratio * 1_000.0).round() as u32,
        order: word(policy.order).unwrap_or_default(),
    })
}

pub(super) fn show_policy(policy: &UpdatePolicy) -> ServiceSpecUpdateConfig {
    ServiceSpecUpdateConfig {
        parallelism: Some(policy.parallelism.into()),
        delay: Some(nanoseconds(policy.delay_ms)),
        monitor: Some(nanoseconds(policy.monitor_ms)),
        failure_action: word(policy.failure_action),
        max_failure_ratio: Some(f64::from(policy.max_failure_permille) / 1_000.0),
        order: word(policy.order),
    }
}
