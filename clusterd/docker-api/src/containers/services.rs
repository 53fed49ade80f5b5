//! `stop`, `start` and `restart` of a container that stands for a whole service.
//!
//! | `stop` names | Effect |
//! | --- | --- |
//! | a service, its `container_name`, or the name that Compose gives its only replica | the service stays stopped |
//! | the full id of the only replica of a Compose file's service, as backup tools and Portainer do | the same |
//! | a task in any other way | the task ends, and its restart policy applies |
//!
//! The managers decide with the rights of this node and of the principal, so a worker's socket changes no service.

use super::lifecycle;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use api::model::{ServiceProgress, ServiceStage, ServiceStop};
use api::proto::{
    ListServicesRequest, SelectedServices, StartServicesRequest, StopServicesRequest,
};
use docker_types::ContainerOp;
use engine::{Container, Record};
use rpc::auth::Via;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest wait for the container of a started service. That includes the wait for its dependencies.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Answers a request that concerns a service. Returns `None` if it concerns only a container of this node, or nothing.
pub(super) async fn route(
    api: &Api,
    operation: ContainerOp,
    name: &str,
    request: &Request,
) -> Result<Option<Response>> {
    if ![ContainerOp::Stop, ContainerOp::Start, ContainerOp::Restart].contains(&operation) {
        return Ok(None);
    }
    let name = name.trim_start_matches('/');
    let container = api.engine.find(name).ok();
    let task = container.as_deref().map(Container::record);
    let task = task.as_deref();
    if task.is_some_and(|record| !record.is_task()) {
        return Ok(None);
    }
    if operation != ContainerOp::Stop {
        let is_running = task.is_some_and(|task| task.has_files() && task.listing.stop.is_none());
        if is_running {
            return Ok(None);
        }
        return start(api, operation, name, task).await;
    }
    let response = stop(api, name, task, request).await?;
    if let (Some(container), Some(_)) = (&container, &response) {
        api.engine.publish(container, "stop", &[]);
    }
    Ok(response)
}

/// Stops the service that a name stands for, and waits until its containers have ended.
async fn stop(
    api: &Api,
    name: &str,
    task: Option<&Record>,
    request: &Request,
) -> Result<Option<Response>> {
    let service = match task {
        None => name,
        Some(task) if task.compose_name() == Some(name) => name,
        // clusterctl sends the full id also for a name such as `shop_web.1`.
        Some(task) if is_id_of_only_replica(task, name) && api.principal.via == Via::DockerApi => {
            task.service_name().unwrap_or_default()
        }
        Some(_) => return Ok(None),
    };
    let signal = lifecycle::signal(request)?.map(|signal| signal.number().to_string());
    let stop = ServiceStop::with_options(signal, request.number("t")?);
    let call = StopServicesRequest {
        services: vec![service.to_owned()],
        stack: None,
        stop: Some((&stop).into()),
    };
    let selected = match api.control().stop_services(call).await {
        Ok(reply) => reply.into_inner(),
        Err(refusal) if is_refusal_of_name(&refusal, name, task) => return Err(refusal.into()),
        Err(refusal) => {
            if task.is_some() && refusal.code() != Code::NotFound {
                let reason = refusal.message();
                tracing::warn!(
                    service,
                    reason,
                    "can't stop the service, so its restart policy applies to its stopped task"
                );
            }
            return Ok(None);
        }
    };
    while progress(api, &selected).await?.surplus > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(Some(lifecycle::changed(!selected.changed.is_empty())))
}

fn is_id_of_only_replica(task: &Record, text: &str) -> bool {
    let is_only = task
        .listing
        .compose
        .as_ref()
        .is_some_and(|compose| compose.is_only);
    is_only && (task.id == text || task.former_ids.iter().any(|id| id == text))
}

/// Returns true if the managers' refusal answers a request. An id still stops its task on a worker and without a leader, and a
/// name that this node doesn't know stays a missing container.
fn is_refusal_of_name(refusal: &Status, name: &str, task: Option<&Record>) -> bool {
    match task {
        Some(task) => task.compose_name() == Some(name) && refusal.code() != Code::NotFound,
        None => refusal.code() == Code::InvalidArgument,
    }
}

/// Starts the service of a task, or the one that a name stands for, and waits until a container has started.
async fn start(
    api: &Api,
    operation: ContainerOp,
    name: &str,
    task: Option<&Record>,
) -> Result<Option<Response>> {
    let service = task.and_then(Record::service_name).unwrap_or(name);
    let call = StartServicesRequest {
        services: vec![service.to_owned()],
        stack: None,
    };
    let is_stopped = task.is_some_and(|task| task.listing.stop.is_some());
    let selected = match api.control().start_services(call).await {
        Ok(reply) => reply.into_inner(),
        Err(refusal) if is_stopped || refusal.code() == Code::InvalidArgument => {
            return Err(refusal.into());
        }
        Err(_) => return Ok(None),
    };
    if selected.changed.is_empty() {
        // The service runs already. The engine refuses a task that has ended in another way than by a stop.
        let is_answered = operation == ContainerOp::Start && (task.is_none() || is_stopped);
        return Ok(is_answered.then(|| lifecycle::changed(false)));
    }
    wait_for_container(api, &selected).await?;
    Ok(Some(lifecycle::changed(true)))
}

async fn wait_for_container(api: &Api, selected: &SelectedServices) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let progress = progress(api, selected).await?;
        let has_started = match progress.stage {
            ServiceStage::Works | ServiceStage::Watched => true,
            ServiceStage::Waiting => false,
            ServiceStage::Starting | ServiceStage::Retrying => progress.starting_task.is_some(),
            // Docker starts a program that then fails, too.
            ServiceStage::Troubled | ServiceStage::Failed => progress.failed_task.is_some(),
        };
        if has_started {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(ApiError::internal(format!(
                "service {} is started, but has no container yet: {}",
                selected.services.concat(),
                progress.text
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the progress of the one selected service.
async fn progress(api: &Api, selected: &SelectedServices) -> Result<ServiceProgress> {
    let request = ListServicesRequest {
        services: selected.services.clone(),
        with_progress: true,
        ..ListServicesRequest::default()
    };
    let mut rows = api
        .control()
        .list_services(request)
        .await?
        .into_inner()
        .services;
    let progress = rows.pop().and_then(|row| row.progress).unwrap_or_default();
    progress.try_into().map_err(ApiError::internal)
}
