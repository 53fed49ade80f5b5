//! The two ways to the dashboard: calls of `clusterctl dashboard`, and the listener of its route.

use ::dashboard::Dashboard;
use api::Streaming;
use api::model::Role;
use api::proto::{DaemonInfo, DashboardData};
use futures_util::stream::{BoxStream, StreamExt};
use overlay::DashboardSocket;
use rpc::auth::{Principal, Via};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

/// Largest piece of the output, in bytes.
const PIECE_MAX: usize = 64 << 10;

/// Bytes from the dashboard.
pub type Output = BoxStream<'static, Result<DashboardData, Status>>;

/// Serves one HTTP connection to the call's principal.
///
/// # Errors
/// If this node is no manager.
pub fn open(
    dashboard: &Dashboard,
    node: &DaemonInfo,
    call: Request<Streaming<DashboardData>>,
) -> Result<Output, Status> {
    if node.role != Role::Manager.as_str() {
        return Err(Status::failed_precondition(format!(
            "{} is no manager of a cluster; only managers serve the dashboard",
            node.hostname
        )));
    }
    let (near, far) = tokio::io::duplex(PIECE_MAX);
    let user = Principal::of_call(&call).through(Via::Dashboard);
    support::task::spawn(dashboard.serve_local(user, far));
    let (reader, mut writer) = tokio::io::split(near);
    let mut input = call.into_inner();
    support::task::spawn(async move {
        // The dashboard may answer before it has read a whole request. The rest is discarded, since a call whose input is
        // dropped would be reset before the client has read the answer.
        let mut is_open = true;
        while let Ok(Some(message)) = input.message().await {
            is_open = is_open && writer.write_all(&message.data).await.is_ok();
        }
        // Ends a live stream. A pipe in memory has no errors.
        let _ = writer.shutdown().await;
    });
    let pieces = ReaderStream::with_capacity(reader, PIECE_MAX);
    let output = pieces.map(|data| DashboardData {
        data: data.unwrap_or_default(),
    });
    Ok(output.map(Ok).boxed())
}

/// Serves the dashboard's route while the cluster has one, until `stop` is cancelled.
pub async fn publish(
    dashboard: Dashboard,
    mut sockets: watch::Receiver<Option<DashboardSocket>>,
    stop: CancellationToken,
) {
    loop {
        let socket = sockets.borrow_and_update().clone();
        tokio::select! {
            () = serve(&dashboard, socket) => {}
            changed = sockets.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

/// Returns only after a failure, for another attempt.
async fn serve(dashboard: &Dashboard, socket: Option<DashboardSocket>) {
    let Some(socket) = socket else {
        return std::future::pending().await;
    };
    match socket.listener.try_clone().and_then(TcpListener::from_std) {
        Ok(listener) => dashboard.serve_published(&socket.url, listener).await,
        Err(error) => {
            tracing::warn!(%error, url = socket.url, "can't serve the dashboard");
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    }
}
