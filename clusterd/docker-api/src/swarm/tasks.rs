//! Tasks: list and inspect.

use super::object::{decode, present, version, with_meta, with_stack};
use super::spec::{self, Networks};
use super::values::{nonzero, word};
use super::{endpoints, nodes, refusals, services};
use crate::Api;
use crate::protocol::{Filters, Request, Response, Result, response, time};
use api::model::{Service, ServiceMode, Task, TaskState};
use api::proto::{ListTasksRequest, TaskRow};
use docker_types::models::{ContainerStatus, PortStatus, TaskStatus};
use docker_types::swarm::{self as docker, TaskSpec, Versioned};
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
    let (kind, name) = match (request.tasks.first(), &request.service) {
        (Some(task), _) => ("task", task.clone()),
        (None, service) => ("service", service.clone().unwrap_or_default()),
    };
    let reply = api.control().list_tasks(request).await;
    let reply = reply.map_err(|status| refusals::missing(kind, &name, status))?;
    let rows = reply.into_inner().tasks;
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
    let mut templates = BTreeMap::new();
    let shown = tasks.iter().filter_map(|(task, row)| {
        let service = services.get(&task.service)?;
        let is_on_node = node_ids.is_empty() || node_ids.contains(&task.node);
        (is_on_node && matches(task, row, service, &filters)).then(|| {
            let template = templates
                .entry(service.id)
                .or_insert_with(|| template(service));
            show(task, row, service, template, &networks)
        })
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
        &template(&service),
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

fn template(service: &Service) -> TaskSpec {
    spec::show(&service.spec, false).task_template
}

/// Describes a task. `current` is its service's template.
fn show(
    task: &Task,
    row: &TaskRow,
    service: &Service,
    current: &TaskSpec,
    networks: &Networks,
) -> Versioned<docker::Task> {
    let (spec, iteration) = match row.outdated() {
        true => {
            let mut only_image = TaskSpec::default();
            only_image.container_spec.image.clone_from(&row.image);
            (only_image, task.template_revision)
        }
        false => (current.clone(), service.template_revision),
    };
    let object = docker::Task {
        labels: Some(Default::default()),
        spec,
        service_id: task.service.to_string(),
        slot: slot(task, service),
        node_id: task.node.map(|id| id.to_string()).unwrap_or_default(),
        status: status(task, service),
        desired_state: word(desired(task, service)),
        networks_attachments: Some(endpoints::of_task(task, networks)),
        generic_resources: spec::show_generic(&task.resources),
        job_iteration: service.spec.job.then(|| version(iteration)),
    };
    with_meta(task.id, task.meta, object)
}

fn status(task: &Task, service: &Service) -> TaskStatus {
    use TaskState::{Failed, Orphaned, Pending, Rejected};
    let status = &task.status;
    let is_error =
        status.unhealthy || matches!(status.state, Pending | Failed | Rejected | Orphaned);
    let pid = status.pid.filter(|_| !status.state.is_ended());
    let container = task.has_started().then(|| ContainerStatus {
        container_id: Some(task.id.container_id()),
        pid: Some(pid.unwrap_or_default().into()),
        exit_code: Some(status.exit_code.unwrap_or_default().into()),
    });
    let host_ports = task
        .ports
        .iter()
        .filter(|port| task.is_running() && service.spec.ports.contains(port));
    let (message, err) = match nonzero(status.message.to_string()) {
        text if is_error => (None, text),
        text => (text, None),
    };
    TaskStatus {
        timestamp: Some(time::format_ms(status.at.0)),
        state: word(status.state),
        message: message.or_else(|| Some(status.state.as_str().into())),
        err,
        container_status: container,
        port_status: Some(PortStatus {
            ports: nonzero(host_ports.map(spec::show_host_port).collect()),
        }),
    }
}
