//! Services: list, inspect, create, update, remove.

use super::object::{check_version, decode, done, present, version, with_meta, with_stack};
use super::spec::{self, Networks};
use super::values::nonzero;
use super::{endpoints, refusals};
use crate::Api;
use crate::protocol::{ApiError, Filters, Request, Response, Result, credentials, response, time};
use api::model::{Network, Service, ServiceId, ServiceSpec, UpdateState};
use api::proto::{
    ListNetworksRequest, ListServicesRequest, PutServiceRequest, RemoveServiceRequest,
    RemoveStackRequest, RollbackServiceRequest, ServiceRow,
};
use api::wire::Marked;
use docker_types::models::{
    ServiceCreateResponse, ServiceJobStatus, ServiceServiceStatus, ServiceUpdateResponse,
    ServiceUpdateStatus, ServiceUpdateStatusStateEnum as ShownState,
};
use docker_types::swarm::{self as docker, Versioned};
use rpc::remarks;
use std::net::Ipv4Addr;
use tonic::Code;

/// Returns the named services, or all.
pub(super) async fn get(api: &Api, services: Vec<String>) -> Result<Vec<(Service, ServiceRow)>> {
    let names = services.join(" or ");
    let request = ListServicesRequest {
        services,
        stack: None,
        ..ListServicesRequest::default()
    };
    let reply = api.control().list_services(request).await;
    let reply = reply.map_err(|status| refusals::missing("service", &names, status))?;
    let rows = reply.into_inner().services;
    rows.into_iter()
        .map(|mut row| Ok((decode(row.service.take())?, row)))
        .collect()
}

pub(super) async fn find(api: &Api, name: &str) -> Result<Service> {
    Ok(present(get(api, vec![name.to_owned()]).await?.pop())?.0)
}

pub(super) async fn networks(api: &Api) -> Result<Networks> {
    let rows = api
        .control()
        .list_networks(ListNetworksRequest::default())
        .await?
        .into_inner()
        .networks;
    rows.into_iter()
        .map(|row| decode(row.network).map(|network: Network| (network.id, network)))
        .collect()
}

/// Lists the services. `node` is this node's address.
pub(super) async fn list(api: &Api, request: Request, node: Option<Ipv4Addr>) -> Result<Response> {
    let filters = request.filters(&["id", "label", "mode", "name", "runtime"])?;
    let (services, networks) = tokio::try_join!(get(api, Vec::new()), networks(api))?;
    let chosen = services
        .iter()
        .filter(|(service, _)| matches(service, &filters));
    let shown = chosen.map(|(service, row)| {
        let mut shown = show(service, &networks, node, false);
        shown.object.service_status = request.flag("status").then(|| task_counts(service, row));
        shown
    });
    Ok(response::json(&shown.collect::<Vec<_>>()))
}

fn task_counts(service: &Service, row: &ServiceRow) -> ServiceServiceStatus {
    let completed = if service.spec.job { row.completed } else { 0 };
    // For a global job, clients add the completed tasks to the desired ones.
    let desired = service
        .spec
        .mode
        .replicas()
        .unwrap_or(row.wanted.saturating_sub(completed));
    ServiceServiceStatus {
        running_tasks: Some(row.running.into()),
        desired_tasks: Some(
            service
                .spec
                .max_concurrent
                .map_or(desired, |most| most.min(desired))
                .into(),
        ),
        completed_tasks: Some(completed.into()),
    }
}

fn matches(service: &Service, filters: &Filters) -> bool {
    let spec = &service.spec;
    let suffix = if spec.job { "-job" } else { "" };
    filters.any("id", |id| service.id.to_string().starts_with(id))
        && filters.any("name", |name| spec.name.starts_with(name))
        && filters.any("mode", |mode| {
            mode.strip_suffix(suffix) == Some(spec.mode.as_str())
        })
        && filters.any("runtime", |runtime| runtime == "container")
        && filters.labels(&with_stack(&spec.labels, spec.stack.as_deref()))
}

