//! Responses: JSON, streams, and the frames of a container's output.

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::StreamExt;
use http::{HeaderValue, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use serde::Serialize;
use std::io::{self, BufWriter, Write};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

pub(crate) type Response = http::Response<UnsyncBoxBody<Bytes, io::Error>>;

pub(crate) const JSON: &str = "application/json";
pub(crate) const TAR: &str = "application/x-tar";
/// Number of pieces of a stream that wait for the client.
const QUEUE_LEN: usize = 16;

pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

pub(crate) fn no_content() -> Response {
    empty(StatusCode::NO_CONTENT)
}

pub(crate) fn bytes(content_type: &'static str, body: Bytes) -> Response {
    with_type(
        content_type,
        Full::new(body).map_err(io::Error::other).boxed_unsync(),
    )
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    bytes(JSON, line(value))
}

/// Returns a line of JSON. Keys are sorted, since Docker's types have maps without an order.
pub(crate) fn line(value: &impl Serialize) -> Bytes {
    // Only a map whose keys aren't text would fail, and no body has one.
    let value = serde_json::to_value(value).unwrap_or_default();
    format!("{value}\n").into()
}

pub(crate) fn created(value: &impl Serialize) -> Response {
    let mut response = json(value);
    *response.status_mut() = StatusCode::CREATED;
    response
}

/// Returns a response with a chunk for each line of JSON. docker-py parses each chunk as one value.
pub(crate) fn lines(values: &[impl Serialize]) -> Response {
    let frames: Vec<io::Result<_>> = values
        .iter()
        .map(|value| Ok(Frame::data(line(value))))
        .collect();
    with_type(
        JSON,
        StreamBody::new(futures_util::stream::iter(frames)).boxed_unsync(),
    )
}

/// Returns a response whose headers are sent at once, and the sender of its body.
pub(crate) fn stream(content_type: &'static str) -> (BodySender, Response) {
    let (sender, pieces) = mpsc::channel(QUEUE_LEN);
    let frames = ReceiverStream::new(pieces).map(|piece: io::Result<Bytes>| piece.map(Frame::data));
    (
        BodySender(sender),
        with_type(content_type, StreamBody::new(frames).boxed_unsync()),
    )
}

/// Returns a response whose body is written on a blocking thread. An error breaks the connection, so that the client
/// doesn't take a part for the whole.
pub(crate) fn written(
    content_type: &'static str,
    write: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<()> + Send + 'static,
) -> Response {
    let (sender, response) = stream(content_type);
    support::task::spawn_blocking(move || {
        let mut body = BufWriter::with_capacity(128 << 10, sender.clone());
        if let Err(error) = write(&mut body).and_then(|()| body.flush()) {
            tracing::warn!(%error, "a response of the Docker API is incomplete");
            // Fails if the client has disconnected.
            let _ = sender.0.blocking_send(Err(error));
        }
    });
    response
}

fn with_type(content_type: &'static str, body: UnsyncBoxBody<Bytes, io::Error>) -> Response {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Sender of a response's body, which ends when all clones are dropped. Its `Write` is for blocking threads.
#[derive(Clone)]
pub(crate) struct BodySender(mpsc::Sender<io::Result<Bytes>>);

impl BodySender {
    /// Sends a piece. Returns false if the client has disconnected.
    pub async fn send(&self, piece: Bytes) -> bool {
        self.0.send(Ok(piece)).await.is_ok()
    }

    /// Sends a line of JSON. Returns false if the client has disconnected.
    pub async fn json(&self, value: &(impl Serialize + Sync)) -> bool {
        self.send(line(value)).await
    }

    /// Waits until the client has disconnected.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

impl Write for BodySender {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(data)));
        sent.map(|()| data.len())
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the content type of a process's output for a version of the API.
pub(crate) fn output_type(tty: bool, version: u32) -> &'static str {
    match tty || version < 42 {
        true => "application/vnd.docker.raw-stream",
        false => "application/vnd.docker.multiplexed-stream",
    }
}

/// Returns a piece of a process's output: unchanged for a terminal, else behind a header with stream and length.
pub(crate) fn output_frame(tty: bool, is_stderr: bool, data: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(8 + data.len());
    if !tty {
        frame.put_slice(&[1 + u8::from(is_stderr), 0, 0, 0]);
        frame.put_u32(data.len() as u32);
    }
    frame.put_slice(data);
    frame.freeze()
}
