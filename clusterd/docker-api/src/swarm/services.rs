//! Services: list, inspect, create, update, remove.

use super::object::{
    check_version, decode, done, out_of_sequence, present, with_meta, with_stack, without_empty,
};
use super::spec::{self, Networks};
use crate::Api;
use crate::protocol::{ApiError, Filters, Request, Response, Result, credentials, response, time};
use api::model::{Network, Service, ServiceId, ServiceSpec, UpdateState};
use api::proto::{
    ListNetworksRequest, ListServicesRequest, PutServiceRequest, RemoveServiceRequest,
    RemoveStackRequest, RollbackServiceRequest, ServiceRow,
};
use serde_json::{Value, json};
use tonic::Code;

/// Returns the named services, or all.
pub(super) async fn get(api: &Api, services: Vec<String>) -> Result<Vec<(Service, ServiceRow)>> {
    let request = ListServicesRequest {
        services,
        stack: None,
    };
    let rows = api
        .control()
        .list_services(request)
        .await?
        .into_inner()
        .services;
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

pub(super) async fn list(api: &Api, request: Request) -> Result<Response> {
    let filters = request.filters(&["id", "label", "mode", "name", "runtime"])?;
    let (services, networks) = (get(api, Vec::new()).await?, networks(api).await?);
    let chosen = services
        .iter()
        .filter(|(service, _)| matches(service, &filters));
    let shown = chosen.map(|(service, row)| {
        let mut object = show(service, &networks);
        if request.flag("status") {
            let completed = if service.spec.job { row.completed } else { 0 };
            // For a global job, clients add the completed tasks to the desired ones.
            let desired = service.spec.mode.replicas().unwrap_or(row.wanted.saturating_sub(completed));
            object["ServiceStatus"] = json!({"RunningTasks": row.running, "DesiredTasks": desired, "CompletedTasks": completed});
        }
        object
    });
    Ok(response::json(&shown.collect::<Vec<_>>()))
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

pub(super) async fn inspect(api: &Api, name: &str) -> Result<Response> {
    Ok(response::json(&show(
        &find(api, name).await?,
        &networks(api).await?,
    )))
}

fn show(service: &Service, networks: &Networks) -> Value {
    let spec = spec::show(&service.spec);
    let vips = service.vips.iter().filter_map(|(id, addr)| {
        let prefix_len = networks.get(id)?.subnet.prefix_len();
        Some(json!({"NetworkID": id, "Addr": format!("{addr}/{prefix_len}")}))
    });
    let last_run = service
        .update
        .as_ref()
        .map_or(service.meta.created_at, |update| update.started_at);
    let job = json!({"JobIteration": {"Index": service.template_revision}, "LastExecution": time::format_ms(last_run.0)});
    let object = json!({
        "Spec": spec,
        "PreviousSpec": service.previous.as_deref().map(spec::show),
        "Endpoint": without_empty(json!({
            "Spec": spec["EndpointSpec"],
            "Ports": spec["EndpointSpec"]["Ports"],
            "VirtualIPs": vips.collect::<Value>(),
        })),
        "UpdateStatus": update_status(service),
        "JobStatus": service.spec.job.then_some(job),
    });
    with_meta(service.id, service.meta, object)
}

fn update_status(service: &Service) -> Option<Value> {
    let update = service.update.as_ref()?;
    // Clients stop waiting when they see an update that has ended. So it is hidden after a later change, such as scaling,
    // and for a job, whose tasks they have to wait for.
    let has_ended = update.state.has_ended();
    if service.spec.job || (has_ended && service.meta.updated_at > update.ended_at) {
        return None;
    }
    let (state, summary) = match update.state {
        UpdateState::Updating => ("updating", "update in progress"),
        UpdateState::Paused => ("paused", "update paused"),
        UpdateState::Completed => ("completed", "update completed"),
        UpdateState::RollingBack => ("rollback_started", "rollback in progress"),
        UpdateState::RollbackPaused => ("rollback_paused", "rollback paused"),
        UpdateState::RolledBack => ("rollback_completed", "rollback completed"),
    };
    Some(without_empty(json!({
        "State": state,
        "StartedAt": time::format_ms(update.started_at.0),
        "CompletedAt": has_ended.then(|| time::format_ms(update.ended_at.0)),
        "Message": if update.message.is_empty() { summary } else { &update.message },
    })))
}

/// Returns the request's body. The docker command refers to `host` and `none` by this node's ids; they get their names.
async fn posted_spec(api: &Api, request: &mut Request) -> Result<Value> {
    let mut body = request.value().await?;
    let Some(Value::Array(attachments)) = body.pointer_mut("/TaskTemplate/Networks") else {
        return Ok(body);
    };
    for name in ["host", "none"] {
        let id = api.engine.networks().find(name).await?.id;
        for attachment in attachments.iter_mut().filter(|on| on["Target"] == id) {
            attachment["Target"] = name.into();
        }
    }
    Ok(body)
}

pub(super) async fn create(api: &Api, mut request: Request) -> Result<Response> {
    let networks = networks(api).await?;
    let mut spec = spec::read(posted_spec(api, &mut request).await?, &networks)?;
    if spec.name.is_empty() {
        spec.name = format!("service-{:.8}", ServiceId::random());
    }
    spec.registry_auth = credentials::of_request(&request);
    let service = put(api, spec, &networks, None).await?;
    Ok(response::created(&json!({"ID": service.id})))
}

pub(super) async fn update(api: &Api, name: &str, mut request: Request) -> Result<Response> {
    let body = posted_spec(api, &mut request).await?;
    let old = find(api, name).await?;
    check_version(&request, old.meta)?;
    match request.param("rollback").map(str::to_owned).as_deref() {
        Some("previous") => {
            let service = old.id.to_string();
            api.control()
                .rollback_service(RollbackServiceRequest { service })
                .await?;
        }
        None | Some("none") => {
            let networks = networks(api).await?;
            let mut spec = spec::updated(&old.spec, body, &networks, request.version)?;
            // A request doesn't name its command. `stack deploy` and `--image` resolve the tag again, and scaling doesn't.
            let keeps_build = spec != old.spec && spec.template == old.spec.template;
            spec.template.container.pinned_image = keeps_build.then(Default::default);
            spec.registry_auth = credentials::of_request(&request);
            put(api, spec, &networks, Some(old.meta.revision)).await?;
        }
        Some(other) => {
            return Err(ApiError::invalid(format!(
                "rollback={other} is not valid; use previous or none"
            )));
        }
    }
    Ok(response::json(&json!({"Warnings": null})))
}

async fn put(
    api: &Api,
    spec: ServiceSpec,
    networks: &Networks,
    at_revision: Option<u64>,
) -> Result<Service> {
    if let Err(problems) = api::log_options::parse(&spec.template.container.logging) {
        return Err(ApiError::invalid(format!(
            "service {}: {}",
            spec.name,
            problems.join("; ")
        )));
    }
    let service = Some((&spec::by_name(spec, networks)?).into());
    match api
        .control()
        .put_service(PutServiceRequest {
            service,
            at_revision,
        })
        .await
    {
        Err(status) if status.code() == Code::Aborted => Err(out_of_sequence()),
        reply => decode(Some(reply?.into_inner())),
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
            .remove_stack(RemoveStackRequest { stack })
            .await?;
    }
    Ok(())
}
