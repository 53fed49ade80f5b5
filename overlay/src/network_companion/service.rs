//! The work in the companion.

use super::{
    saved_names::{self, Version},
    settings::{Resolver, ResolverOf, Settings},
};
use crate::{
    ContainerLink, Error, NetworkId, Result, View,
    companion::{Entry, Service, Table},
    dns::{
        server::{Server, Shared},
        upstream::Upstream,
        zone::{self, NetZone},
    },
    ipv6_ports::Ipv6Port,
    linux::{HostThread, Ns, ResolverSockets},
};
use arc_swap::ArcSwap;
use std::{
    collections::BTreeMap,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::task::JoinSet;

/// Time that a resolver gets for the questions it has received, when another process takes over.
const HANDOVER: Duration = Duration::from_secs(5);

/// The service of the companion `clusterd-net`: published ports over IPv6, and names while the daemon is down.
#[derive(Debug)]
pub struct NetworkService {
    run_dir: PathBuf,
    served: BTreeMap<String, Served>,
    /// Absent while the daemon serves all resolvers.
    names: Option<Names>,
    /// Work in progress that accepts nothing new.
    finishing: JoinSet<()>,
}

#[derive(Debug)]
struct Served {
    entry: Arc<Entry>,
    /// Absent if they are unreadable.
    settings: Option<Settings>,
    port: Option<Ipv6Port>,
    server: Option<Server>,
}

#[derive(Debug)]
struct Names {
    shared: Arc<Shared>,
    view: View,
    version: Version,
}

impl Service for NetworkService {
    const NAME: &'static str = "clusterd-net";

    fn new(run_dir: &Path) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
            served: BTreeMap::new(),
            names: None,
            finishing: JoinSet::new(),
        }
    }

    /// Whatever fails to start is tried again with the next call.
    async fn update(&mut self, table: &Table) {
        while self.finishing.try_join_next().is_some() {}
        let is_changed = self.take_entries(table).await;
        let mut unattended = None;
        for (key, served) in &mut self.served {
            match &served.settings {
                Some(Settings::Port(target)) if served.port.is_none() => {
                    let socket = duplicate(&served.entry).ok().and_then(|mut fds| fds.pop());
                    served.port = socket.and_then(|socket| Ipv6Port::serve(socket, *target).ok());
                }
                Some(Settings::Resolver(resolver)) if !table.is_attended(key) => {
                    unattended = Some(resolver.resolv_conf.clone());
                }
                _ => {
                    if let Some(server) = served.server.take() {
                        self.finishing.spawn(server.finish(HANDOVER));
                    }
                }
            }
        }
        self.names = match unattended {
            Some(resolv_conf) => self.serve_names(table, resolv_conf, is_changed).ok(),
            None => None,
        };
    }

    async fn retire(mut self) {
        for served in self.served.into_values() {
            if let Some(port) = served.port {
                self.finishing.spawn(port.finish());
            }
            if let Some(server) = served.server {
                self.finishing.spawn(server.finish(HANDOVER));
            }
        }
        while self.finishing.join_next().await.is_some() {}
    }
}

impl NetworkService {
    /// Follows the table's entries. Returns true if they have changed.
    async fn take_entries(&mut self, table: &Table) -> bool {
        let mut is_changed = false;
        let mut known = std::mem::take(&mut self.served);
        for (key, entry) in &table.entries {
            let same = known
                .get(key)
                .is_some_and(|known| Arc::ptr_eq(&known.entry, entry));
            is_changed |= !same;
            let served = same
                .then(|| known.remove(key))
                .flatten()
                .unwrap_or_else(|| Served {
                    entry: entry.clone(),
                    settings: serde_json::from_str(&entry.settings).ok(),
                    port: None,
                    server: None,
                });
            self.served.insert(key.clone(), served);
        }
        is_changed |= !known.is_empty();
        for (key, old) in known {
            if let Some(port) = old.port {
                port.stop().await;
            }
            match old.server {
                Some(server) if table.entries.contains_key(&key) => {
                    drop(self.finishing.spawn(server.finish(HANDOVER)))
                }
                Some(server) => server.stop().await,
                None => {}
            }
            if matches!(old.settings, Some(Settings::Resolver(_))) {
                // Closing the owner of a resolver's rules blocks.
                self.finishing.spawn_blocking(move || drop(old.entry));
            }
        }
        is_changed
    }

    /// Serves the resolvers that no daemon attends, with the latest names.
    fn serve_names(
        &mut self,
        table: &Table,
        resolv_conf: PathBuf,
        is_changed: bool,
    ) -> Result<Names> {
        let version = saved_names::version(&self.run_dir);
        let names = match self.names.take() {
            Some(names) if names.version == version && !is_changed => names,
            Some(names) => self.load_names(names.shared, version),
            None => {
                let host = Arc::new(HostThread::start(Ns::current()?)?);
                let shared = Shared {
                    zones: ArcSwap::default(),
                    upstream: Upstream::new(resolv_conf, host),
                };
                self.load_names(Arc::new(shared), version)
            }
        };
        for (key, served) in &mut self.served {
            if let (Some(Settings::Resolver(resolver)), None) = (&served.settings, &served.server)
                && !table.is_attended(key)
            {
                served.server = start_server(resolver, &served.entry, &names).ok();
            }
        }
        Ok(names)
    }

    fn load_names(&self, shared: Arc<Shared>, version: Version) -> Names {
        let view = saved_names::load(&self.run_dir);
        let mut local: BTreeMap<&NetworkId, Vec<&ContainerLink>> = BTreeMap::new();
        for served in self.served.values() {
            let Some(Settings::Resolver(resolver)) = &served.settings else {
                continue;
            };
            if let Some(server) = &served.server {
                server.set_client(resolver.client(&view));
            }
            if let ResolverOf::Container(net) = &resolver.of {
                for link in net.local_links() {
                    local.entry(&link.network.id).or_default().push(link);
                }
            }
        }
        let mut zones = zone::zones(&view, None);
        for (id, links) in local {
            let zone = links
                .first()
                .map(|first| NetZone::local(&first.network, links.iter().copied()));
            zones.extend(zone.map(|zone| (id.clone(), zone)));
        }
        shared.zones.store(Arc::new(zones));
        Names {
            shared,
            view,
            version,
        }
    }
}

fn duplicate(entry: &Entry) -> io::Result<Vec<OwnedFd>> {
    entry.fds.iter().map(OwnedFd::try_clone).collect()
}

fn start_server(resolver: &Resolver, entry: &Entry, names: &Names) -> Result<Server> {
    let fds = duplicate(entry).map_err(Error::io("duplicating a resolver socket"))?;
    let (client, forwarding) = (
        resolver.client(&names.view),
        resolver.forwarding(&names.view)?,
    );
    Server::start(
        &ResolverSockets::from_fds(fds)?,
        client,
        names.shared.clone(),
        forwarding,
    )
}
