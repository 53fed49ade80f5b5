//! Blocking HTTP and HTTPS requests to the proxy of one node, whatever the host name resolves to.

mod load;
mod open_requests;
mod poller;

pub use load::{Load, Outcome};
pub use open_requests::{EventStream, SlowUpload};
pub use poller::{Poller, Visit};

use crate::procfs::{self, ProcessId};
use crate::{Node, wait_for};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{HeaderMap, Request, Uri, Version, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Default for the longest time of a request. It exceeds the time that the proxy waits for a task.
const REQUEST_LIMIT: Duration = Duration::from_secs(60);
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
const WAIT_LIMIT: Duration = Duration::from_secs(90);

/// Returns the root certificate of private names in PEM. Waits until the cluster has one.
pub fn route_ca(node: Node<'_>) -> Result<String> {
    let mut pem = String::new();
    wait_for("`route ca` prints a certificate", WAIT_LIMIT, || {
        pem = node.run_ok(["clusterctl", "route", "ca"])?;
        Ok(pem.contains("BEGIN CERTIFICATE"))
    })?;
    Ok(pem)
}

/// Returns the node's `clusterd-proxy` processes.
pub fn proxies(node: Node<'_>) -> Result<Vec<ProcessId>> {
    // The proxy leaves the node's network namespace, but keeps its host name.
    let own = procfs::namespace(node.holder_pid()?, "uts").context("the node is off")?;
    let is_proxy = |id: &ProcessId| {
        let name = std::fs::read_to_string(format!("/proc/{}/comm", id.pid));
        name.is_ok_and(|name| name.trim() == "clusterd-proxy")
            && procfs::namespace(id.pid, "uts").as_ref() == Some(&own)
            && id.is_alive()
    };
    let all = procfs::processes()?.into_iter().map(|process| process.id);
    Ok(all.filter(is_proxy).collect())
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub version: Version,
    pub headers: HeaderMap,
    pub body: String,
    /// The server's own certificate in DER; empty without TLS.
    pub certificate: Vec<u8>,
}

impl Response {
    /// Returns the first value of a header, or an empty string.
    #[must_use]
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Returns the response if it has this status.
    pub fn with_status(self, expected: u16) -> Result<Self> {
        let (status, body) = (self.status, self.body.trim());
        ensure!(
            status == expected,
            "status {status}, not {expected}: {body}"
        );
        Ok(self)
    }
}

/// A connection after its handshake.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Reads up to and including `end`.
pub fn read_until(stream: &mut impl Read, end: &str) -> Result<String> {
    let (mut bytes, mut byte) = (Vec::new(), [0]);
    while !bytes.ends_with(end.as_bytes()) {
        let read = stream.read_exact(&mut byte);
        read.with_context(|| format!("no {end:?} in {:?}", String::from_utf8_lossy(&bytes)))?;
        bytes.extend(byte);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Sends the requests for all URLs to one address. It sends paths as they are written, and follows no redirect.
#[derive(Clone, Debug)]
pub struct Client {
    address: IpAddr,
    roots: Arc<RootCertStore>,
    is_http2: bool,
    request_limit: Duration,
}

impl Client {
    /// Returns a client of HTTP/1.1 that trusts no certificate.
    pub fn new(address: impl Into<IpAddr>) -> Self {
        Self {
            address: address.into(),
            roots: Arc::new(RootCertStore::empty()),
            is_http2: false,
            request_limit: REQUEST_LIMIT,
        }
    }

    /// Adds root certificates in PEM.
    pub fn trusting(mut self, pem: &str) -> Result<Self> {
        for root in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            Arc::make_mut(&mut self.roots).add(root?)?;
        }
        ensure!(!self.roots.is_empty(), "no certificate in {pem:?}");
        Ok(self)
    }

    /// Selects HTTP/2.
    #[must_use]
    pub fn http2(mut self) -> Self {
        self.is_http2 = true;
        self
    }

    /// Sets the longest time of a request.
    #[must_use]
    pub fn with_timeout(mut self, limit: Duration) -> Self {
        self.request_limit = limit;
        self
    }

    /// Sends a GET on a new connection.
    pub fn get(&self, url: &str) -> Result<Response> {
        self.send("GET", url, &[], "")
    }

    /// Sends a request on a new connection.
    pub fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Response> {
        let sent = self
            .connect(url)
            .and_then(|mut connection| connection.send(method, url, headers, body));
        sent.with_context(|| format!("{method} {url} at {}", self.address))
    }

    /// Repeats a GET until its response has this status.
    pub fn wait_for(&self, url: &str, status: u16) -> Result<Response> {
        let mut last = None;
        wait_for(format!("{url} answers {status}"), WAIT_LIMIT, || {
            last = Some(self.get(url)?.with_status(status)?);
            Ok(true)
        })?;
        last.context("no response")
    }

    /// Opens a connection for several requests.
    pub fn connect(&self, url: &str) -> Result<Connection> {
        let (socket, name) = self.open(url)?;
        socket.set_nonblocking(true)?;
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build()?;
        let handshakes = async {
            let socket = tokio::net::TcpStream::from_std(socket)?;
            let Some(name) = name else {
                return anyhow::Ok((self.handshake(socket).await?, Vec::new()));
            };
            let connector = TlsConnector::from(self.tls()?);
            let stream = connector.connect(name, socket).await?;
            let chain = stream.get_ref().1.peer_certificates();
            let own = chain.and_then(<[_]>::first).context("no certificate")?;
            let certificate = own.to_vec();
            Ok((self.handshake(stream).await?, certificate))
        };
        let limited = async { timeout(self.request_limit, handshakes).await };
        let (sender, certificate) = runtime.block_on(limited)??;
        Ok(Connection {
            sender,
            certificate,
            request_limit: self.request_limit,
            runtime,
        })
    }

    /// Opens a connection on which the caller writes the requests itself.
    pub fn stream(&self, url: &str) -> Result<Box<dyn Stream>> {
        let (socket, name) = self.open(url)?;
        socket.set_read_timeout(Some(self.request_limit))?;
        let Some(name) = name else {
            return Ok(Box::new(socket));
        };
        let session = ClientConnection::new(self.tls()?, name)?;
        Ok(Box::new(StreamOwned::new(session, socket)))
    }

    /// Connects to the URL's port. Returns the name for the handshake too, if the URL needs TLS.
    fn open(&self, url: &str) -> Result<(TcpStream, Option<ServerName<'static>>)> {
        let url: Uri = url.parse()?;
        let is_https = url.scheme_str() == Some("https");
        let port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        let host = url.host().context("the URL has no host")?.to_owned();
        let name = is_https.then(|| ServerName::try_from(host)).transpose()?;
        let socket = TcpStream::connect_timeout(&(self.address, port).into(), CONNECT_LIMIT)?;
        socket.set_nodelay(true)?;
        Ok((socket, name))
    }

    /// Returns new settings, so that no session is resumed and each connection shows the current certificate.
    fn tls(&self) -> Result<Arc<ClientConfig>> {
        let provider = support::tls::provider();
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        let protocol = if self.is_http2 { "h2" } else { "http/1.1" };
        config.alpn_protocols = vec![protocol.into()];
        Ok(Arc::new(config))
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Sender> {
        let stream = TokioIo::new(stream);
        // An error of the connection also fails the request that uses it.
        if self.is_http2 {
            let (sender, driver) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(driver);
            Ok(Sender::Http2(sender))
        } else {
            let (sender, driver) = http1::handshake(stream).await?;
            tokio::spawn(driver);
            Ok(Sender::Http1(sender))
        }
    }
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

/// An open connection.
pub struct Connection {
    sender: Sender,
    certificate: Vec<u8>,
    request_limit: Duration,
    runtime: Runtime,
}

impl Connection {
    /// Sends a request once, and reads its response.
    pub fn send(
        &mut self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Response> {
        let url: Uri = url.parse()?;
        let mut request = Request::builder().method(method);
        request = match self.sender {
            Sender::Http1(_) => {
                let host = url.authority().context("the URL has no host")?.as_str();
                let target = url.path_and_query().map_or("/", |path| path.as_str());
                request.uri(target).header(header::HOST, host)
            }
            Sender::Http2(_) => request.uri(url),
        };
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(Bytes::from(body.to_owned())))?;
        let exchange = async {
            let response = match &mut self.sender {
                Sender::Http1(sender) => {
                    sender.ready().await?;
                    sender.send_request(request).await?
                }
                Sender::Http2(sender) => {
                    sender.ready().await?;
                    sender.send_request(request).await?
                }
            };
            let (head, body) = response.into_parts();
            hyper::Result::Ok((head, body.collect().await?.to_bytes()))
        };
        let limited = async { timeout(self.request_limit, exchange).await };
        let (head, body) = self.runtime.block_on(limited)??;
        Ok(Response {
            status: head.status.as_u16(),
            version: head.version,
            headers: head.headers,
            body: String::from_utf8_lossy(&body).into_owned(),
            certificate: self.certificate.clone(),
        })
    }
}
