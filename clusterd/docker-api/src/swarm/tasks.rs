//! Tasks: list and inspect.

use super::object::{decode, present, with_meta, with_stack, without_empty};
use super::spec::{self, Networks};
use super::{nodes, services};
use crate::Api;
use crate::protocol::{Filters, Request, Response, Result, response, time};
use api::model::{Service, ServiceMode, Task, TaskAddress, TaskState};
use api::proto::{ListTasksRequest, TaskRow};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const FILTERS: &[&str] = &[
    "desired-state",
    "id",
    "label",
    "name",
    "node",
    "runtime",
    "service",
    "_up-to-date",
];

async fn get(api: &Api, request: ListTasksRequest) -> Result<Vec<(Task, TaskRow)>> {
    let rows = api.control().list_tasks(request).await?.into_inner().tasks;
    rows.into_iter()
        .map(|mut row| Ok((decode(row.task.take())?, row)))
        .collect()
}

pub(super) async fn find(api: &Api, name: &str) -> Result<(Task, TaskRow)> {
    let request = ListTasksRequest {
        tasks: vec![name.to_owned()],
        ..ListTasksRequest::default()
    };
    present(get(api, request).await?.pop())
}

pub(super) async fn list(api: &Api, request: Request) -> Result<Response> {
    let filters = request.filters(FILTERS)?;
    let mut node_ids = Vec::new();
    for name in filters.values("node") {
        node_ids.push(Some(nodes::find(api, name).await?.0.id));
    }
    // The leader applies the filters that have a single value.
    let single = |key| match filters.values(key) {
        [value] => Some(value.clone()),
        _ => None,
    };
    let query = ListTasksRequest {
        service: single("service"),
        node: single("node"),
        ..ListTasksRequest::default()
    };
    let (tasks, services, networks) = tokio::try_join!(
        get(api, query),
        services::get(api, filters.values("service").to_vec()),
        services::networks(api),
    )?;
    let services: BTreeMap<_, _> = services
        .iter()
        .map(|(service, _)| (service.id, service))
        .collect();
    let shown = tasks.iter().filter_map(|(task, row)| {
        let service = services.get(&task.service)?;
        let is_on_node = node_ids.is_empty() || node_ids.contains(&task.node);
        (is_on_node && matches(task, row, service, &filters))
            .then(|| show(task, row, service, &networks))
    });
    Ok(response::json(&shown.collect::<Vec<_>>()))
}

fn matches(task: &Task, row: &TaskRow, service: &Service, filters: &Filters) -> bool {
    let spec = &service.spec;
    let name = || match (slot(task, service), task.node) {
        (None, Some(node)) => format!("{}.{node}.{}", spec.name, task.id),
        (slot, _) => format!("{}.{}.{}", spec.name, slot.unwrap_or_default(), task.id),
    };
    filters.any("id", |id| task.id.to_string().starts_with(id))
        && filters.any("name", |start| name().starts_with(start))
        && filters.any("desired-state", |state| {
            state.eq_ignore_ascii_case(desired(task, service).as_str())
        })
        && filters.any("runtime", |runtime| runtime == "container")
        && filters.any("_up-to-date", |_| !row.outdated())
        && filters.labels(&with_stack(&spec.labels, spec.stack.as_deref()))
}

pub(super) async fn inspect(api: &Api, name: &str) -> Result<Response> {
    let (task, row) = find(api, name).await?;
    let service = services::find(api, &task.service.to_string()).await?;
    Ok(response::json(&show(
        &task,
        &row,
        &service,
        &services::networks(api).await?,
    )))
}

/// Returns a task's slot as Swarm counts: from 0 for a job, and not at all for a global service.
fn slot(task: &Task, service: &Service) -> Option<u32> {
    (service.spec.mode != ServiceMode::Global)
        .then(|| task.slot.saturating_sub(service.spec.job.into()))
}

/// Returns the desired state that the task would have in Swarm.
fn desired(task: &Task, service: &Service) -> TaskState {
    match (task.desired, task.status.state) {
        (_, TaskState::Complete) if service.spec.job => TaskState::Complete,
        (TaskState::Running, state) if state.is_ended() => TaskState::Shutdown,
        (TaskState::Running, _) if service.spec.job => TaskState::Complete,
        (desired, _) => desired,
    }
}

fn show(task: &Task, row: &TaskRow, service: &Service, networks: &Networks) -> Value {
    let (template, iteration) = match row.outdated() {
        true => (
            json!({"ContainerSpec": {"Image": row.image}}),
            task.template_revision,
        ),
        false => (
            spec::show_template(&service.spec.template),
            service.template_revision,
        ),
    };
    let attachments = task
        .addresses
        .iter()
        .filter_map(|address| attachment(address, networks));
    let object = json!({
        "Labels": {},
        "Spec": template,
        "ServiceID": task.service,
        "Slot": slot(task, service),
        "NodeID": task.node,
        "Status": status(task, service),
        "DesiredState": desired(task, service),
        "NetworksAttachments": attachments.collect::<Value>(),
        "JobIteration": service.spec.job.then(|| json!({"Index": iteration})),
    });
    with_meta(task.id, task.meta, object)
}

fn status(task: &Task, service: &Service) -> Value {
    use TaskState::{Failed, Orphaned, Pending, Rejected};
    let status = &task.status;
    let is_error =
        status.unhealthy || matches!(status.state, Pending | Failed | Rejected | Orphaned);
    let container = json!({
        "ContainerID": task.id,
        "PID": status.pid.filter(|_| !status.state.is_ended()).unwrap_or_default(),
        "ExitCode": status.exit_code.unwrap_or_default(),
    });
    let host_ports = task
        .ports
        .iter()
        .filter(|port| task.is_running() && service.spec.ports.contains(port));
    without_empty(json!({
        "Timestamp": time::format_ms(status.at.0),
        "State": status.state,
        "Message": if is_error || status.message.is_empty() { status.state.as_str() } else { &status.message },
        "Err": is_error.then_some(&status.message),
        "ContainerStatus": task.has_started().then_some(container),
        "PortStatus": without_empty(json!({"Ports": host_ports.map(spec::show_host_port).collect::<Value>()})),
    }))
}

fn attachment(address: &TaskAddress, networks: &Networks) -> Option<Value> {
    let network = networks.get(&address.network)?;
    let spec = &network.spec;
    let object = json!({
        "Spec": {"Name": spec.name, "Labels": with_stack(&spec.labels, spec.stack.as_deref()), "Scope": "swarm"},
        "DriverState": {"Name": "overlay"},
        "IPAMOptions": {"Driver": {"Name": "default"}, "Configs": [{"Subnet": network.subnet}]},
    });
    Some(json!({
        "Network": with_meta(network.id, network.meta, object),
        "Addresses": [format!("{}/{}", address.addr, network.subnet.prefix_len())],
    }))
}
