//! Reads the kernel's network state.

use super::{link, rtnl::Rtnl};
use crate::{
    Result,
    plan::{
        BRIDGE, FIRST_IF, GATEWAY_BRIDGE, GATEWAY_PORT_PREFIX, HOST_VETH_PREFIX, HostState,
        INGRESS_IF, LinkState, Mac, NetworkState, SharedLink, TaskNetState, VXLAN, Vxlan,
    },
};
use ipnet::Ipv4Net;
use netlink_packet_route::{
    AddressFamily,
    address::AddressAttribute,
    link::{InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
    neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourState},
    route::{RouteAddress, RouteAttribute, RouteHeader, RouteMetric, RouteType},
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// Length of the names of the host's ends of gateway links.
const HOST_VETH_LEN: usize = 15;

/// Properties of a link that the overlay reads.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub index: u32,
    pub name: String,
    pub kind: Option<InfoKind>,
    pub up: bool,
    pub controller: Option<u32>,
    pub mac: Option<Mac>,
    pub mtu: u32,
    vxlan: Vec<InfoVxlan>,
}

impl From<LinkMessage> for Link {
    fn from(message: LinkMessage) -> Self {
        let mut link = Self {
            index: message.header.index,
            name: String::new(),
            kind: None,
            up: message.header.flags.contains(LinkFlags::Up),
            controller: None,
            mac: None,
            mtu: 0,
            vxlan: Vec::new(),
        };
        for attribute in message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => link.name = name,
                LinkAttribute::Controller(index) => link.controller = Some(index),
                LinkAttribute::Mtu(mtu) => link.mtu = mtu,
                LinkAttribute::Address(mac) => link.mac = mac.try_into().ok(),
                LinkAttribute::LinkInfo(infos) => {
                    for info in infos {
                        match info {
                            LinkInfo::Kind(kind) => link.kind = Some(kind),
                            LinkInfo::Data(InfoData::Vxlan(data)) => link.vxlan = data,
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
        }
        link
    }
}

impl Link {
    fn is_host_veth(&self) -> bool {
        self.kind == Some(InfoKind::Veth)
            && self.name.starts_with(HOST_VETH_PREFIX)
            && self.name.len() == HOST_VETH_LEN
    }

    fn is_port_of(&self, bridge: Option<u32>) -> bool {
        self.up && bridge.is_some() && self.controller == bridge
    }

    pub fn as_vxlan(&self) -> Vxlan {
        let mut vxlan = Vxlan {
            vni: 0,
            local: Ipv4Addr::UNSPECIFIED,
            port: 0,
            mtu: self.mtu,
        };
        for info in &self.vxlan {
            match info {
                InfoVxlan::Id(vni) => vxlan.vni = *vni,
                InfoVxlan::Local(addr) => vxlan.local = *addr,
                InfoVxlan::Port(port) => vxlan.port = *port,
                _ => {}
            }
        }
        vxlan
    }
}

pub(super) async fn links(rtnl: &Rtnl) -> Result<Vec<Link>> {
    let dump = || rtnl.link().dump().execute();
    let messages = rtnl.list("listing links", dump).await?;
    Ok(messages.into_iter().map(Link::from).collect())
}

/// Lists IPv4 addresses with the index of their link.
pub(super) async fn addresses(rtnl: &Rtnl) -> Result<Vec<(u32, Ipv4Net)>> {
    let all = addresses_and_peers(rtnl).await?;
    Ok(all.into_iter().map(|(at, own, _)| (at, own)).collect())
}

/// Lists IPv4 addresses with the index of their link and their peer, which is the address itself except on
/// point-to-point links.
async fn addresses_and_peers(rtnl: &Rtnl) -> Result<Vec<(u32, Ipv4Net, Ipv4Addr)>> {
    let dump = || {
        rtnl.address()
            .dump()
            .match_family(AddressFamily::Inet)
            .execute()
    };
    let mut found = Vec::new();
    for message in rtnl.list("listing addresses", dump).await? {
        let (mut own, mut peer) = (None, None);
        for attribute in &message.attributes {
            match attribute {
                AddressAttribute::Local(IpAddr::V4(addr)) => own = Some(*addr),
                AddressAttribute::Address(IpAddr::V4(addr)) => peer = Some(*addr),
                _ => {}
            }
        }
        if let Some(own) = own.or(peer)
            && let Ok(net) = Ipv4Net::new(own, message.header.prefix_len)
        {
            found.push((message.header.index, net, peer.unwrap_or(own)));
        }
    }
    Ok(found)
}

struct Route {
    to: Ipv4Net,
    via: Option<Ipv4Addr>,
    out: Option<u32>,
    mtu: Option<u32>,
    is_in_main_table: bool,
}

async fn routes(rtnl: &Rtnl) -> Result<Vec<Route>> {
    let dump = || {
        rtnl.route()
            .dump()
            .match_family(AddressFamily::Inet)
            .execute()
    };
    let mut found = Vec::new();
    for message in rtnl.list("listing routes", dump).await? {
        // Skips the local table, which holds the host's own addresses. Their links' routes cover these.
        let header = &message.header;
        if header.kind != RouteType::Unicast {
            continue;
        }
        let (mut to, mut via, mut out) = (Ipv4Addr::UNSPECIFIED, None, None);
        let mut mtu = None;
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Metrics(metrics) => mtu = metrics.iter().find_map(as_mtu),
                RouteAttribute::Destination(RouteAddress::Inet(addr)) => to = *addr,
                RouteAttribute::Gateway(RouteAddress::Inet(addr)) => via = Some(*addr),
                RouteAttribute::Oif(index) => out = Some(*index),
                _ => {}
            }
        }
        if let Ok(to) = Ipv4Net::new(to, header.destination_prefix_length) {
            found.push(Route {
                to,
                via,
                out,
                mtu,
                is_in_main_table: header.table == RouteHeader::RT_TABLE_MAIN,
            });
        }
    }
    Ok(found)
}

