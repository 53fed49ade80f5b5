//! The connection on which a client serves its files, secrets, credentials and SSH agents. The node is the gRPC client.

use super::grpc::{self, Body, Messages};
use super::messages::{Credentials, Data, Name};
use super::rendezvous::{PATIENCE, Rendezvous};
use crate::protocol::Connection;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, header};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::io::ReaderStream;
use tonic::{Code, Status};

/// Unread bytes of one call.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// The crate h2 ends a connection whose unread frames, at 256 bytes each, exceed half of this window. A list of files
/// arrives in frames of a few bytes, so the window is far larger than that of a call, which bounds the memory.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// Maximum number of connections of one step to an SSH agent.
const AGENT_CONNECTIONS_MAX: usize = 64;

type Slot = watch::Sender<Option<Session>>;

#[derive(Default)]
pub(super) struct Sessions(Rendezvous<Slot>);

/// A session whose connection is about to start.
pub(super) struct Invitation {
    slot: Arc<Slot>,
    project: Option<String>,
}

#[derive(Clone)]
pub(super) struct Session {
    sender: SendRequest<Body>,
    /// Identifies the client's machine and the name of its folder.
    pub project: Option<String>,
}

impl Sessions {
    /// Registers the session that the headers of a request describe.
    pub fn invite(&self, headers: &HeaderMap) -> Result<Invitation, Status> {
        let text = |name| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).into_owned());
        let id = text("x-docker-expose-session-uuid").unwrap_or_default();
        Ok(Invitation {
            slot: self.0.meet(&id)?,
            project: text("x-docker-expose-session-sharedkey").filter(|key| !key.is_empty()),
        })
    }

    /// Waits until the client has opened a session.
    pub async fn get(&self, id: &str) -> Result<Session, Status> {
        let slot = self.0.meet(id)?;
        let mut changes = slot.subscribe();
        let opened = tokio::time::timeout(PATIENCE, changes.wait_for(Option::is_some)).await;
        let session = opened.ok().and_then(|session| session.ok()?.clone());
        session
            .ok_or_else(|| Status::not_found(format!("the client has not opened the session {id}")))
    }
}

impl Invitation {
    /// Offers the session to builds until the connection ends.
    pub async fn serve(self, connection: Box<dyn Connection>) {
        let Self { slot, project } = self;
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        if let Ok((sender, driver)) = builder.handshake(TokioIo::new(connection)).await {
            slot.send_replace(Some(Session { sender, project }));
            // Clients end a session by closing its connection.
            let _ = driver.await;
            slot.send_replace(None);
        }
    }
}

impl Session {
    /// Starts a call. Returns when the client has sent the headers of its response.
    pub async fn call(
        &self,
        method: &str,
        headers: &[(&str, String)],
        body: Body,
    ) -> Result<Messages, Status> {
        let mut request = http::Request::post(format!("http://localhost/{method}"))
            .header(header::CONTENT_TYPE, grpc::GRPC)
            .header(header::TE, "trailers");
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(body);
        let request = request.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let response = self.sender.clone().send_request(request).await;
        let response = response.map_err(grpc::disconnected)?;
        grpc::check(response.headers())?;
        Ok(Messages::new(response.into_body()))
    }

    /// Asks for something by name. Returns `None` if the client lacks it, or lacks the whole service.
    async fn ask<T: prost::Message + Default>(
        &self,
        method: &str,
        name: &str,
    ) -> Result<Option<T>, Status> {
        let body = grpc::request_body(stream::iter([grpc::encode(&Name { name: name.into() })]));
        let answer = async { self.call(method, &[], body).await?.one().await };
        match answer.await {
            Err(status) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => {
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }

    pub async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, Status> {
        let secret = self.ask::<Data>("moby.buildkit.secrets.v1.Secrets/GetSecret", id);
        Ok(secret.await?.map(|secret| secret.data.into()))
    }

    pub async fn credentials(&self, host: &str) -> Result<Option<Credentials>, Status> {
        self.ask("moby.filesync.v1.Auth/Credentials", host).await
    }

    pub async fn has_agent(&self, id: &str) -> Result<bool, Status> {
        match self
            .ask::<()>("moby.sshforward.v1.SSH/CheckAgent", id)
            .await
        {
            // The code of an id that the client doesn't have.
            Err(status) if status.code() == Code::Unknown => Ok(false),
            checked => Ok(checked?.is_some()),
        }
    }

    /// Connects each client of the listener to an SSH agent. Dropping the future ends their connections.
    pub async fn forward_agent(self, id: String, listener: UnixListener) {
        let mut connections = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            while connections.try_join_next().is_some() {}
            if connections.len() >= AGENT_CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let (session, headers) = (self.clone(), [("buildkit.ssh.id", id.clone())]);
            connections.spawn(async move {
                let (reader, writer) = socket.into_split();
                let body = grpc::request_body(read_messages(reader));
                match session
                    .call("moby.sshforward.v1.SSH/ForwardAgent", &headers, body)
                    .await
                {
                    Ok(answers) => write_messages(answers, writer).await,
                    Err(status) => tracing::debug!(%status, "can't reach a client's SSH agent"),
                }
            });
        }
    }

    /// Returns the pieces of an archive that the client reads from its standard input.
    pub async fn upload(&self, path: &str) -> Result<Messages, Status> {
        let headers = [("urlpath", path.to_owned())];
        let body = grpc::request_body(stream::empty());
        self.call("moby.upload.v1.Upload/Pull", &headers, body)
            .await
    }
}

/// Returns the bytes of a reader as encoded [`Data`] messages.
pub(super) fn read_messages(
    reader: impl AsyncRead + Send + 'static,
) -> impl futures_util::Stream<Item = Bytes> + Send + 'static {
    let pieces = ReaderStream::new(reader);
    pieces.filter_map(|data| async { Some(grpc::encode(&Data { data: data.ok()? })) })
}

/// Writes the bytes of [`Data`] messages until either side ends.
pub(super) async fn write_messages(mut messages: Messages, mut writer: impl AsyncWrite + Unpin) {
    while let Ok(Some(Data { data })) = messages.next().await {
        if writer.write_all(&data).await.is_err() {
            break;
        }
    }
    // Fails if the reader has ended first.
    let _ = writer.shutdown().await;
}