pub(super) async fn inspect(
    api: &Api,
    name: &str,
    request: Request,
    node: Option<Ipv4Addr>,
) -> Result<Response> {
    let (service, networks) = tokio::try_join!(find(api, name), networks(api))?;
    let defaults = request.flag("insertDefaults");
    Ok(response::json(&show(&service, &networks, node, defaults)))
}

fn show(
    service: &Service,
    networks: &Networks,
    node: Option<Ipv4Addr>,
    defaults: bool,
) -> Versioned<docker::Service> {
    let spec = spec::show(&service.spec, defaults);
    let last_run = service
        .update
        .as_ref()
        .map_or(service.meta.created_at, |update| update.started_at);
    let object = docker::Service {
        previous_spec: service
            .previous
            .as_deref()
            .map(|previous| spec::show(previous, false)),
        endpoint: Some(endpoints::of_service(
            service,
            spec.endpoint_spec.clone(),
            networks,
            node,
        )),
        update_status: update_status(service),
        service_status: None,
        job_status: service.spec.job.then(|| ServiceJobStatus {
            job_iteration: Some(version(service.template_revision)),
            last_execution: Some(time::format_ms(last_run.0)),
        }),
        spec,
    };
    with_meta(service.id, service.meta, object)
}

fn update_status(service: &Service) -> Option<ServiceUpdateStatus> {
    // Otherwise clients would wait for the next run.
    if service.spec.schedule.is_some() {
        let at = time::format_ms(service.meta.updated_at.0);
        return Some(ServiceUpdateStatus {
            state: Some(ShownState::COMPLETED),
            started_at: Some(at.clone()),
            completed_at: Some(at),
            message: Some("the next run has this configuration".into()),
        });
    }
    let update = service.update.as_ref()?;
    // Clients stop waiting when they see an update that has ended. So it is hidden after a later change, such as scaling,
    // and for a job, whose tasks they have to wait for.
    let has_ended = update.state.has_ended();
    if service.spec.job || (has_ended && service.meta.updated_at > update.ended_at) {
        return None;
    }
    let (state, summary) = match update.state {
        UpdateState::Updating => (ShownState::UPDATING, "update in progress"),
        UpdateState::Paused => (ShownState::PAUSED, "update paused"),
        UpdateState::Completed => (ShownState::COMPLETED, "update completed"),
        UpdateState::RollingBack => (ShownState::ROLLBACK_STARTED, "rollback in progress"),
        UpdateState::RollbackPaused => (ShownState::ROLLBACK_PAUSED, "rollback paused"),
        UpdateState::RolledBack => (ShownState::ROLLBACK_COMPLETED, "rollback completed"),
    };
    Some(ServiceUpdateStatus {
        state: Some(state),
        started_at: Some(time::format_ms(update.started_at.0)),
        completed_at: has_ended.then(|| time::format_ms(update.ended_at.0)),
        message: nonzero(update.message.to_string()).or_else(|| Some(summary.into())),
    })
}

/// Returns a spec's networks. The docker command refers to `host` and `none` by this node's ids; they get their names.
async fn networks_for(api: &Api, body: &mut docker::ServiceSpec) -> Result<Networks> {
    let (of_task, beside) = (&mut body.task_template.networks, &mut body.networks);
    if of_task.is_empty() && beside.is_empty() {
        return Ok(Networks::new());
    }
    for name in ["host", "none"] {
        let id = api.engine.networks().find(name).await?.id;
        for attachment in of_task
            .iter_mut()
            .chain(&mut *beside)
            .filter(|on| on.target == id)
        {
            attachment.target = name.into();
        }
    }
    networks(api).await
}

pub(super) async fn create(api: &Api, mut request: Request) -> Result<Response> {
    let mut body: docker::ServiceSpec = request.json().await?;
    if body.name.is_empty() {
        body.name = format!("service-{:.8}", ServiceId::random());
    }
    let (networks, mut warnings) = (networks_for(api, &mut body).await?, spec::warnings(&body));
    let mut spec = spec::created(body, &networks)?;
    spec.registry_auth = credentials::of_request(&request);
    let service = put(api, spec, &networks, None, &mut warnings).await?;
    Ok(response::created(&ServiceCreateResponse {
        id: Some(service.id.to_string()),
        warnings: nonzero(warnings),
    }))
}

