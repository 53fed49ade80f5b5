//! Endpoints that connect a client to a process's streams or to a container's port.

use super::detach_keys::DetachKeys;
use super::logs::{self, OutputFormat};
use crate::protocol::{ApiError, Connection, Request, Response, Result, response, upgrade};
use bytes::Bytes;
use engine::{Container, Engine, Streams};
use futures_util::stream::{self, BoxStream, StreamExt};
use http::StatusCode;
use runtime::TerminalSize;
use runtime::logs::{Lines, LogQuery};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Time for which input is still read after the output has ended. Closing with unread input would reset the connection.
const LINGER: Duration = Duration::from_secs(5);

pub(super) async fn attach(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let keys = DetachKeys::parse(request.param("detachKeys").unwrap_or_default())?;
    let (mut streams, mut log) = (None, None);
    if request.flag("logs") {
        let query = LogQuery {
            until: Some(jiff::Timestamp::now()),
            ..LogQuery::default()
        };
        log = Some(logs::open(engine, container, query).await?);
    }
    if request.flag("stream") {
        streams = Some(engine.attach(container, request.flag("stdin")).await?);
    }
    Ok(respond(
        OutputFormat::new(container, &request),
        keys,
        log,
        streams,
        request,
    ))
}

/// Sends the log and then the output of a process. With an upgraded connection, also passes the client's input on.
pub(super) fn respond(
    format: OutputFormat,
    keys: DetachKeys,
    log: Option<Lines>,
    streams: Option<Streams>,
    request: Request,
) -> Response {
    let (input, live) = streams
        .map(|streams| (streams.input, streams.output))
        .unzip();
    let past = stream::iter(log.map(Lines::into_receiver))
        .flat_map(ReceiverStream::new)
        .flat_map(stream::iter);
    let live = stream::iter(live)
        .flat_map(ReceiverStream::new)
        .map(move |(stream, data)| format.frame(stream, &data));
    let mut output = past
        .map(move |line| format.line(&line, false))
        .chain(live)
        .boxed();
    let content_type = response::output_type(format.tty, request.version);
    if let Some(pending) = request.upgrade {
        support::task::spawn(async move {
            if let Some(client) = upgrade::connection(pending).await {
                copy(client, input, output, format.tty.then_some(keys)).await;
            }
        });
        return upgrade::agree(content_type);
    }
    let (body, response) = response::stream(content_type);
    support::task::spawn(async move {
        let _input = input;
        tokio::select! {
            () = async { while let Some(frame) = output.next().await && body.send(frame).await {} } => {}
            () = body.closed() => {}
        }
    });
    response
}

async fn copy(
    client: impl Connection,
    input: Option<mpsc::Sender<Bytes>>,
    mut output: BoxStream<'_, Bytes>,
    mut keys: Option<DetachKeys>,
) {
    let (mut reader, mut writer) = tokio::io::split(client);
    let until_detached = async {
        let mut buffer = vec![0; 32 * 1024];
        while let Some(input) = &input
            && let Ok(count @ 1..) = reader.read(&mut buffer).await
        {
            let data = &buffer[..count];
            let (data, detaches) = keys
                .as_mut()
                .map_or_else(|| (data.to_vec(), false), |keys| keys.scan(data));
            // Fails if the process takes no input.
            let _ = input.send(data.into()).await;
            if detaches {
                return;
            }
        }
        // The client has closed its sending side, and still waits for the output.
        drop(input);
        std::future::pending().await
    };
    let until_ended = async move {
        while let Some(frame) = output.next().await {
            writer.write_all(&frame).await?;
            writer.flush().await?;
        }
        writer.shutdown().await
    };
    tokio::select! {
        () = until_detached => {}
        _ = until_ended => drop(tokio::time::timeout(LINGER, tokio::io::copy(&mut reader, &mut tokio::io::sink())).await),
    }
}

pub(super) fn terminal_size(request: &Request) -> Result<TerminalSize> {
    Ok(TerminalSize {
        rows: request.number("h")?.unwrap_or(0),
        columns: request.number("w")?.unwrap_or(0),
    })
}

pub(super) fn resize(
    engine: &Engine,
    container: &Container,
    request: &Request,
) -> Result<Response> {
    if container.running()?.config.spec.tty {
        engine
            .runtime()
            .resize(container.runtime_id(), terminal_size(request)?)
            .map_err(ApiError::internal)?;
    }
    Ok(response::empty(StatusCode::OK))
}

/// Connects the client to a TCP port of the container, for `clusterctl port-forward`. Docker has no such endpoint.
pub(super) async fn forward(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let (Some(port), Some(pending)) = (request.number("port")?, request.upgrade) else {
        return Err(ApiError::invalid(
            "forwarding needs the parameter port and the header Upgrade: tcp",
        ));
    };
    let mut server = engine.connect_to_port(container, port).await?;
    support::task::spawn(async move {
        let mut client = upgrade::connection(pending).await?;
        tokio::io::copy_bidirectional(&mut client, &mut server)
            .await
            .ok()
    });
    Ok(upgrade::agree("application/octet-stream"))
}
