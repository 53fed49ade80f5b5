//! Carries the requests that the gate admits to the manager, each by a call of its own.

use super::gate::{Gate, Verdict};
use crate::client::Client;
use crate::exit;
use anyhow::{Result, bail};
use api::Streaming;
use api::proto::DashboardData;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::header::{
    CACHE_CONTROL, CONTENT_TYPE, COOKIE, LOCATION, SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;
use tonic::Code;

/// Largest piece of a request, in bytes.
const PIECE_MAX: usize = 64 << 10;

type Body = Either<Incoming, Full<Bytes>>;

/// Fails if the daemon serves no dashboard.
pub async fn check(client: &Client) -> Result<()> {
    call(client, stream::empty()).await.map(drop)
}

async fn call(
    client: &Client,
    input: impl Stream<Item = DashboardData> + Send + 'static,
) -> Result<Streaming<DashboardData>> {
    match client.daemon().dashboard(input).await {
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("clusterd is older than clusterctl and has no dashboard; upgrade and restart it")
        }
        opened => Ok(opened?.into_inner()),
    }
}

pub async fn answer(client: &Client, gate: &Gate, request: Request<Incoming>) -> Response<Body> {
    match gate.judge(request.uri(), request.headers()) {
        Verdict::Refuse(reason) => text(StatusCode::FORBIDDEN, &reason, &[]),
        Verdict::Welcome { location, cookie } => text(
            StatusCode::SEE_OTHER,
            "",
            &[(LOCATION, &location), (SET_COOKIE, &cookie)],
        ),
        Verdict::Pass(target) => match forward(client, request, &target).await {
            Ok(response) => response.map(Either::Left),
            Err(error) => {
                let reason = format!("The manager can't be reached: {}", exit::one_line(&error));
                text(StatusCode::BAD_GATEWAY, &reason, &[])
            }
        },
    }
}

async fn forward(
    client: &Client,
    mut request: Request<Incoming>,
    target: &str,
) -> Result<Response<Incoming>> {
    *request.uri_mut() = target.parse()?;
    // The session is this process's, and other cookies are those of other servers on this machine.
    request.headers_mut().remove(COOKIE);
    let (near, far) = tokio::io::duplex(PIECE_MAX);
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(near)).await?;
    support::task::spawn(connection);
    // Before the call, so that the request travels with its start.
    let response = sender.send_request(request);
    let (reader, mut writer) = tokio::io::split(far);
    // A pipe in memory has no read errors.
    let input = ReaderStream::with_capacity(reader, PIECE_MAX).map(|data| DashboardData {
        data: data.unwrap_or_default(),
    });
    let mut output = call(client, input).await?;
    support::task::spawn(async move {
        while let Ok(Some(message)) = output.message().await {
            if writer.write_all(&message.data).await.is_err() {
                return;
            }
        }
        let _ = writer.shutdown().await;
    });
    Ok(response.await?)
}

fn text(status: StatusCode, text: &str, more: &[(HeaderName, &str)]) -> Response<Body> {
    let mut response = Response::new(Either::Right(Full::from(format!("{text}\n"))));
    *response.status_mut() = status;
    let always = [
        (CONTENT_TYPE, "text/plain; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    for (name, value) in always.iter().chain(more) {
        // All values are printable ASCII.
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}