fn as_mtu(metric: &RouteMetric) -> Option<u32> {
    match metric {
        RouteMetric::Mtu(mtu) => Some(*mtu),
        _ => None,
    }
}

/// Returns the host's routes, without those of the overlay's own links.
///
/// # Errors
/// If netlink fails.
pub async fn host_routes(rtnl: &Rtnl) -> Result<Vec<Ipv4Net>> {
    let ours: Vec<_> = links(rtnl)
        .await?
        .into_iter()
        .filter(|l| [GATEWAY_BRIDGE, INGRESS_IF].contains(&l.name.as_str()) || l.is_host_veth())
        .map(|l| l.index)
        .collect();
    Ok(routes(rtnl)
        .await?
        .into_iter()
        .filter(|route| route.out.is_none_or(|out| !ours.contains(&out)))
        .map(|route| route.to)
        .collect())
}

/// Returns the smallest MTU in bytes of the links with a default route, or with one of the halves that VPNs replace it
/// with.
///
/// # Errors
/// If netlink fails.
pub async fn default_route_mtu(rtnl: &Rtnl) -> Result<Option<u32>> {
    let routes = routes(rtnl).await?.into_iter();
    let uplinks: Vec<u32> = routes
        .filter_map(|route| route.out.filter(|_| route.to.prefix_len() <= 1))
        .collect();
    let links = links(rtnl).await?.into_iter();
    Ok(links
        .filter(|link| link.name != INGRESS_IF)
        .filter_map(|link| uplinks.contains(&link.index).then_some(link.mtu))
        .min())
}

/// Reads the overlay's links in the host's namespace. Doesn't read published ports.
///
/// # Errors
/// If netlink fails.
pub async fn read_host_links(rtnl: &Rtnl) -> Result<HostState> {
    let links = links(rtnl).await?;
    let bridge = links
        .iter()
        .find(|l| l.name == GATEWAY_BRIDGE && l.kind == Some(InfoKind::Bridge));
    let addresses = addresses_and_peers(rtnl).await?;
    let addr_of = |link: &Link| addresses.iter().find(|(at, ..)| *at == link.index);
    Ok(HostState {
        gateway: bridge
            .filter(|bridge| bridge.up)
            .and_then(|bridge| addr_of(bridge).map(|(_, own, _)| *own)),
        veths: links
            .iter()
            .filter(|l| l.is_host_veth())
            .map(|l| {
                let peer = addr_of(l).filter(|_| l.up).map(|(_, _, peer)| *peer);
                (l.name.clone(), peer)
            })
            .collect(),
        rules: None,
    })
}

/// Reads a network's namespace.
///
/// # Errors
/// If netlink fails.
pub async fn read_network(rtnl: &Rtnl) -> Result<NetworkState> {
    let links = links(rtnl).await?;
    let bridge = links
        .iter()
        .find(|l| l.name == BRIDGE && l.kind == Some(InfoKind::Bridge));
    let index = bridge.map(|bridge| bridge.index);
    let mut state = NetworkState {
        bridge: bridge.is_some_and(|bridge| bridge.up),
        ports: links
            .iter()
            .filter(|l| l.kind == Some(InfoKind::Veth) && !l.name.starts_with(GATEWAY_PORT_PREFIX))
            .map(|l| (l.name.clone(), l.is_port_of(index)))
            .collect(),
        ..NetworkState::default()
    };
    let vxlan = links
        .iter()
        .find(|l| l.name == VXLAN && l.kind == Some(InfoKind::Vxlan));
    if let Some(link) = vxlan {
        state.vxlan = Some((link.as_vxlan(), link.is_port_of(index)));
        state.fdb = read_fdb(rtnl, link.index).await?;
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let neigh = read_neigh(rtnl, link.index, family).await?;
            state.neigh.extend(neigh);
        }
    }
    Ok(state)
}

