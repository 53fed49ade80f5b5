//! Top level of a service's spec: name, mode, ports and update policies.

use super::template::{self, Networks};
use crate::protocol::Result;
use crate::swarm::fields::Fields;
use crate::swarm::object::{STACK_LABEL, nanoseconds, present, with_stack, without_empty};
use api::model::{
    IngressPort, Labels, PublishedPort, ServiceMode, ServiceSpec, StackService, UpdatePolicy,
};
use serde_json::{Value, json};
use std::mem::take;

pub(crate) fn read(body: Value, networks: &Networks) -> Result<ServiceSpec> {
    Fields::read("ServiceSpec", body, |fields| {
        let mut labels: Labels = fields.get("Labels")?;
        let (mode, job) = fields.object("Mode", read_mode)?;
        let mut spec = ServiceSpec {
            name: fields.get("Name")?,
            stack: labels.remove(STACK_LABEL),
            labels,
            mode,
            job,
            template: fields.object("TaskTemplate", |f| template::read(f, networks))?,
            update: read_policy(fields, "UpdateConfig")?,
            rollback: read_policy(fields, "RollbackConfig")?,
            ..ServiceSpec::default()
        };
        // Older clients list the networks here.
        template::read_networks(fields, networks, &mut spec.template)?;
        fields.object("EndpointSpec", |endpoint| {
            spec.endpoint_mode = endpoint.word("Mode")?;
            endpoint.objects("Ports", |port| read_port(port, &mut spec))
        })?;
        Ok(spec)
    })
}

pub(crate) fn show(spec: &ServiceSpec) -> Value {
    let mode = match (spec.mode.replicas(), spec.job) {
        (Some(replicas), false) => json!({"Replicated": {"Replicas": replicas}}),
        (Some(replicas), true) => {
            json!({"ReplicatedJob": {"MaxConcurrent": replicas, "TotalCompletions": replicas}})
        }
        (None, false) => json!({"Global": {}}),
        (None, true) => json!({"GlobalJob": {}}),
    };
    let ingress = spec.ingress_ports.iter().map(show_ingress_port);
    let ports: Value = ingress
        .chain(spec.ports.iter().map(show_host_port))
        .collect();
    json!({
        "Name": spec.name,
        "Labels": with_stack(&spec.labels, spec.stack.as_deref()),
        "TaskTemplate": template::show(&spec.template),
        "Mode": mode,
        "UpdateConfig": show_policy(&spec.update),
        "RollbackConfig": show_policy(&spec.rollback),
        "EndpointSpec": without_empty(json!({"Mode": spec.endpoint_mode, "Ports": ports})),
    })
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

/// Returns the mode, and true for a job.
fn read_mode(mode: &mut Fields) -> Result<(ServiceMode, bool)> {
    if mode.has("Global") || mode.has("GlobalJob") {
        return Ok((ServiceMode::Global, mode.has("GlobalJob")));
    }
    let is_job = mode.has("ReplicatedJob");
    let replicas = match is_job {
        false => mode.object("Replicated", |f| f.get::<Option<u32>>("Replicas"))?,
        true => mode.object("ReplicatedJob", |job| {
            let concurrent: Option<u32> = job.get("MaxConcurrent")?;
            match (concurrent, job.get::<Option<u32>>("TotalCompletions")?) {
                (Some(concurrent), Some(total)) if concurrent < total => Err(job.invalid(
                    "MaxConcurrent",
                    format!(
                        "all tasks of a job run at the same time; use --max-concurrent {total}"
                    ),
                )),
                (_, total) => Ok(total.or(concurrent)),
            }
        })?,
    };
    let replicas = replicas.unwrap_or(1);
    Ok((ServiceMode::Replicated { replicas }, is_job))
}

fn read_port(port: &mut Fields, spec: &mut ServiceSpec) -> Result<()> {
    let (protocol, published) = (port.word("Protocol")?, port.get("PublishedPort")?);
    let Some(target) = port.nonzero("TargetPort")? else {
        return Err(port.invalid("TargetPort", "give a port from 1 to 65535"));
    };
    match port.get::<String>("PublishMode")?.as_str() {
        "" | "ingress" => spec.ingress_ports.push(IngressPort {
            protocol,
            published,
            target,
            addr: None,
        }),
        "host" if published == 0 => {
            return Err(port.invalid(
                "PublishedPort",
                "the cluster chooses no port in mode host; give one",
            ));
        }
        "host" => spec.ports.push(PublishedPort {
            protocol,
            published,
            target,
        }),
        _ => return Err(port.invalid("PublishMode", "use ingress or host")),
    }
    Ok(())
}

fn show_ingress_port(port: &IngressPort) -> Value {
    json!({"Protocol": port.protocol, "TargetPort": port.target, "PublishedPort": port.published, "PublishMode": "ingress"})
}

pub(crate) fn show_host_port(port: &PublishedPort) -> Value {
    json!({"Protocol": port.protocol, "TargetPort": port.target, "PublishedPort": port.published, "PublishMode": "host"})
}

fn read_policy(spec: &mut Fields, key: &str) -> Result<UpdatePolicy> {
    let default = UpdatePolicy::default();
    if !spec.has(key) {
        return Ok(default);
    }
    spec.object(key, |policy| {
        let ratio: f64 = policy.get("MaxFailureRatio")?;
        if !(0.0..=1.0).contains(&ratio) {
            return Err(policy.invalid("MaxFailureRatio", "give a number from 0 to 1"));
        }
        Ok(UpdatePolicy {
            parallelism: policy.get("Parallelism")?,
            delay_ms: policy.duration_ms("Delay")?.unwrap_or_default(),
            monitor_ms: policy.nonzero_ms("Monitor")?.unwrap_or(default.monitor_ms),
            failure_action: policy.word("FailureAction")?,
            max_failure_permille: (ratio * 1_000.0).round() as u32,
            order: policy.word("Order")?,
        })
    })
}

fn show_policy(policy: &UpdatePolicy) -> Value {
    json!({
        "Parallelism": policy.parallelism,
        "Delay": nanoseconds(policy.delay_ms),
        "Monitor": nanoseconds(policy.monitor_ms),
        "FailureAction": policy.failure_action,
        "MaxFailureRatio": f64::from(policy.max_failure_permille) / 1_000.0,
        "Order": policy.order,
    })
}
