//! Secrets and configs. Of several versions with one name, lists contain the newest.

use super::fields::Fields;
use super::object::{
    STACK_LABEL, check_version, decode, done, present, removed_labels, with_meta, with_stack,
};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::convert;
use api::model::{PayloadId, PayloadKind, PayloadSpec};
use api::proto::{
    self, CreatePayloadRequest, ListPayloadsRequest, PayloadRow, ReadConfigRequest,
    RemovePayloadRequest, UpdatePayloadRequest,
};
use data_encoding::BASE64;
use http::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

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

async fn get(api: &Api, kind: PayloadKind, names: Vec<String>) -> Result<Vec<PayloadRow>> {
    let request = ListPayloadsRequest {
        kind: number(kind),
        names,
    };
    Ok(api
        .control()
        .list_blobs(request)
        .await?
        .into_inner()
        .payloads)
}

async fn find(api: &Api, kind: PayloadKind, name: &str) -> Result<PayloadRow> {
    present(get(api, kind, vec![name.to_owned()]).await?.pop())
}

async fn show(api: &Api, kind: PayloadKind, row: &PayloadRow) -> Result<Value> {
    let id = id_of(row)?;
    let mut spec =
        json!({"Name": name_of(row), "Labels": with_stack(&row.labels, row.stack.as_deref())});
    if kind == PayloadKind::Config {
        let data = api
            .control()
            .read_config(ReadConfigRequest { name: id.clone() })
            .await?;
        spec["Data"] = BASE64.encode(&data.into_inner().value).into();
    }
    Ok(with_meta(id, decode(row.meta)?, json!({"Spec": spec})))
}

pub(super) async fn list(api: &Api, kind: PayloadKind, request: Request) -> Result<Response> {
    let filters = request.filters(&["id", "label", "name", "names"])?;
    let rows = get(api, kind, Vec::new()).await?;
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

fn read(kind: PayloadKind, body: Value) -> Result<PayloadSpec> {
    Fields::read("Spec", body, |f| {
        let data = BASE64.decode(f.get::<String>("Data")?.as_bytes());
        Ok(PayloadSpec {
            kind,
            name: f.get("Name")?,
            // The leader would collect a stack's payload before the client has created its service.
            stack: None,
            labels: f.get("Labels")?,
            data: data
                .map_err(|_| f.invalid("Data", "expected base64"))?
                .into(),
        })
    })
}

pub(super) async fn create(api: &Api, kind: PayloadKind, mut request: Request) -> Result<Response> {
    let spec = Some((&read(kind, request.value().await?)?).into());
    let row = api
        .control()
        .create_blob(CreatePayloadRequest { spec })
        .await?;
    Ok(response::created(&json!({"ID": id_of(row.get_ref())?})))
}

pub(super) async fn update(
    api: &Api,
    kind: PayloadKind,
    name: &str,
    mut request: Request,
) -> Result<Response> {
    let mut spec = read(kind, request.value().await?)?;
    let row = find(api, kind, name).await?;
    check_version(&request, decode(row.meta)?)?;
    if spec.name != name_of(&row) {
        return Err(ApiError::invalid(format!(
            "{kind} {} can't be renamed; create another one",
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
    api.control().update_blob(change).await?;
    Ok(done())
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
    api.control()
        .remove_blob(RemovePayloadRequest {
            kind: number(kind),
            name: id,
        })
        .await?;
    Ok(())
}
