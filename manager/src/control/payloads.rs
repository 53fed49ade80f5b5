//! Secrets and configs: list, create, label, remove. A secret's content is never returned.

use super::{Change, Control};
use api::model::{Command, Feature, Meta, Payload, PayloadId, PayloadKind, PayloadSpec};
use api::proto::{
    self, CreatePayloadRequest, ListPayloadsReply, ListPayloadsRequest, PayloadData, PayloadRow,
    ReadConfigRequest, RemovePayloadReply, RemovePayloadRequest, UpdatePayloadRequest,
};
use api::state::{Op, State};
use api::{convert, message};
use planner::refusal::{OLD_MANAGER, Refusal};
use planner::{lookup, validate};
use tonic::Status;

fn kind(number: i32) -> Result<PayloadKind, Refusal> {
    let wire = convert::enumeration::<proto::PayloadKind>(number)?;
    Ok(PayloadKind::try_from(wire)?)
}

pub async fn list(
    control: &Control,
    request: ListPayloadsRequest,
) -> Result<ListPayloadsReply, Status> {
    let kind = kind(request.kind)?;
    let payloads = control
        .read(|state| {
            let mut chosen = Vec::new();
            if request.names.is_empty() {
                let of_kind = state.payloads().values().filter(|b| b.spec.kind == kind);
                chosen.extend(of_kind.cloned());
                chosen.sort_by(|a, b| (&a.spec.name, a.version).cmp(&(&b.spec.name, b.version)));
            }
            for text in &request.names {
                chosen.push(lookup::payload(state, kind, text)?);
            }
            Ok::<_, Refusal>(chosen.iter().map(|payload| row(state, payload)).collect())
        })
        .await??;
    Ok(ListPayloadsReply { payloads })
}

/// Returns a payload without its content.
fn row(state: &State, payload: &Payload) -> PayloadRow {
    let mut services: Vec<String> = state
        .payload_services(payload.id)
        .map(|service| service.spec.name.clone())
        .collect();
    services.sort();
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    PayloadRow {
        id: convert::id_bytes(payload.id.0),
        meta: Some((&payload.meta).into()),
        version: payload.version,
        key: Some((&payload.spec.key()).into()),
        stack: payload.spec.stack.clone(),
        labels: payload.spec.labels.clone(),
        size: count(payload.spec.data.as_bytes().len()),
        services,
        tasks: count(state.payload_tasks(payload.id).count()),
        is_template: payload.spec.is_template,
    }
}

pub async fn read_config(
    control: &Control,
    request: ReadConfigRequest,
) -> Result<PayloadData, Status> {
    let config = control
        .read(|state| lookup::payload(state, PayloadKind::Config, &request.name))
        .await??;
    Ok((&config.spec.data).into())
}

pub async fn create(
    control: &Control,
    request: CreatePayloadRequest,
) -> Result<PayloadRow, Status> {
    let spec = request
        .spec
        .ok_or_else(|| Status::invalid_argument("the request has no secret or config"))?;
    let spec = PayloadSpec::try_from(spec).map_err(Refusal::from)?;
    let key = spec.key();
    let mut problems = Vec::new();
    validate::payload(&spec, &mut problems);
    if let Some(stack) = &spec.stack {
        problems.push(format!(
            "{key}: only a deploy of stack {stack} can create it"
        ));
    }
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")).into());
    }
    let id = PayloadId::random();
    control
        .change(|state, _| {
            if state.payloads_named(&key).next().is_some() {
                let remove = match key.kind {
                    PayloadKind::Secret => Command::secret_rm(&key.name),
                    PayloadKind::Config => Command::config_rm(&key.name),
                };
                return Err(Refusal::taken(message!(
                    "{key} exists already, and its content can't be changed:";
                    "use another name, or remove it first with {command}" => remove
                )));
            }
            if spec.is_template && Feature::TEMPLATES.is_missing_at(state.level()) {
                return Err(Refusal::first(format!("{key}: templates: {OLD_MANAGER}")));
            }
            let payload = Payload {
                id,
                meta: Meta::default(),
                version: 0,
                spec: spec.clone(),
            };
            Ok(Change {
                ops: vec![Op::CreatePayload(Box::new(payload))],
                answer: (),
            })
        })
        .await?;
    made(control, id)
}

fn made(control: &Control, id: PayloadId) -> Result<PayloadRow, Status> {
    control
        .local
        .handle
        .read(|state| state.payloads().get(&id).map(|payload| row(state, payload)))
        .ok_or_else(|| Status::not_found("the secret or config was removed meanwhile"))
}

pub async fn update(
    control: &Control,
    request: UpdatePayloadRequest,
) -> Result<PayloadRow, Status> {
    let kind = kind(request.kind)?;
    let id = control
        .change(|state, _| {
            let payload = lookup::payload(state, kind, &request.name)?;
            let mut spec = payload.spec.clone();
            if let Some(expected) = &request.expected_data
                && expected.value != spec.data.as_bytes()
            {
                return Err(Refusal::invalid(format!(
                    "the content of {} can't be changed, only its labels; use another name",
                    spec.key()
                )));
            }
            for label in &request.labels_removed {
                if spec.labels.remove(label).is_none() {
                    let key = spec.key();
                    return Err(Refusal::not_found(format!("{key} has no label {label:?}")));
                }
            }
            spec.labels.extend(request.labels_set.clone());
            let mut problems = Vec::new();
            validate::payload(&spec, &mut problems);
            if !problems.is_empty() {
                return Err(Refusal::invalid(problems.join("\n")));
            }
            let ops = if spec == payload.spec {
                Vec::new()
            } else {
                vec![Op::UpdatePayload {
                    id: payload.id,
                    labels: spec.labels,
                    at_revision: payload.meta.revision,
                }]
            };
            Ok(Change {
                ops,
                answer: payload.id,
            })
        })
        .await?;
    made(control, id)
}

pub async fn remove(
    control: &Control,
    request: RemovePayloadRequest,
) -> Result<RemovePayloadReply, Status> {
    let kind = kind(request.kind)?;
    control
        .change(|state, _| {
            let payload = lookup::payload(state, kind, &request.name)?;
            Ok(Change {
                ops: vec![Op::RemovePayload(payload.id)],
                answer: RemovePayloadReply {},
            })
        })
        .await
}
