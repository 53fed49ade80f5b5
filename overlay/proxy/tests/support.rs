//! A proxy, back ends and clients on loopback.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use proxy::{
    Backend, Certificate, Limits, Listener, Proxy, Record, Route, Scheme, Secret, Table, Tcp,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::oneshot,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// A time limit that a test waits for.
pub const SHORT: Duration = Duration::from_millis(150);

/// Fails the test if a future hangs.
pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    let limited = timeout(Duration::from_secs(20), future);
    limited.await.expect("the step ends")
}

pub async fn until(mut condition: impl FnMut() -> bool) {
    soon(async {
        while !condition() {
            sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

/// A proxy with a listener for each scheme. It drains when it is dropped.
pub struct Server {
    pub proxy: Proxy,
    pub http: SocketAddr,
    pub https: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    pub fn start(routes: impl Into<Vec<Route>>) -> Self {
        Self::with(Limits::default(), &table(routes))
    }

    pub fn with(limits: Limits, table: &Table) -> Self {
        let bind = |_| std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        Self::on([0, 1].map(bind), limits, table)
    }

    pub fn on(sockets: [std::net::TcpListener; 2], limits: Limits, table: &Table) -> Self {
        let proxy = Proxy::new(limits, Tcp);
        assert_eq!(proxy.replace(table), []);
        let [http, https] = sockets.each_ref().map(|s| s.local_addr().unwrap());
        let listeners = sockets.into_iter().zip([Scheme::Http, Scheme::Https]);
        let listeners = listeners.map(|(socket, scheme)| Listener { socket, scheme });
        let (listeners, serving) = (listeners.collect(), proxy.clone());
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let shutdown = async { stopped.await.unwrap_or(()) };
            serving.serve(listeners, shutdown).await.unwrap();
        });
        Self {
            proxy,
            http,
            https,
            stop,
            task,
        }
    }

    pub fn set(&self, routes: impl Into<Vec<Route>>) {
        assert_eq!(self.proxy.replace(&table(routes)), []);
    }

    /// Begins the drain. The task ends with it.
    pub fn stop(self) -> JoinHandle<()> {
        drop(self.stop);
        self.task
    }

    pub async fn open(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        write(&mut stream, text).await;
        stream
    }

    /// Sends text on a new connection, and returns all that arrives until the proxy closes it.
    pub async fn send(&self, text: &str) -> String {
        read_rest(&mut self.open(text).await).await
    }

    /// Sends a GET for the host `a.test`. Each line of `headers` ends with CRLF.
    pub async fn get(&self, path: &str, headers: &str) -> String {
        self.send(&request("GET", "a.test", path, headers)).await
    }

    /// Waits for the record with a number.
    pub async fn record(&self, number: u64) -> Record {
        until(|| !self.proxy.records(number - 1).is_empty()).await;
        self.proxy.records(number - 1).remove(0)
    }

    pub async fn tls(
        &self,
        config: &Arc<ClientConfig>,
        name: &'static str,
    ) -> io::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.https).await?;
        let connector = TlsConnector::from(config.clone());
        connector.connect(name.try_into().unwrap(), stream).await
    }

    /// Opens an HTTP/2 connection without TLS.
    pub async fn http2(&self) -> h2::client::SendRequest<Bytes> {
        http2(self.open("").await).await
    }
}

pub async fn http2(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> h2::client::SendRequest<Bytes> {
    let (sender, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    sender.ready().await.unwrap()
}

/// Returns the status and body of an HTTP/2 response.
pub async fn finish(response: h2::client::ResponseFuture) -> (u16, String) {
    let (head, mut body) = soon(response).await.unwrap().into_parts();
    let mut text = String::new();
    while let Some(data) = soon(body.data()).await {
        let data = data.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        text.push_str(str::from_utf8(&data).unwrap());
    }
    (head.status.as_u16(), text)
}

pub fn request(method: &str, host: &str, path: &str, headers: &str) -> String {
    format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n")
}

pub fn table(routes: impl Into<Vec<Route>>) -> Table {
    Table {
        routes: routes.into(),
        ..Table::default()
    }
}

pub fn route(url: &str, backends: &[&Backend]) -> Route {
    let (scheme, rest) = url.split_once("://").unwrap();
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    Route {
        service: "web".into(),
        scheme: serde_json::from_value(scheme.into()).unwrap(),
        host: host.into(),
        path: path.into(),
        backends: backends.iter().copied().cloned().collect(),
        ..Route::default()
    }
}

fn backend(id: &str, address: SocketAddr) -> Backend {
    Backend {
        id: id.into(),
        address,
        network: String::new(),
        tls_name: None,
    }
}

/// Returns a back end whose connections the test serves itself.
pub async fn manual(id: &str) -> (Backend, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (backend(id, listener.local_addr().unwrap()), listener)
}

/// Returns a back end that refuses connections, and the socket that reserves its port.
pub fn refusing(id: &str) -> (Backend, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    (backend(id, socket.local_addr().unwrap()), socket)
}

/// Starts a back end that answers with the lines `ID METHOD URI`, `connection NUMBER`, `> HEADER`, and the body.
pub async fn echo(id: &'static str) -> Backend {
    let (backend, listener) = manual(id).await;
    serve_echo(id, listener);
    backend
}

pub fn serve_echo(id: &'static str, listener: TcpListener) {
    tokio::spawn(async move {
        for number in 1..u32::MAX {
            let (stream, _) = listener.accept().await.unwrap();
            let service = service_fn(move |request: Request<Incoming>| async move {
                let (head, body) = request.into_parts();
                let mut text = format!("{id} {} {}\nconnection {number}\n", head.method, head.uri);
                for (name, value) in &head.headers {
                    text += &format!("> {name}: {}\n", value.to_str().unwrap());
                }
                text += str::from_utf8(&body.collect().await?.to_bytes()).unwrap();
                hyper::Result::Ok(Response::new(Full::new(Bytes::from(text))))
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
}

/// Accepts a connection, and reads the head of its first request.
pub async fn accept(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = soon(listener.accept()).await.unwrap();
    let head = read_until(&mut stream, "\r\n\r\n").await;
    (stream, head)
}

pub async fn write(stream: &mut (impl AsyncWrite + Unpin), text: &str) {
    soon(stream.write_all(text.as_bytes())).await.unwrap();
    stream.flush().await.unwrap();
}

pub async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        match soon(stream.read_u8()).await {
            Ok(byte) => text.push(byte.into()),
            Err(error) => panic!("{error} before {end:?} in {text:?}"),
        }
    }
    text
}

/// Reads until the connection is closed or reset.
pub async fn read_rest(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut bytes = Vec::new();
    let _ = soon(stream.read_to_end(&mut bytes)).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in {text:?}");
    }
}

#[track_caller]
pub fn assert_status(response: &str, status: u16) {
    let expected = format!("HTTP/1.1 {status} ");
    assert!(response.starts_with(&expected), "no {status}: {response:?}");
}

pub fn certificate(names: &[&str]) -> Certificate {
    let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names.clone()).unwrap();
    Certificate {
        names,
        chain_pem: made.cert.pem(),
        key_pem: Secret(made.signing_key.serialize_pem()),
    }
}

/// Returns the settings of a client that trusts one certificate and offers one protocol.
pub fn trusting(certificate: &Certificate, protocol: &str) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(certificate.chain_pem.as_bytes());
    roots.add(root.unwrap()).unwrap();
    let provider = ::support::tls::provider();
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = builder
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    Arc::new(config)
}
