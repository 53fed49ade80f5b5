//! Namespace of one container, with its local links and its resolver.

use super::host::Host;
use crate::{
    ContainerLink, ContainerNet, Result, SegmentKind,
    dns::{
        server::{Server, Shared},
        upstream::Forwarding,
        zone::Client,
    },
    linux::{
        Ns, PortReservation, ResolverSockets, Rtnl, add_link_local, announce_mac,
        configure_container_netns, create_link, delete_link, enable_hairpin, route_veth,
        set_gateway_route, set_mtu,
    },
    plan::{LinkState, PeerNs, local_bridge, local_veth},
};
use ipnet::Ipv4Net;
use std::{os::fd::OwnedFd, path::Path, sync::Arc};
use tokio::runtime::Handle;

#[derive(Debug)]
pub(super) struct Sandbox {
    pub ns: Ns,
    pub sockets: ResolverSockets,
    pub ports: Vec<PortReservation>,
    server: Option<Server>,
}

impl Sandbox {
    /// Creates a namespace at `path`, in place of any other. Blocks.
    pub fn create(path: &Path) -> Result<(Self, Rtnl)> {
        let rt = Handle::current();
        Ns::unmount(path)?;
        let (ns, (sockets, rtnl)) = Ns::create(path, || {
            configure_container_netns()?;
            Ok((ResolverSockets::bind_here()?, Rtnl::open_here(&rt)?))
        })?;
        Ok((
            Self {
                ns,
                sockets,
                ports: Vec::new(),
                server: None,
            },
            rtnl,
        ))
    }

    /// Opens the namespace of a running container, with the resolver's sockets that its shim kept.
    pub fn open(path: &Path, fds: Vec<OwnedFd>) -> Result<Self> {
        let ns = Ns::open(path)?;
        let sockets = match fds.is_empty() {
            true => ns.run(ResolverSockets::bind_here)?,
            false => ResolverSockets::from_fds(fds)?,
        };
        Ok(Self {
            ns,
            sockets,
            ports: Vec::new(),
            server: None,
        })
    }

    /// Changes the links from `old` to those of `net`. The overlay creates the links to its own networks.
    pub async fn set_links(
        &self,
        host: &Host,
        rtnl: &Rtnl,
        old: &[ContainerLink],
        net: &ContainerNet,
    ) -> Result<()> {
        let has = |links: &[ContainerLink], link: &ContainerLink| {
            links.iter().any(|other| {
                (&other.interface, &other.network.id, other.addr)
                    == (&link.interface, &link.network.id, link.addr)
            })
        };
        for link in old {
            if !has(&net.links, link) {
                delete_link(rtnl, &link.interface).await?;
            }
        }
        for link in &net.links {
            if link.is_local() && !has(old, link) {
                self.connect(host, rtnl, link).await?;
            }
        }
        let Some(uplink) = net.uplink() else {
            return Ok(());
        };
        if uplink.network.kind == SegmentKind::Bridged && !net.ports.is_empty() {
            enable_hairpin(&host.rtnl, &local_veth(uplink.addr)).await?;
        }
        set_gateway_route(rtnl, &uplink.interface, uplink.network.gateway.addr()).await
    }

    /// Gives the host's MTU to the links of networks that set none.
    pub async fn follow_mtu(&self, host: &Host, net: &ContainerNet) -> Result<()> {
        let rtnl = Rtnl::open(&self.ns)?;
        for link in net.local_links().filter(|link| link.network.mtu.is_none()) {
            set_mtu(&host.rtnl, &local_veth(link.addr), host.mtu()).await?;
            set_mtu(&rtnl, &link.interface, host.mtu()).await?;
        }
        Ok(())
    }

    async fn connect(&self, host: &Host, rtnl: &Rtnl, link: &ContainerLink) -> Result<()> {
        let network = &link.network;
        let (bridge, prefix_len) = match network.kind {
            SegmentKind::Bridged => (
                Some(local_bridge(&network.id)),
                network.gateway.prefix_len(),
            ),
            _ => (None, 32),
        };
        let state = LinkState {
            peer_ns: PeerNs::Host,
            peer: local_veth(link.addr),
            mac: link.mac().0,
            mtu: network.mtu.unwrap_or_else(|| host.mtu()),
            addr: Ipv4Net::new(link.addr, prefix_len).ok(),
            addr6: link.options.addr6,
        };
        create_link(
            &host.rtnl,
            bridge.as_deref(),
            rtnl,
            &self.ns,
            &link.interface,
            &state,
        )
        .await?;
        for addr in &link.options.link_local {
            add_link_local(rtnl, &self.ns, &link.interface, *addr).await?;
        }
        if link.options.mac.is_some() {
            announce_mac(rtnl, &self.ns, &link.interface, state.mac).await?;
        }
        if bridge.is_none() {
            route_veth(&host.rtnl, &state.peer, network.gateway.addr(), link.addr).await?;
            host.configure_link(state.peer).await?;
        }
        Ok(())
    }

    /// Starts the resolver for these settings, in place of the running one.
    pub async fn start_resolver(&mut self, net: &ContainerNet, dns: &Arc<Shared>) -> Result<()> {
        self.stop_resolver().await;
        let forwarding = Forwarding::of_container(net, self.ns.clone());
        self.server = Some(Server::start(
            &self.sockets,
            Client::of_container(net),
            dns.clone(),
            forwarding,
        )?);
        Ok(())
    }

    pub async fn stop_resolver(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().await;
        }
    }
}
