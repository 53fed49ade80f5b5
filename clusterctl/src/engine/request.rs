//! Builds and sends a request.

use super::response::Response;
use super::tunnel::Route;
use anyhow::{Context, Result};
use bytes::Bytes;
use docker_types::Operation;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use std::fmt::Display;
use std::io::{self, BufWriter, Write};
use tokio::io::AsyncRead;
use tokio_util::io::{ReaderStream, SyncIoBridge};

/// Version that the nodes of all releases serve.
const API_VERSION: &str = "1.44";
/// Largest piece of a body, in bytes.
const PIECE_MAX: usize = 64 << 10;
const ENCODED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_')
    .remove(b':');

#[must_use]
pub struct Request {
    route: Route,
    head: http::request::Builder,
    uri: String,
    body: UnsyncBoxBody<Bytes, io::Error>,
}

impl Request {
    pub(super) fn new(route: Route, operation: Operation, name: &str) -> Self {
        let name = utf8_percent_encode(name, ENCODED_IN_PATH).to_string();
        Self {
            route,
            head: http::Request::builder()
                .method(operation.route().method)
                .header("host", "clusterd"),
            uri: format!("/v{API_VERSION}{}", operation.route().path_of(&name)),
            body: UnsyncBoxBody::default(),
        }
    }

    /// Adds a parameter to the query.
    pub fn query(mut self, key: &str, value: impl Display) -> Self {
        let separator = if self.uri.contains('?') { '&' } else { '?' };
        self.uri.push_str(&format!("{separator}{key}="));
        self.uri.extend(form_urlencoded::byte_serialize(
            value.to_string().as_bytes(),
        ));
        self
    }

    /// Adds a parameter once for each value of a list or an option.
    pub fn query_each(self, key: &str, values: impl IntoIterator<Item = impl Display>) -> Self {
        values
            .into_iter()
            .fold(self, |request, value| request.query(key, value))
    }

    /// Adds a parameter whose value is JSON.
    pub fn query_json(self, key: &str, value: &impl Serialize) -> Self {
        self.query(key, to_json(value))
    }

    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.head = self.head.header(name, value);
        self
    }

    /// Sets a body of JSON.
    pub fn json(mut self, value: &impl Serialize) -> Self {
        self.body = Full::from(to_json(value))
            .map_err(io::Error::other)
            .boxed_unsync();
        self.header("content-type", "application/json")
    }

    /// Sets an archive as the body.
    pub fn tar(self, archive: impl AsyncRead + Send + 'static) -> Self {
        self.tar_stream(ReaderStream::with_capacity(archive, PIECE_MAX))
    }

    /// Sets an archive as the body, which is written on a blocking thread. An error of `write` fails the request.
    pub fn tar_written(
        self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let (writer, reader) = tokio::io::duplex(4 * PIECE_MAX);
        let mut writer = BufWriter::with_capacity(PIECE_MAX, SyncIoBridge::new(writer));
        let writing =
            support::task::spawn_blocking(move || write(&mut writer).and_then(|()| writer.flush()));
        let end = stream::once(async { writing.await?.map(|()| Bytes::new()) });
        self.tar_stream(ReaderStream::with_capacity(reader, PIECE_MAX).chain(end))
    }

    fn tar_stream(
        mut self,
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Self {
        self.body = StreamBody::new(pieces.map_ok(Frame::data)).boxed_unsync();
        self.header("content-type", "application/x-tar")
    }

    /// Sends the request, and returns when the head of the response has arrived.
    ///
    /// # Errors
    /// If the node can't be reached, or with the node's message if it answers with a status from 400 on.
    pub async fn send(self) -> Result<Response> {
        let request = self.head.uri(self.uri).body(self.body)?;
        let tunnel = TokioIo::new(self.route.connect().await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(tunnel).await?;
        // Errors of the connection reach the response and its body.
        support::task::spawn(connection.with_upgrades());
        let response = sender
            .send_request(request)
            .await
            .map_err(super::response::root_cause)?;
        Response::check(response).await
    }

    /// Sends the request, and returns the raw connection.
    ///
    /// # Errors
    /// Fails like [`Request::send`].
    pub async fn upgrade(self) -> Result<TokioIo<Upgraded>> {
        let request = self
            .header("connection", "Upgrade")
            .header("upgrade", "tcp");
        let upgraded = hyper::upgrade::on(request.send().await?.0).await;
        upgraded
            .map(TokioIo::new)
            .context("the node opened no stream")
    }
}

fn to_json(value: &impl Serialize) -> String {
    // Only a map whose keys aren't text would fail, and no request has one.
    serde_json::to_string(value).unwrap_or_default()
}
