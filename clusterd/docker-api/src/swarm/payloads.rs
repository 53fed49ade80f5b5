//! Secrets and configs. Of several versions with one name, lists contain the newest.

use super::object::{
    STACK_LABEL, check_version, decode, done, present, removed_labels, with_meta, with_stack,
};
use super::refusals::{self, of_manager};
use super::values::invalid;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::convert;
use api::model::{Feature, PayloadId, PayloadKind, PayloadSpec};
use api::proto::{
    self, CreatePayloadRequest, ListPayloadsRequest, PayloadRow, ReadConfigRequest,
    RemovePayloadRequest, UpdatePayloadRequest,
};
use data_encoding::BASE64;
use docker_types::swarm::{self as docker, Versioned};
use http::StatusCode;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Name of the only driver of templates.
const TEMPLATE_DRIVER: &str = "golang";
/// Time for which a removal waits for the tasks of removed services, and the interval of its checks.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
const REMOVAL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn inspect(api: &Api, kind: PayloadKind, name: &str) -> Result<Response> {
    let payload = find(api, kind, name).await?;
    Ok(response::json(&show(api, kind, &payload).await?))
}

pub(super) async fn delete(api: &Api, kind: PayloadKind, name: &str) -> Result<Response> {
    match remove(api, kind, name).await {
        // The leader collects the payloads of a stack while `docker stack rm` removes them by id.
        Err(error) if is_missing(&error) && name.parse::<PayloadId>().is_ok() => {
            Ok(response::no_content())
        }
        removed => removed.map(|()| response::no_content()),
    }
}

fn is_missing(error: &ApiError) -> bool {
    error.status == StatusCode::NOT_FOUND
}

fn number(kind: PayloadKind) -> i32 {
    proto::PayloadKind::from(kind).into()
}

fn id_of(row: &PayloadRow) -> Result<String> {
    Ok(convert::payload_id(&row.id)
        .map_err(ApiError::internal)?
        .to_string())
}

fn name_of(row: &PayloadRow) -> &str {
    row.key.as_ref().map_or("", |key| &key.name)
}

/// Returns the named payload, or all of a kind.
async fn get(api: &Api, kind: PayloadKind, name: Option<&str>) -> Result<Vec<PayloadRow>> {
    let request = ListPayloadsRequest {
        kind: number(kind),
        names: name.map(str::to_owned).into_iter().collect(),
    };
    let reply = api.control().list_blobs(request).await;
    let reply =
        reply.map_err(|status| refusals::missing(kind, name.unwrap_or_default(), status))?;
    Ok(reply.into_inner().payloads)
}

async fn find(api: &Api, kind: PayloadKind, name: &str) -> Result<PayloadRow> {
    present(get(api, kind, Some(name)).await?.pop())
}

async fn show(
    api: &Api,
    kind: PayloadKind,
    row: &PayloadRow,
) -> Result<Versioned<docker::Payload>> {
    let id = id_of(row)?;
    let mut spec = docker::PayloadSpec {
        name: name_of(row).into(),
        labels: Some(with_stack(&row.labels, row.stack.as_deref())),
        ..docker::PayloadSpec::default()
    };
    if row.is_template {
        spec.templating.name = TEMPLATE_DRIVER.into();
    }
    if kind == PayloadKind::Config {
        let data = api
            .control()
            .read_config(ReadConfigRequest { name: id.clone() })
            .await?;
        spec.data = BASE64.encode(&data.into_inner().value);
    }
    Ok(with_meta(id, decode(row.meta)?, docker::Payload { spec }))
}

pub(super) async fn list(api: &Api, kind: PayloadKind, request: Request) -> Result<Response> {
    let filters = request.filters(&["id", "label", "name", "names"])?;
    let rows = get(api, kind, None).await?;
    let newest: BTreeMap<&str, &PayloadRow> = rows.iter().map(|row| (name_of(row), row)).collect();
    let mut shown = Vec::new();
    for (name, row) in newest {
        let id = id_of(row)?;
        if filters.any("id", |start| id.starts_with(start))
            && filters.any("name", |start| name.starts_with(start))
            && filters.any("names", |whole| name == whole)
            && filters.labels(&with_stack(&row.labels, row.stack.as_deref()))
        {
            match show(api, kind, row).await {
                // Removed meanwhile.
                Err(error) if is_missing(&error) => {}
                object => shown.push(object?),
            }
        }
    }
    Ok(response::json(&shown))
}

