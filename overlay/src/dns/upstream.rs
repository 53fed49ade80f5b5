//! Forwards questions to the node's own name servers, from the host's namespace, or to those of a task, from the task's.

use super::{
    in_progress::InProgress,
    message::{Transport, answers, is_server_failure},
    resolv_conf::{NameServer, NodeSettings},
};
use crate::{
    ContainerNet, TaskNet, View,
    linux::{HostThread, Ns, RESOLVER},
    plan::is_internal,
};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, UdpSocket},
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Time after which the next server is asked too, while the earlier ones may still answer. Clients give up after 5 s,
/// so a server that doesn't answer must not use up all of that.
const HEAD_START: Duration = Duration::from_millis(1500);
/// Maximum number of sockets that are being opened. A burst must not fill the queue of the host's thread.
const OPENING_MAX: usize = 32;

/// Modification time, inode and size of a file. Any difference means that the file has changed.
type FileState = (i64, i64, u64, u64);

/// Name servers that a task's questions are forwarded to.
#[derive(Debug, Clone)]
pub enum Forwarding {
    /// The node's own.
    Node,
    /// The task's own.
    Task(OwnServers),
    /// None: the task has no way to the outside, and questions could carry data there.
    Nowhere,
}

impl Forwarding {
    /// Returns the servers for a task in the namespace `ns`.
    #[must_use]
    pub fn of_task(task: &TaskNet, view: &View, ns: Ns) -> Self {
        Self::new(&task.dns_servers, ns, is_internal(view, task))
    }

    /// Returns the servers for a node's own container in the namespace `ns`.
    #[must_use]
    pub fn of_container(net: &ContainerNet, ns: Ns) -> Self {
        let is_internal = net.links.iter().all(|link| link.network.internal);
        Self::new(&net.dns_servers, ns, is_internal)
    }

    fn new(own: &[IpAddr], ns: Ns, is_internal: bool) -> Self {
        match OwnServers::new(own, ns) {
            Some(own) => Self::Task(own),
            None if is_internal => Self::Nowhere,
            None => Self::Node,
        }
    }
}

/// Name servers of one task.
#[derive(Debug, Clone)]
pub struct OwnServers {
    addrs: Vec<NameServer>,
    ns: Ns,
}

impl OwnServers {
    /// Returns the servers `addrs`, which are asked from the namespace `ns`, or `None` if there are none. Leaves out the
    /// overlay's own resolver, which would forward to itself.
    #[must_use]
    pub fn new(addrs: &[IpAddr], ns: Ns) -> Option<Self> {
        let addrs = addrs.iter().filter(|addr| **addr != *RESOLVER.ip());
        let addrs: Vec<_> = addrs.map(|addr| NameServer::from(*addr)).collect();
        (!addrs.is_empty()).then_some(Self { addrs, ns })
    }
}

/// The node's own name servers.
#[derive(Debug)]
pub struct Upstream {
    path: PathBuf,
    host: Arc<HostThread>,
    settings: Mutex<(Option<FileState>, NodeSettings)>,
    in_progress: InProgress,
    opening: Arc<Semaphore>,
}

impl Upstream {
    /// Creates a client for the servers listed in the `resolv.conf` at `path`.
    #[must_use]
    pub fn new(path: PathBuf, host: Arc<HostThread>) -> Self {
        Self {
            path,
            host,
            settings: Mutex::default(),
            in_progress: InProgress::default(),
            opening: Arc::new(Semaphore::new(OPENING_MAX)),
        }
    }

    /// Forwards a container's question. Returns `None` if there is no answer, or a later question displaces this one.
    pub async fn ask(
        &self,
        container: &str,
        question: &[u8],
        transport: Transport,
        to: &Forwarding,
    ) -> Option<Vec<u8>> {
        let answer = self.first_answer(question, transport, to);
        self.in_progress.run(container, answer).await?
    }

    /// Returns the container that has lately lost a question to the node's limit.
    #[must_use]
    pub fn container_at_limit(&self) -> Option<String> {
        self.in_progress.container_at_limit(Instant::now())
    }

