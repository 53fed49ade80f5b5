//! Serves one task's resolver sockets.
//!
//! [`Server`] owns two async tasks per container: one reads datagrams, the other accepts connections. Each of them
//! owns the questions it forwards.

use super::{
    message::{self, Reply, Transport},
    upstream::{Forwarding, Upstream},
    zone::{Client, Lookup, Zones, reverse_name},
};
use crate::{Error, Result, linux::ResolverSockets};
use arc_swap::ArcSwap;
use rand::seq::SliceRandom;
use std::{io, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};

/// Maximum number of connections of one container.
const CONNECTIONS_MAX: usize = 256;
/// Time without data after which a connection is closed.
const IDLE: Duration = Duration::from_secs(10);
/// Pause after a socket error, which keeps a lasting error from using up the processor.
const PAUSE: Duration = Duration::from_millis(100);

/// Data shared by all resolvers of a node.
#[derive(Debug)]
pub struct Shared {
    /// Zones of all networks, replaced as a whole.
    pub zones: ArcSwap<Zones>,
    /// The node's own name servers.
    pub upstream: Upstream,
}

/// Running resolver of one task.
#[derive(Debug)]
pub struct Server {
    client: Arc<ArcSwap<Client>>,
    /// Set to receive no more questions.
    finishing: watch::Sender<bool>,
    udp: JoinHandle<()>,
    tcp: JoinHandle<()>,
}

impl Server {
    /// Starts serving duplicates of `sockets`. Questions for other names than the cluster's are forwarded. Must be called
    /// within a tokio runtime.
    ///
    /// # Errors
    /// If the sockets can't be duplicated or registered with the runtime.
    pub fn start(
        sockets: &ResolverSockets,
        client: Client,
        shared: Arc<Shared>,
        forwarding: Forwarding,
    ) -> Result<Self> {
        let action = "serving a resolver's sockets";
        let mut fds = sockets.duplicate()?.into_iter();
        let (Some(udp), Some(tcp)) = (fds.next(), fds.next()) else {
            return Err(Error::Stopped);
        };
        let udp = udp_from(udp).map_err(Error::io(action))?;
        let tcp = tcp_from(tcp).map_err(Error::io(action))?;
        let client = Arc::new(ArcSwap::from_pointee(client));
        let resolver = Resolver {
            client: client.clone(),
            shared,
            forwarding: Arc::new(forwarding),
        };
        let finishing = watch::Sender::new(false);
        Ok(Self {
            client,
            udp: support::task::spawn(serve_udp(
                Arc::new(udp),
                resolver.clone(),
                finishing.subscribe(),
            )),
            tcp: support::task::spawn(serve_tcp(tcp, resolver, finishing.subscribe())),
            finishing,
        })
    }

    /// Replaces the client's names and networks.
    pub fn set_client(&self, client: Client) {
        if **self.client.load() != client {
            self.client.store(Arc::new(client));
        }
    }

    /// Leaves new questions to another process that holds the sockets, and answers the received ones within `limit`.
    pub async fn finish(self, limit: Duration) {
        self.finishing.send_replace(true);
        let _ = timeout(limit, self.finishing.closed()).await;
        self.stop().await;
    }

    /// Stops serving. Questions stay queued in the sockets while another process holds duplicates.
    pub async fn stop(self) {
        self.udp.abort();
        self.tcp.abort();
        let _ = self.udp.await;
        let _ = self.tcp.await;
    }
}

fn udp_from(fd: OwnedFd) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::from(fd);
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

fn tcp_from(fd: OwnedFd) -> io::Result<TcpListener> {
    let socket = std::net::TcpListener::from(fd);
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket)
}

#[derive(Debug, Clone)]
struct Resolver {
    client: Arc<ArcSwap<Client>>,
    shared: Arc<Shared>,
    forwarding: Arc<Forwarding>,
}

