//! Connections of the two ways in, and their limits.

use crate::actions::Backups;
use crate::guard::Entrance;
use crate::pipeline::OpenRequests;
use crate::router;
use futures_util::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use rpc::auth::Principal;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// Open connections from the proxy. Further ones wait.
const CONNECTIONS_MAX: usize = 256;
/// Open live streams of each way in. Further pages don't update until one ends.
const STREAMS_MAX: usize = 64;
/// Largest head of a request, bytes.
const HEAD_MAX: usize = 64 << 10;
/// Longest wait for the head of a request. Longer than the proxy keeps an idle connection.
const HEAD_BOUND: Duration = Duration::from_secs(120);

/// The dashboard of one manager. It has no task and no port while nobody uses it.
#[derive(Clone)]
pub struct Dashboard {
    /// Channel to clusterd's own socket.
    pub(crate) channel: Channel,
    pub(crate) backups: Backups,
    pub(crate) pipeline_requests: OpenRequests,
    local_streams: Arc<Semaphore>,
}

/// The dashboard, as the requests of one connection reach it.
pub(crate) struct Site {
    pub dashboard: Dashboard,
    pub entrance: Entrance,
    /// One permit for each live stream.
    pub streams: Arc<Semaphore>,
}

impl Dashboard {
    /// Creates a dashboard that calls the cluster through a channel to clusterd's own socket.
    #[must_use]
    pub fn new(channel: Channel) -> Self {
        Self {
            channel,
            backups: Backups::default(),
            pipeline_requests: OpenRequests::default(),
            local_streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }

    /// Answers the requests of one connection from `clusterctl dashboard`, with the rights of its user.
    // Boxed, so that the pages are compiled with this crate.
    pub fn serve_local(&self, user: Principal, connection: DuplexStream) -> BoxFuture<'static, ()> {
        let site = Site {
            dashboard: self.clone(),
            entrance: Entrance::Local(user),
            streams: self.local_streams.clone(),
        };
        Box::pin(serve(Arc::new(site), connection))
    }

    /// Answers the proxy's requests for `url`, with a login. Dropping the future closes all connections.
    pub fn serve_published(&self, url: &str, listener: TcpListener) -> BoxFuture<'static, ()> {
        let site = Arc::new(Site {
            dashboard: self.clone(),
            entrance: Entrance::published(url),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        });
        Box::pin(async move {
            let mut open = JoinSet::new();
            loop {
                tokio::select! {
                    Some(_) = open.join_next() => {}
                    accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => match accepted {
                        Ok((stream, _)) => {
                            // Without the option, updates are only a little later.
                            let _ = stream.set_nodelay(true);
                            open.spawn(serve(site.clone(), stream));
                        }
                        Err(error) => {
                            // Most likely there are no free file descriptors, which passes.
                            tracing::warn!(%error, "can't accept a connection to the dashboard");
                            tokio::time::sleep(Duration::from_millis(200)).await;
                        }
                    },
                }
            }
        })
    }
}

async fn serve(site: Arc<Site>, connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
    let service = hyper::service::service_fn(move |request| {
        let answer: BoxFuture<'static, _> = Box::pin(router::answer(site.clone(), request));
        async move { Ok::<_, Infallible>(answer.await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_BOUND)
        .max_buf_size(HEAD_MAX)
        .serve_connection(TokioIo::new(connection), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection to the dashboard failed");
    }
}
