//! Sends operations on registers to the cluster's API, and interprets the responses.

use std::{path::PathBuf, time::Duration};

use api::proto::{
    CreatePayloadRequest, ListNodesRequest, ListPayloadsRequest, PayloadData, PayloadKind,
    PayloadSpec, ReadConfigRequest, RemovePayloadRequest, UpdateNodeRequest,
    control_client::ControlClient,
};
use hyper_util::rt::TokioIo;
use rpc::{dialer::was_not_sent, proxy::STALE_HEADER};
use tokio::{net::UnixStream, time::timeout};
use tonic::{
    Code, Request, Status,
    metadata::MetadataValue,
    transport::{Channel, Endpoint, Uri},
};

use super::{
    history::{Operation, Outcome, Value},
    registers::{Kind, Register},
};

/// Label of each config that repeats its content: lists contain labels, but no content.
const LABEL: &str = "value";
/// Timeout of a client's request.
pub const TIMEOUT: Duration = Duration::from_millis(2_500);

/// Returns an API client for a node's socket. It connects on first use, and reconnects after an error.
#[must_use]
pub fn control(socket: PathBuf) -> ControlClient {
    ControlClient::new(channel(socket))
}

/// Returns the connection of [`control`].
#[must_use]
pub fn channel(socket: PathBuf) -> Channel {
    let connector = tower::service_fn(move |_: Uri| {
        let path = socket.clone();
        async move { Ok::<_, std::io::Error>(TokioIo::new(UnixStream::connect(path).await?)) }
    });
    Endpoint::from_static("http://clusterd").connect_with_connector_lazy(connector)
}

/// Sends an operation. Returns `None` if the request was certainly never sent.
pub async fn call(
    control: &mut ControlClient,
    register: &Register,
    operation: Operation,
) -> Option<Outcome> {
    let call = async {
        match (register.kind, operation) {
            (Kind::Label, Operation::Read | Operation::StaleRead) => {
                label(control, register, operation).await
            }
            (Kind::Config, Operation::Read) => config(control, register).await,
            (Kind::Config, Operation::StaleRead) => {
                config_label(control, register, operation).await
            }
            (Kind::Label, _) => {
                let request = label_request(register, operation);
                control.update_node(request).await.map(|_| Outcome::Done)
            }
            (Kind::Config, Operation::Create(value) | Operation::Set(value)) => {
                let request = config_request(register, value);
                control.create_blob(request).await.map(|_| Outcome::Done)
            }
            (Kind::Config, Operation::Remove) => {
                let request = RemovePayloadRequest {
                    kind: PayloadKind::Config.into(),
                    name: register.name.clone(),
                };
                control.remove_blob(request).await.map(|_| Outcome::Done)
            }
        }
    };
    match timeout(TIMEOUT, call).await {
        Ok(Ok(outcome)) => Some(outcome),
        Ok(Err(status)) if was_not_sent(&status) => None,
        Ok(Err(status)) => Some(interpret(register.kind, operation, &status)),
        Err(_) => Some(Outcome::Unknown("timeout".into())),
    }
}

/// Returns what an error implies for the register.
fn interpret(kind: Kind, operation: Operation, status: &Status) -> Outcome {
    let text = format!("{:?}: {}", status.code(), status.message());
    match (status.code(), kind, operation) {
        (Code::AlreadyExists, Kind::Config, Operation::Create(_)) => Outcome::Exists,
        (Code::NotFound, Kind::Label, Operation::Remove)
            if status.message().contains("has no label") =>
        {
            Outcome::Absent
        }
        (Code::NotFound, Kind::Config, Operation::Remove) => Outcome::Absent,
        (Code::NotFound, Kind::Config, Operation::Read | Operation::StaleRead) => {
            Outcome::Holds(None)
        }
        // Also the response to the creation of a config that another client has removed in the meantime.
        (Code::NotFound, ..) => Outcome::Unknown(text),
        (
            Code::InvalidArgument
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::Aborted,
            ..,
        ) => Outcome::Refused(text),
        _ => Outcome::Unknown(text),
    }
}

/// Returns a request, with the header for stale reads if the operation is one.
fn request<T>(message: T, operation: Operation) -> Request<T> {
    let mut request = Request::new(message);
    if operation == Operation::StaleRead {
        let yes = MetadataValue::from_static("1");
        request.metadata_mut().insert(STALE_HEADER, yes);
    }
    request
}

async fn label(
    control: &mut ControlClient,
    register: &Register,
    operation: Operation,
) -> Result<Outcome, Status> {
    let message = ListNodesRequest {
        nodes: vec![format!("node{}", register.node)],
    };
    let rows = control
        .list_nodes(request(message, operation))
        .await?
        .into_inner()
        .nodes;
    let node = rows.into_iter().next().and_then(|row| row.node);
    let labels = node.and_then(|node| node.spec).map(|spec| spec.labels);
    let Some(labels) = labels else {
        return Err(Status::internal("the node has no spec"));
    };
    Ok(read_outcome(
        labels.get(&register.name).map(String::as_bytes),
    ))
}

async fn config(control: &mut ControlClient, register: &Register) -> Result<Outcome, Status> {
    let request = ReadConfigRequest {
        name: register.name.clone(),
    };
    let data = control.read_config(request).await?.into_inner();
    Ok(read_outcome(Some(&data.value[..])))
}

/// Reads the value of a config from its label. Only the leader returns a config's content.
async fn config_label(
    control: &mut ControlClient,
    register: &Register,
    operation: Operation,
) -> Result<Outcome, Status> {
    let message = ListPayloadsRequest {
        kind: PayloadKind::Config.into(),
        names: vec![register.name.clone()],
    };
    let rows = control
        .list_blobs(request(message, operation))
        .await?
        .into_inner()
        .payloads;
    let row = rows.into_iter().next();
    let row = row.ok_or_else(|| Status::not_found("an empty list"))?;
    let value = row.labels.get(LABEL).map_or("", String::as_str);
    Ok(read_outcome(Some(value.as_bytes())))
}

/// Returns the outcome of a read. Any content that is not a number becomes a value that no client writes.
fn read_outcome(bytes: Option<&[u8]>) -> Outcome {
    let value = |bytes| std::str::from_utf8(bytes).ok()?.parse().ok();
    Outcome::Holds(bytes.map(|bytes| value(bytes).unwrap_or(Value::MAX)))
}

fn label_request(register: &Register, operation: Operation) -> UpdateNodeRequest {
    let mut request = UpdateNodeRequest {
        node: format!("node{}", register.node),
        ..UpdateNodeRequest::default()
    };
    match operation {
        Operation::Set(value) | Operation::Create(value) => {
            request
                .labels_set
                .insert(register.name.clone(), value.to_string());
        }
        _ => request.labels_removed.push(register.name.clone()),
    }
    request
}

fn config_request(register: &Register, value: Value) -> CreatePayloadRequest {
    CreatePayloadRequest {
        spec: Some(PayloadSpec {
            kind: PayloadKind::Config.into(),
            name: register.name.clone(),
            labels: [(LABEL.to_owned(), value.to_string())].into(),
            data: Some(PayloadData {
                value: value.to_string().into_bytes().into(),
            }),
            ..PayloadSpec::default()
        }),
    }
}
