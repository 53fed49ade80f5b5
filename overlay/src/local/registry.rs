//! The attached containers and their names, and the data that local networks and the overlay exchange.

use crate::{
    ContainerNet, PortBinding, Protocol, Segment, TaskId, View,
    dns::{
        server::Shared,
        upstream::Upstream,
        zone::{NetZone, Zones},
    },
    linux::Ns,
};
use arc_swap::ArcSwap;
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;

/// A container with links to overlay networks.
#[derive(Debug, Clone)]
pub(crate) struct Guest {
    pub net: Arc<ContainerNet>,
    pub ns: Ns,
}

/// Settings of each guest that the overlay has worked on, with the cause if it failed.
pub(crate) type GuestResults = BTreeMap<TaskId, (Arc<ContainerNet>, Result<(), String>)>;

#[derive(Debug)]
pub(crate) struct Registry {
    tables: Mutex<Tables>,
    pub dns: Arc<Shared>,
    pub guests: watch::Sender<BTreeMap<TaskId, Guest>>,
    pub guest_results: watch::Sender<GuestResults>,
    /// This node's advertise address and the overlay's view. Absent outside a cluster.
    pub view: watch::Sender<Option<(Ipv4Addr, Arc<View>)>>,
    /// This node's advertise address, if it is behind 1:1 NAT.
    pub nat_addr: watch::Sender<Option<Ipv4Addr>>,
}

#[derive(Debug, Default)]
struct Tables {
    containers: BTreeMap<TaskId, Arc<ContainerNet>>,
    local_zones: Zones,
    overlay_zones: Arc<Zones>,
    /// Holders of the ports that the overlay publishes.
    overlay_ports: BTreeMap<(Protocol, u16), String>,
}

impl Registry {
    pub fn new(upstream: Upstream) -> Self {
        Self {
            tables: Mutex::default(),
            dns: Arc::new(Shared {
                zones: ArcSwap::default(),
                upstream,
            }),
            guests: watch::Sender::default(),
            guest_results: watch::Sender::default(),
            view: watch::Sender::default(),
            nat_addr: watch::Sender::default(),
        }
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn containers(&self) -> Vec<Arc<ContainerNet>> {
        self.tables().containers.values().cloned().collect()
    }

    /// Adds, replaces or removes a container with its names. Returns its earlier settings.
    pub fn set(&self, id: &TaskId, net: Option<Arc<ContainerNet>>) -> Option<Arc<ContainerNet>> {
        let mut tables = self.tables();
        let old = match &net {
            Some(net) => tables.containers.insert(id.clone(), net.clone()),
            None => tables.containers.remove(id),
        };
        for link in old.iter().chain(&net).flat_map(|net| net.local_links()) {
            tables.update_zone(&link.network);
        }
        self.publish_zones(&tables);
        old
    }

    /// Replaces the names and ports of the overlay.
    pub fn set_overlay(&self, zones: Arc<Zones>, ports: BTreeMap<(Protocol, u16), String>) {
        let mut tables = self.tables();
        tables.overlay_ports = ports;
        tables.overlay_zones = zones;
        self.publish_zones(&tables);
    }

    /// Returns the container, task or service that publishes a port.
    pub fn port_holder(&self, port: &PortBinding) -> Option<String> {
        self.container_with(port).or_else(|| {
            self.tables()
                .overlay_ports
                .get(&(port.protocol, port.host_port))
                .cloned()
        })
    }

    /// Returns the container that publishes a port, as `container NAME`.
    pub fn container_with(&self, port: &PortBinding) -> Option<String> {
        let tables = self.tables();
        let holder = tables
            .containers
            .values()
            .find(|net| net.ports.iter().any(|own| own.collides_with(port)));
        holder.map(|net| format!("container {}", net.name))
    }

    fn publish_zones(&self, tables: &Tables) {
        let mut zones = Zones::clone(&tables.overlay_zones);
        zones.extend(tables.local_zones.clone());
        self.dns.zones.store(Arc::new(zones));
    }
}

impl Tables {
    fn update_zone(&mut self, network: &Segment) {
        let links = self.containers.values().flat_map(|net| &net.links);
        let mut links = links
            .filter(|link| link.network.id == network.id)
            .peekable();
        match links.peek() {
            Some(_) => self
                .local_zones
                .insert(network.id.clone(), NetZone::local(network, links)),
            None => self.local_zones.remove(&network.id),
        };
    }
}