    /// Asks the servers one after another, as often as the node's `resolv.conf` says.
    async fn first_answer(
        &self,
        question: &[u8],
        transport: Transport,
        to: &Forwarding,
    ) -> Option<Vec<u8>> {
        let settings = self.settings();
        let (servers, own) = match to {
            Forwarding::Node => (settings.servers, None),
            Forwarding::Task(own) => (own.addrs.clone(), Some(own)),
            Forwarding::Nowhere => return None,
        };
        let attempts = usize::from(settings.attempts) * servers.len();
        let mut waiting = servers.iter().cycle().take(attempts).peekable();
        let mut asked = FuturesUnordered::new();
        let mut last = None;
        loop {
            if let Some(server) = waiting.next() {
                let limit = settings.timeout;
                asked.push(async move {
                    let answer = async {
                        match transport {
                            Transport::Udp => self.ask_udp(server, question, own).await,
                            Transport::Tcp => self.ask_tcp(server, question, own).await,
                        }
                    };
                    (server, timeout(limit, answer).await)
                });
            }
            tokio::select! {
                answer = asked.next() => match answer? {
                    (_, Ok(Ok(answer))) if is_server_failure(&answer) => last = Some(answer),
                    (_, Ok(Ok(answer))) => return Some(answer),
                    (server, Ok(Err(e))) => tracing::debug!(?server, error = %e, "name server failed"),
                    (server, Err(_)) => tracing::debug!(?server, "name server didn't answer"),
                },
                () = sleep(HEAD_START), if waiting.peek().is_some() => {}
            }
            if asked.is_empty() && waiting.peek().is_none() {
                return last;
            }
        }
    }

    /// Returns the node's settings. Reads the file again if it has changed.
    fn settings(&self) -> NodeSettings {
        let state = fs::metadata(&self.path)
            .ok()
            .map(|m| (m.mtime(), m.mtime_nsec(), m.ino(), m.size()));
        let mut known = self.settings.lock().unwrap_or_else(PoisonError::into_inner);
        if known.0 != state || state.is_none() {
            let text = fs::read_to_string(&self.path).unwrap_or_default();
            *known = (state, NodeSettings::parse(&text));
        }
        known.1.clone()
    }

    /// Opens a socket in the namespace from which the servers are asked.
    async fn open<T: Send + 'static>(
        &self,
        server: &NameServer,
        own: Option<&OwnServers>,
        open: impl FnOnce(SocketAddr) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (server, permit) = (server.clone(), self.opening.clone().acquire_owned().await);
        let open = move || {
            let _permit = permit;
            open(server.socket_addr()?)
        };
        let Some(own) = own else {
            return self.host.run(open).await.map_err(io::Error::other)?;
        };
        let ns = own.ns.clone();
        let opened = support::task::spawn_blocking(move || ns.run(|| Ok(open())));
        opened.await?.map_err(io::Error::other)?
    }

    /// Uses a new socket for each question, because a random port is as hard to guess as a random id.
    async fn ask_udp(
        &self,
        server: &NameServer,
        question: &[u8],
        own: Option<&OwnServers>,
    ) -> io::Result<Vec<u8>> {
        let socket = self
            .open(server, own, |server| {
                let any: SocketAddr = if server.is_ipv4() {
                    (Ipv4Addr::UNSPECIFIED, 0).into()
                } else {
                    (Ipv6Addr::UNSPECIFIED, 0).into()
                };
                let socket = std::net::UdpSocket::bind(any)?;
                socket.connect(server)?;
                socket.set_nonblocking(true)?;
                Ok(socket)
            })
            .await?;
        let socket = UdpSocket::from_std(socket)?;
        let id: [u8; 2] = rand::random();
        socket.send(&with_id(question, id)).await?;
        loop {
            // Waits without a buffer, because thousands of questions may wait.
            socket.peek_from(&mut []).await?;
            let mut buffer = vec![0; usize::from(u16::MAX)];
            let n = socket.recv(&mut buffer).await?;
            let answer = buffer.get(..n).unwrap_or_default();
            if answer.starts_with(&id) && answers(question, answer) {
                return Ok(with_id(answer, id_of(question)));
            }
        }
    }

    async fn ask_tcp(
        &self,
        server: &NameServer,
        question: &[u8],
        own: Option<&OwnServers>,
    ) -> io::Result<Vec<u8>> {
        let (socket, server) = self
            .open(server, own, |server| match server {
                SocketAddr::V4(_) => Ok((TcpSocket::new_v4()?, server)),
                SocketAddr::V6(_) => Ok((TcpSocket::new_v6()?, server)),
            })
            .await?;
        let mut stream = socket.connect(server).await?;
        let len = u16::try_from(question.len()).map_err(io::Error::other)?;
        let mut framed = len.to_be_bytes().to_vec();
        framed.extend_from_slice(question);
        stream.write_all(&framed).await?;
        let len = usize::from(stream.read_u16().await?);
        let mut answer = vec![0; len];
        stream.read_exact(&mut answer).await?;
        if answer.starts_with(&id_of(question)) && answers(question, &answer) {
            Ok(answer)
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }
}

fn id_of(packet: &[u8]) -> [u8; 2] {
    match packet {
        [a, b, ..] => [*a, *b],
        _ => [0; 2],
    }
}

fn with_id(packet: &[u8], id: [u8; 2]) -> Vec<u8> {
    let mut packet = packet.to_vec();
    if let Some(head) = packet.get_mut(..2) {
        head.copy_from_slice(&id);
    }
    packet
}
