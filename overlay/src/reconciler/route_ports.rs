//! The host's ports that the proxy serves.

use super::state::State;
use crate::{
    Protocol, PublishedPort, TakenPort,
    companion::Entry,
    linux::{UNKNOWN_HOLDER, listen_tcp, port_user, stop_listening},
    proxy_companion::settings::{PORT, entry_of},
};
use message::Command;
use message::Message;
use message::message;
use proxy::Scheme;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::OwnedFd,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// Time until a port is tried again that another program has.
const RETRY: Duration = Duration::from_secs(3);
/// Time after which the holder of such a port is looked up again.
const HOLDER_AGE_MAX: Duration = Duration::from_secs(60);
/// The port that gets TLS.
const HTTPS_PORT: u16 = 443;

type Entries = BTreeMap<String, Arc<Entry>>;

/// Ports that the proxy lacks.
#[derive(Default)]
pub(super) struct RoutePorts {
    /// Holder of each address, and the time when it was found. Finding it reads the descriptors of all processes.
    taken: BTreeMap<SocketAddr, (String, Instant)>,
}

fn addresses(port: u16) -> [SocketAddr; 2] {
    [
        (Ipv4Addr::UNSPECIFIED, port).into(),
        (Ipv6Addr::UNSPECIFIED, port).into(),
    ]
}

fn key(addr: SocketAddr) -> String {
    format!("{PORT}{addr}")
}

impl RoutePorts {
    /// Closes and removes the listeners of all other ports.
    pub fn close_others(&mut self, entries: &mut Entries, ports: &BTreeSet<u16>) {
        let kept: Vec<String> = ports
            .iter()
            .flat_map(|port| addresses(*port))
            .map(key)
            .collect();
        let closed = entries.extract_if(.., |key, _| key.starts_with(PORT) && !kept.contains(key));
        closed.for_each(|(_, entry)| entry.fds.iter().for_each(stop_listening));
        self.taken.retain(|addr, _| ports.contains(&addr.port()));
    }

    /// Returns one text for each port.
    pub fn problems(&self) -> impl Iterator<Item = Message> {
        let holders = self
            .taken
            .iter()
            .map(|(addr, (holder, _))| (addr.port(), holder));
        BTreeMap::from_iter(holders)
            .into_iter()
            .map(|(port, holder)| {
                message!(
                    "port {port}/tcp is in use by {holder}";
                    "stop that,";
                    "or keep routes off this node with {command}" => any_route_constraint()
                )
            })
    }
}

impl State {
    /// Adds the listeners that `entries` lacks, as far as their ports are free.
    pub async fn open_route_ports(&mut self, entries: &mut Entries, ports: &BTreeSet<u16>) {
        for addr in ports.iter().flat_map(|port| addresses(*port)) {
            if entries.contains_key(&key(addr))
                || addr.is_ipv6() && !self.context.params.kernel.has_ipv6
            {
                continue;
            }
            let known = self.routes.ports.taken.remove(&addr);
            if known.is_none() {
                // The other companion may not have closed a port that was published until now.
                self.companion.settle().await;
            }
            let known = known.filter(|(_, found)| found.elapsed() < HOLDER_AGE_MAX);
            let found = known
                .as_ref()
                .map_or_else(Instant::now, |(_, found)| *found);
            match self
                .listen_on_host(addr, known.map(|(holder, _)| holder))
                .await
            {
                Ok(fd) => {
                    let scheme = match addr.port() {
                        HTTPS_PORT => Scheme::Https,
                        _ => Scheme::Http,
                    };
                    let settings = serde_json::to_string(&scheme).unwrap_or_default();
                    entries.insert(key(addr), Arc::new(entry_of(settings, fd)));
                }
                Err(holder) => {
                    self.routes.ports.taken.insert(addr, (holder, found));
                    self.next_resync = self.next_resync.min(Instant::now() + RETRY);
                }
            }
        }
    }

    /// Returns those of these ports that the proxy couldn't have.
    pub async fn taken_route_ports(&self, ports: Vec<u16>) -> Vec<TakenPort> {
        let (entries, mut taken) = (self.routes.entries(), Vec::new());
        for port in ports {
            for addr in addresses(port) {
                if entries.contains_key(&key(addr))
                    || addr.is_ipv6() && !self.context.params.kernel.has_ipv6
                {
                    continue;
                }
                if let Err(holder) = self.listen_on_host(addr, None).await {
                    taken.push(TakenPort {
                        protocol: Protocol::Tcp,
                        port,
                        holder,
                    });
                    break;
                }
            }
        }
        taken
    }

    /// Opens a listener, or returns the holder of its port. `known` spares the search for that.
    async fn listen_on_host(
        &self,
        addr: SocketAddr,
        known: Option<String>,
    ) -> Result<OwnedFd, String> {
        if let Some(holder) = self.port_publisher(addr.port()) {
            return Err(holder);
        }
        let listen = move || {
            listen_tcp(addr).map_err(|error| match error.kind() {
                io::ErrorKind::AddrInUse => known
                    .or_else(|| port_user(Protocol::Tcp, addr.port()))
                    .unwrap_or_else(|| UNKNOWN_HOLDER.into()),
                _ => format!("the system ({error})"),
            })
        };
        let listened = self.context.thread.run(listen).await;
        listened.unwrap_or_else(|_| Err(UNKNOWN_HOLDER.into()))
    }

    /// Returns the service, task or container whose rules lead a port elsewhere.
    fn port_publisher(&self, published: u16) -> Option<String> {
        let protocol = Protocol::Tcp;
        if self.ingress.is_open(&(protocol, published)) {
            return Some(format!("a service (see {})", Command::service_ls()));
        }
        let is_it = |port: &PublishedPort| (port.protocol, port.published) == (protocol, published);
        if let Some(task) = self
            .locals()
            .find(|local| local.net.ports.iter().any(is_it))
        {
            let name = task
                .net
                .names
                .first()
                .map_or(task.net.id.as_str(), String::as_str);
            return Some(format!("task {name}"));
        }
        let port = PublishedPort {
            protocol,
            published,
            target: published,
        };
        self.local.as_ref()?.registry.container_with(&port.into())
    }
}