fn read(kind: PayloadKind, body: docker::PayloadSpec) -> Result<PayloadSpec> {
    if !body.driver.name.is_empty() {
        return Err(invalid(
            "Spec.Driver",
            "the managers store each secret themselves; send its content instead",
        ));
    }
    let is_template = match body.templating.name.as_str() {
        "" => false,
        TEMPLATE_DRIVER => true,
        other => {
            return Err(invalid(
                "Spec.Templating",
                format!("{other:?} is not supported; use {TEMPLATE_DRIVER}"),
            ));
        }
    };
    // Go skips the line breaks that tools such as `base64` write.
    let data = BASE64.decode(body.data.replace(['\r', '\n'], "").as_bytes());
    Ok(PayloadSpec {
        kind,
        name: body.name,
        // The leader would collect a stack's payload before the client has created its service.
        stack: None,
        labels: body.labels.unwrap_or_default(),
        data: data
            .map_err(|_| invalid("Spec.Data", "expected base64"))?
            .into(),
        is_template,
    })
}

pub(super) async fn create(api: &Api, kind: PayloadKind, mut request: Request) -> Result<Response> {
    let spec = read(kind, request.json().await?)?;
    super::refusals::check_level(api, spec.is_template.then_some(Feature::TEMPLATES)).await?;
    let taken = of_manager(
        Code::AlreadyExists,
        format!("{} already exists", spec.key()),
    );
    let spec = Some((&spec).into());
    let row = match api
        .control()
        .create_blob(CreatePayloadRequest { spec })
        .await
    {
        Err(status) if status.code() == Code::AlreadyExists => {
            return Err(ApiError::conflict(format!(
                "{taken}; use another name, or remove it first"
            )));
        }
        row => row?,
    };
    Ok(response::created(&docker::Created {
        id: id_of(row.get_ref())?,
    }))
}

/// Returns the refusal of an update that changes more than labels.
fn only_labels(problem: impl std::fmt::Display) -> ApiError {
    let words = of_manager(Code::InvalidArgument, "only updates to Labels are allowed");
    ApiError::invalid(format!("{words}: {problem}"))
}

pub(super) async fn update(
    api: &Api,
    kind: PayloadKind,
    name: &str,
    mut request: Request,
) -> Result<Response> {
    let mut spec = read(kind, request.json().await?)?;
    let row = find(api, kind, name).await?;
    check_version(&request, decode(row.meta)?)?;
    if spec.name != name_of(&row) || (spec.is_template && !row.is_template) {
        return Err(only_labels(format!(
            "{kind} {} keeps its name and its template driver; create another one",
            name_of(&row)
        )));
    }
    if row.stack.is_some() {
        spec.labels.remove(STACK_LABEL);
    }
    let change = UpdatePayloadRequest {
        kind: number(kind),
        name: id_of(&row)?,
        expected_data: (!spec.data.as_bytes().is_empty()).then(|| (&spec.data).into()),
        labels_removed: removed_labels(&row.labels, &spec.labels),
        labels_set: spec.labels,
    };
    match api.control().update_blob(change).await {
        Err(status) if status.code() == Code::InvalidArgument => Err(only_labels(status.message())),
        updated => Ok(updated.map(|_| done())?),
    }
}

/// Removes a payload. Clients do that right after removing its services, whose tasks still hold it.
async fn remove(api: &Api, kind: PayloadKind, name: &str) -> Result<()> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    let mut row = find(api, kind, name).await?;
    let id = id_of(&row)?;
    while row.services.is_empty() && row.tasks > 0 && Instant::now() < deadline {
        sleep(REMOVAL_INTERVAL).await;
        row = find(api, kind, &id).await?;
    }
    if !row.services.is_empty() {
        let plural = if row.services.len() > 1 { "s" } else { "" };
        let (name, users) = (name_of(&row), row.services.join(", "));
        let words = format!("{kind} '{name}' is in use by the following service{plural}: {users}");
        let words = of_manager(Code::InvalidArgument, words);
        return Err(ApiError::invalid(format!("{words}; remove it there first")));
    }
    api.control()
        .remove_blob(RemovePayloadRequest {
            kind: number(kind),
            name: id,
        })
        .await?;
    Ok(())
}