pub(super) async fn update(api: &Api, name: &str, mut request: Request) -> Result<Response> {
    let mut body = request.json().await?;
    let old = find(api, name).await?;
    check_version(&request, old.meta)?;
    let mut warnings;
    match request.param("rollback").map(str::to_owned).as_deref() {
        Some("previous") if old.previous.is_none() => {
            let words = format!("service {} does not have a previous spec", old.id);
            return Err(ApiError::invalid(refusals::of_manager(
                Code::FailedPrecondition,
                words,
            )));
        }
        Some("previous") => {
            let service = old.id.to_string();
            let reply = api
                .control()
                .rollback_service(RollbackServiceRequest { service })
                .await?;
            warnings = remarks::read(reply.metadata()).wire_text();
        }
        None | Some("none") => {
            let networks = networks_for(api, &mut body).await?;
            warnings = spec::warnings(&body);
            let revision = old.meta.revision;
            let mut spec = spec::updated(&old.spec, revision, body, &networks, request.version)?;
            spec.registry_auth = credentials::of_request(&request);
            put(api, spec, &networks, Some(revision), &mut warnings).await?;
        }
        Some(other) => {
            return Err(ApiError::invalid(format!(
                "rollback={other} is not valid; use previous or none"
            )));
        }
    }
    // docker-py's callers take an empty object for a failure.
    let warnings = Some(warnings);
    Ok(response::json(&ServiceUpdateResponse { warnings }))
}

async fn put(
    api: &Api,
    spec: ServiceSpec,
    networks: &Networks,
    at_revision: Option<u64>,
    warnings: &mut Vec<String>,
) -> Result<Service> {
    if let Err(problems) = api::log_options::parse(&spec.template.container.logging) {
        return Err(ApiError::invalid(format!(
            "service {}: {}",
            spec.name,
            problems.join("; ")
        )));
    }
    refusals::check_level(api, spec.newest_feature()).await?;
    let taken = format!(
        "name conflicts with an existing object: service {} already exists",
        spec.name
    );
    let service = Some((&spec::by_name(spec, networks)?).into());
    match api
        .control()
        .put_service(PutServiceRequest {
            service,
            at_revision,
            level: api::model::LEVEL,
        })
        .await
    {
        Err(status) if status.code() == Code::Aborted => Err(refusals::out_of_sequence()),
        Err(status) => {
            let words = refusals::of_manager(Code::AlreadyExists, taken);
            Err(refusals::reworded(status, Code::AlreadyExists, words))
        }
        Ok(reply) => {
            warnings.splice(..0, remarks::read(reply.metadata()).wire_text());
            decode(Some(reply.into_inner()))
        }
    }
}

pub(super) async fn remove(api: &Api, name: &str) -> Result<Response> {
    let old = find(api, name).await?;
    let service = old.id.to_string();
    api.control()
        .remove_service(RemoveServiceRequest { service })
        .await?;
    if let Some(stack) = old.spec.stack
        && let Err(status) = remove_stack_if_empty(api, stack).await
        && status.code() != Code::NotFound
    {
        return Err(status.into());
    }
    Ok(done())
}

/// Removes a stack without services, because Docker's clients have no call for that.
async fn remove_stack_if_empty(api: &Api, stack: String) -> tonic::Result<()> {
    let request = ListServicesRequest {
        services: Vec::new(),
        stack: Some(stack.clone()),
        with_leaving: true,
        ..ListServicesRequest::default()
    };
    if api
        .control()
        .list_services(request)
        .await?
        .into_inner()
        .services
        .is_empty()
    {
        api.control()
            .remove_stack(RemoveStackRequest {
                is_unused_copy: false,
                stack,
            })
            .await?;
    }
    Ok(())
}