impl Resolver {
    fn reply(&self, packet: &[u8], transport: Transport) -> Reply {
        let (client, zones) = (self.client.load(), self.shared.zones.load());
        message::reply(
            packet,
            transport,
            |name| client.forward(&zones, name),
            |name| reverse_name(name).map_or(Lookup::NotLocal, |addr| client.reverse(&zones, addr)),
            |addr| client.ipv6(&zones, addr),
            |addrs| addrs.shuffle(&mut rand::rng()),
        )
    }

    /// Forwards a question, and returns the answer or a failure.
    async fn forward(&self, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        if matches!(*self.forwarding, Forwarding::Nowhere) {
            // After a failure, some clients don't try the name without their search domain.
            return message::no_such_name(packet);
        }
        let (upstream, client) = (&self.shared.upstream, self.client.load_full());
        let answer = upstream.ask(&client.name, packet, transport, &self.forwarding);
        answer.await.or_else(|| message::failure(packet))
    }
}

async fn serve_udp(
    socket: Arc<UdpSocket>,
    resolver: Resolver,
    mut finishing: watch::Receiver<bool>,
) {
    let mut forwarding = JoinSet::new();
    let mut buffer = vec![0; 4096];
    loop {
        let received = tokio::select! {
            received = socket.recv_from(&mut buffer) => received,
            Ok(()) = finishing.changed() => break,
        };
        let (n, from) = match received {
            Ok(received) => received,
            Err(e) => {
                tracing::debug!(error = %e, "receiving a DNS question failed");
                sleep(PAUSE).await;
                continue;
            }
        };
        while forwarding.try_join_next().is_some() {}
        let packet = buffer.get(..n).unwrap_or_default();
        let answer = match resolver.reply(packet, Transport::Udp) {
            Reply::Answer(answer) => Some(answer),
            Reply::Ignore => None,
            Reply::Forward => {
                let (socket, resolver) = (socket.clone(), resolver.clone());
                let packet = packet.to_vec();
                forwarding.spawn(async move {
                    if let Some(answer) = resolver.forward(&packet, Transport::Udp).await {
                        // Sending fails if the client is gone.
                        let _ = socket.send_to(&answer, from).await;
                    }
                });
                None
            }
        };
        if let Some(answer) = answer {
            let _ = socket.send_to(&answer, from).await;
        }
    }
    while forwarding.join_next().await.is_some() {}
}

async fn serve_tcp(
    listener: TcpListener,
    resolver: Resolver,
    mut finishing: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    loop {
        // At the limit, new clients wait in the backlog.
        while connections.len() >= CONNECTIONS_MAX {
            let _ = connections.join_next().await;
        }
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = finishing.changed() => break,
        };
        match accepted {
            Ok((stream, _)) => {
                let resolver = resolver.clone();
                connections.spawn(async move {
                    // Errors mean that the client is gone or too slow.
                    let _ = serve_stream(stream, &resolver).await;
                });
            }
            Err(e) => {
                tracing::debug!(error = %e, "accepting a DNS connection failed");
                sleep(PAUSE).await;
            }
        }
    }
    while connections.join_next().await.is_some() {}
}

async fn serve_stream(mut stream: TcpStream, resolver: &Resolver) -> io::Result<()> {
    loop {
        let packet = timeout(IDLE, async {
            let len = usize::from(stream.read_u16().await?);
            let mut packet = vec![0; len];
            stream.read_exact(&mut packet).await?;
            io::Result::Ok(packet)
        })
        .await??;
        let answer = match resolver.reply(&packet, Transport::Tcp) {
            Reply::Answer(answer) => Some(answer),
            Reply::Forward => resolver.forward(&packet, Transport::Tcp).await,
            Reply::Ignore => None,
        };
        let Some(answer) = answer else {
            return Ok(());
        };
        let len = u16::try_from(answer.len()).map_err(io::Error::other)?;
        let mut framed = len.to_be_bytes().to_vec();
        framed.extend_from_slice(&answer);
        timeout(IDLE, stream.write_all(&framed)).await??;
    }
}
