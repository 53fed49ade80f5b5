//! The socket of the Docker Engine API.

use docker_api::Api;
use hyper_util::rt::TokioIo;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

/// Returns a channel to this daemon's own socket. Calls through it have the rights of this node's users, and no more.
pub fn daemon_channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connect = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://clusterd").connect_with_connector_lazy(connect)
}

/// Accepts connections until `stop` is cancelled.
pub async fn serve(api: Arc<Api>, listener: UnixListener, stop: CancellationToken) {
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => drop(tokio::spawn(docker_api::serve(
                api.clone(),
                Box::new(stream),
            ))),
            Err(error) => {
                // Most likely there are no free file descriptors, which passes.
                tracing::warn!(%error, "can't accept a connection to the Docker socket");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
