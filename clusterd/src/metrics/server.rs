//! The HTTP server of the metrics. It has no authentication, so it limits what any client can cost.

use super::volume_sizes::VolumeSizes;
use super::{scrape, text};
use crate::node::Node;
use anyhow::{Context, Result};
use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rpc::places::Places;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Lifetime of a connection, which serves one request.
const CONNECTION_BOUND: Duration = Duration::from_secs(15);
/// Maximum size of a request's head in bytes.
const HEAD_MAX: usize = 16 << 10;
/// Pause between two readings. Requests that arrive meanwhile share the next one.
const PAUSE: Duration = Duration::from_millis(250);

pub struct Listener(TcpListener);

impl Listener {
    /// Opens the port, if the options ask for one.
    ///
    /// # Errors
    /// If the port is taken, or the address is not one of this machine.
    pub async fn bind(addr: Option<SocketAddr>) -> Result<Option<Self>> {
        let Some(addr) = addr else { return Ok(None) };
        let tcp = TcpListener::bind(addr).await.with_context(|| {
            format!("can't listen on --metrics-addr {addr}, which must be a free port and an address of this machine")
        })?;
        Ok(Some(Self(tcp)))
    }

    /// Accepts connections until `stop` is cancelled.
    pub async fn serve(self, node: Arc<Node>, stop: CancellationToken) {
        let places = Arc::new(Places::default());
        let scraper = Arc::new(Scraper {
            node,
            sizes: VolumeSizes::default(),
            last: Mutex::default(),
        });
        while let Some(accepted) = stop.run_until_cancelled(self.0.accept()).await {
            let Ok((stream, peer)) = accepted else {
                // Most likely there are no free file descriptors, which passes.
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            // Idle connections can't keep Prometheus out: a new one takes the place of the oldest.
            let place = places.take(peer.ip()).await;
            let scraper = scraper.clone();
            support::task::spawn(async move {
                tokio::select! {
                    () = serve_connection(scraper, stream) => {}
                    () = place.lost() => {}
                    () = sleep(CONNECTION_BOUND) => {}
                }
            });
        }
    }
}

async fn serve_connection(scraper: Arc<Scraper>, stream: TcpStream) {
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let scraper = scraper.clone();
        let (method, is_metrics) = (request.method().clone(), request.uri().path() == "/metrics");
        async move { Ok::<_, Infallible>(respond(scraper, method, is_metrics).await) }
    });
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).max_buf_size(HEAD_MAX);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(%error, "a request for the metrics failed");
    }
}

async fn respond(scraper: Arc<Scraper>, method: Method, is_metrics: bool) -> Response<Full<Bytes>> {
    let (status, body) = if !is_metrics {
        (
            StatusCode::NOT_FOUND,
            "the metrics are at /metrics\n".into(),
        )
    } else if method != Method::GET && method != Method::HEAD {
        (StatusCode::METHOD_NOT_ALLOWED, "use GET\n".into())
    } else {
        match scraper.read().await {
            Some(body) => (StatusCode::OK, body),
            None => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "see the log of clusterd\n".into(),
            ),
        }
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(text::CONTENT_TYPE));
    headers.insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    response
}

/// One reading of all metrics.
struct Reading {
    began: Instant,
    ended: Instant,
    body: Option<Bytes>,
}

/// Runs one reading at a time.
struct Scraper {
    node: Arc<Node>,
    sizes: VolumeSizes,
    last: Mutex<Option<Reading>>,
}

impl Scraper {
    /// Returns a reading that began after this call.
    async fn read(self: Arc<Self>) -> Option<Bytes> {
        let asked = Instant::now();
        let mut last = self.last.lock().await;
        if let Some(last) = last.as_ref() {
            if last.began > asked {
                return last.body.clone();
            }
            sleep_until(last.ended + PAUSE).await;
        }
        // Keeps the pause even if the client disconnects during the reading.
        let reading = last.insert(Reading {
            began: asked,
            ended: Instant::now(),
            body: None,
        });
        let began = Instant::now();
        let body = scrape(self.node.metric_sources(), self.sizes.clone()).await;
        let body = body.inspect_err(|error| tracing::error!(%error, "can't read the metrics"));
        *reading = Reading {
            began,
            ended: Instant::now(),
            body: body.ok().map(Bytes::from),
        };
        reading.body.clone()
    }
}