async fn read_fdb(rtnl: &Rtnl, port: u32) -> Result<BTreeMap<Mac, Ipv4Addr>> {
    let dump = || {
        rtnl.neighbour()
            .dump()
            .match_family(AddressFamily::Bridge)
            .execute()
    };
    let mut fdb = BTreeMap::new();
    for message in rtnl.list("listing forwarding entries", dump).await? {
        if message.header.ifindex != port || !message.header.flags.contains(NeighbourFlags::Own) {
            continue;
        }
        let (mut mac, mut node) = (None, None);
        for attribute in message.attributes {
            match attribute {
                NeighbourAttribute::LinkLayerAddress(bytes) => mac = Mac::try_from(bytes).ok(),
                NeighbourAttribute::Destination(NeighbourAddress::Inet(addr)) => node = Some(addr),
                NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                    node = <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from);
                }
                _ => {}
            }
        }
        if let (Some(mac), Some(node)) = (mac, node) {
            fdb.insert(mac, node);
        }
    }
    Ok(fdb)
}

/// Returns the permanent neighbours of a link, of one address family.
pub(super) async fn read_neigh(
    rtnl: &Rtnl,
    port: u32,
    family: AddressFamily,
) -> Result<BTreeMap<IpAddr, Mac>> {
    let dump = || rtnl.neighbour().dump().match_family(family).execute();
    let mut neigh = BTreeMap::new();
    for message in rtnl.list("listing neighbours", dump).await? {
        let header = &message.header;
        if header.ifindex != port || header.state != NeighbourState::Permanent {
            continue;
        }
        let (mut mac, mut addr) = (None, None);
        for attribute in message.attributes {
            match attribute {
                NeighbourAttribute::LinkLayerAddress(bytes) => mac = Mac::try_from(bytes).ok(),
                NeighbourAttribute::Destination(NeighbourAddress::Inet(a)) => {
                    addr = Some(a.into());
                }
                NeighbourAttribute::Destination(NeighbourAddress::Inet6(a)) => {
                    addr = Some(a.into());
                }
                _ => {}
            }
        }
        if let (Some(mac), Some(addr)) = (mac, addr) {
            neigh.insert(addr, mac);
        }
    }
    Ok(neigh)
}

/// Reads a task's namespace. Covers only the links in `desired`, because a container may create its own. Doesn't read
/// virtual addresses, and assumes that everything outside the namespace is as desired.
///
/// # Errors
/// If netlink fails.
pub async fn read_task(rtnl: &Rtnl, desired: &TaskNetState) -> Result<TaskNetState> {
    let (links, addresses) = (links(rtnl).await?, addresses(rtnl).await?);
    let mut state = TaskNetState::default();
    for link in links.iter().filter(|l| l.kind == Some(InfoKind::Veth)) {
        let (Some(expected), Some(mac)) = (desired.links.get(&link.name), link.mac) else {
            continue;
        };
        let mut of_link = addresses.iter().filter(|(index, _)| *index == link.index);
        let addr = of_link.find(|(_, addr)| link.up && Some(*addr) == expected.addr);
        state.links.insert(
            link.name.clone(),
            LinkState {
                mac,
                mtu: expected.mtu.max(link.mtu),
                addr: addr.map(|(_, addr)| *addr),
                ..expected.clone()
            },
        );
    }
    let mut routes = routes(rtnl).await?;
    routes.retain(|route| route.is_in_main_table);
    let default = routes.iter().find(|route| route.to.prefix_len() == 0);
    state.gateway = default.and_then(|route| route.via);
    let shared = desired.shared_link.clone();
    state.shared_link = shared.filter(|shared| has_subnet_route(shared, &links, &routes));
    Ok(state)
}

/// Returns true if a task's route to its first network has the right MTU.
fn has_subnet_route(shared: &SharedLink, links: &[Link], routes: &[Route]) -> bool {
    let Some(link) = links.iter().find(|link| link.name == FIRST_IF) else {
        return false;
    };
    routes.iter().any(|route| {
        route.to == shared.inner.trunc()
            && route.out == Some(link.index)
            && route.mtu == shared.route_mtu(link.mtu)
    })
}

/// Returns the first IPv4 address of a link.
///
/// # Errors
/// If netlink fails.
pub async fn address_of(rtnl: &Rtnl, name: &str) -> Result<Option<Ipv4Net>> {
    let Some(index) = link::find(rtnl, name).await? else {
        return Ok(None);
    };
    Ok(addresses(rtnl)
        .await?
        .into_iter()
        .find_map(|(at, addr)| (at == index).then_some(addr)))
}
