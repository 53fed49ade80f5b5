//! The local networks, and the links and addresses of the running containers. Pure.

use super::link_options::Neighbours;
use super::subnets::{self, Taken};
use super::types::{EndpointOptions, NetworkInfo, NetworkSettings, UPLINK};
use crate::{Error, Result};
use overlay::{ContainerLink, ContainerNet, Segment, SegmentKind, TaskId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;

/// Number of freed addresses that are kept for the next start of their containers.
const RELEASED_MAX: usize = 128;

/// A link without its name inside the container.
pub(super) struct WantedLink {
    pub network: Segment,
    /// Absent for any free address.
    pub addr: Option<Ipv4Addr>,
    pub names: Vec<String>,
    pub options: EndpointOptions,
    /// Settings of the network. A link that exists already needs none.
    pub settings: NetworkSettings,
}

#[derive(Default)]
pub(super) struct Table {
    /// Networks by name.
    pub networks: BTreeMap<String, NetworkInfo>,
    pub attached: BTreeMap<TaskId, ContainerNet>,
    /// Freed addresses with their last container, the newest first.
    released: VecDeque<(TaskId, Ipv4Addr)>,
}

impl Table {
    /// Returns the networks that users see.
    pub fn list(&self) -> Vec<NetworkInfo> {
        let shown = self
            .networks
            .values()
            .filter(|network| network.name != UPLINK);
        shown
            .map(|network| NetworkInfo {
                in_use: self.links_on(&network.id).next().is_some(),
                ..network.clone()
            })
            .collect()
    }

    pub fn subnets(&self) -> Taken {
        self.networks
            .values()
            .filter_map(|network| {
                Some((
                    network.gateway?.trunc(),
                    format!("network {}", network.name),
                ))
            })
            .collect()
    }

    /// Returns the links to a network, with the names of their containers.
    pub fn links_on(&self, network: &str) -> impl Iterator<Item = (&str, &ContainerLink)> {
        let links = self
            .attached
            .values()
            .flat_map(|net| net.links.iter().map(|link| (net.name.as_str(), link)));
        links.filter(move |(_, link)| link.network.id.as_str() == network)
    }

    /// Frees a container's addresses and returns its settings.
    pub fn release(&mut self, id: &TaskId) -> Option<ContainerNet> {
        let net = self.attached.remove(id)?;
        for link in net.local_links() {
            self.released.push_front((id.clone(), link.addr));
        }
        self.released.truncate(RELEASED_MAX);
        Some(net)
    }

    /// Replaces the links of `net` and holds their addresses. Links that stay keep their interface and address.
    pub fn connect(&mut self, net: &mut ContainerNet, mut wanted: Vec<WantedLink>) -> Result<()> {
        if needs_uplink(&wanted)
            && let Some(uplink) = self.networks.get(UPLINK)
        {
            wanted.push(WantedLink {
                network: uplink.segment()?,
                addr: None,
                names: Vec::new(),
                options: EndpointOptions::default(),
                settings: uplink.settings.clone(),
            });
        }
        let mut links: Vec<ContainerLink> = Vec::new();
        for wanted in wanted {
            if let Some(other) = links
                .iter()
                .find(|other| subnets::overlap(other.network.gateway, wanted.network.gateway))
            {
                return Err(Error::Invalid(format!(
                    "the subnets of the networks {} and {} overlap; a container can join only one of them",
                    other.network.name, wanted.network.name
                )));
            }
            let (interface, addr, options) = match net
                .links
                .iter()
                .find(|old| old.network.id == wanted.network.id)
            {
                Some(old) => (old.interface.clone(), old.addr, old.options.clone()),
                None => {
                    let is_free = |name: &String| {
                        net.links
                            .iter()
                            .chain(&links)
                            .all(|link| link.interface != *name)
                    };
                    let interface = (0..u16::MAX)
                        .map(|number| format!("eth{number}"))
                        .find(is_free);
                    let addr = self.address(&net.id, &wanted)?;
                    let neighbours = Neighbours {
                        network: &wanted.network,
                        settings: &wanted.settings,
                        links: self.links_on(wanted.network.id.as_str()).collect(),
                    };
                    let options = neighbours.options(&wanted.options, addr)?;
                    (interface.unwrap_or_default(), addr, options)
                }
            };
            links.push(ContainerLink {
                interface,
                network: wanted.network,
                addr,
                names: wanted.names,
                options,
            });
        }
        net.links = links;
        self.attached.insert(net.id.clone(), net.clone());
        Ok(())
    }

    /// Prefers the container's last address, then one that wasn't used lately: peers may have cached it.
    fn address(&self, id: &TaskId, wanted: &WantedLink) -> Result<Ipv4Addr> {
        let Segment {
            name,
            gateway,
            kind,
            ..
        } = &wanted.network;
        if let (SegmentKind::Overlay, Some(granted)) = (kind, wanted.addr) {
            return Ok(granted);
        }
        let network = self
            .networks
            .get(name)
            .filter(|network| network.id == wanted.network.id.as_str());
        let network =
            network.ok_or_else(|| Error::NotFound(format!("network {name} not found")))?;
        let (spec, subnet) = (&network.settings.spec, gateway.trunc());
        let mut holders: BTreeMap<_, _> = self
            .links_on(&network.id)
            .map(|(holder, link)| (link.addr, holder))
            .collect();
        holders.extend(spec.reserved.iter().map(|addr| (*addr, "a reservation")));
        holders.insert(gateway.addr(), "the gateway");
        let is_free = |addr: &Ipv4Addr| {
            subnets::is_host_address(subnet, *addr) && !holders.contains_key(addr)
        };
        if let Some(addr) = wanted.addr {
            return Some(addr)
                .filter(is_free)
                .ok_or_else(|| match holders.get(&addr) {
                    Some(holder) => Error::Forbidden(format!(
                        "Address already in use: {addr} of network {name} belongs to {holder}"
                    )),
                    None => Error::Invalid(format!(
                        "{addr} is not a host address of network {name} ({subnet})"
                    )),
                });
        }
        let range = spec.ip_range.unwrap_or(subnet);
        let all = ipnet::Ipv4AddrRange::new(range.network(), range.broadcast());
        let own = self
            .released
            .iter()
            .filter(|(last, addr)| last == id && range.contains(addr));
        let recent: BTreeSet<_> = self.released.iter().map(|(_, addr)| addr).collect();
        let found = own
            .map(|(_, addr)| *addr)
            .chain(all.filter(|addr| !recent.contains(addr)))
            .chain(all)
            .find(is_free);
        found.ok_or_else(|| Error::Failed(format!("network {name} has no free address in {range}; stop a container, or use a larger network")))
    }
}

/// Returns true if only overlay networks allow connections to the outside. They have no gateway of their own.
fn needs_uplink(wanted: &[WantedLink]) -> bool {
    let mut open = wanted
        .iter()
        .filter(|link| !link.network.internal)
        .peekable();
    open.peek().is_some() && open.all(|link| link.network.kind == SegmentKind::Overlay)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::networks::types::Driver;

    /// Starts a container on a network with room for five, and returns the last byte of its address.
    fn start(table: &mut Table, name: &str, last: Option<u8>) -> Result<u8> {
        let mut network =
            NetworkInfo::predefined("small", Driver::Bridge, jiff::Timestamp::UNIX_EPOCH);
        network.gateway = "10.5.0.1/29".parse().ok();
        let wanted = WantedLink {
            network: network.segment()?,
            addr: last.map(|last| Ipv4Addr::new(10, 5, 0, last)),
            names: vec![],
            options: EndpointOptions::default(),
            settings: network.settings.clone(),
        };
        table.networks.insert(network.name.clone(), network);
        let mut net = ContainerNet {
            id: TaskId::new(name)?,
            name: name.into(),
            hostname: name.into(),
            links: vec![],
            ports: vec![],
            dns_servers: vec![],
        };
        table.connect(&mut net, vec![wanted])?;
        Ok(net.links[0].addr.octets()[3])
    }

    #[test]
    fn a_freed_address_returns_to_its_container_or_is_reused_last() {
        let (table, a) = (&mut Table::default(), TaskId::new("a").unwrap());
        assert_eq!(start(table, "a", None).unwrap(), 2);
        table.release(&a);
        assert_eq!(start(table, "b", None).unwrap(), 3);
        assert_eq!(start(table, "a", None).unwrap(), 2);
        table.release(&a);
        assert_eq!(
            ["c", "d", "e", "f"].map(|name| start(table, name, None).unwrap()),
            [4, 5, 6, 2]
        );
        for (last, expected) in [
            (None, "no free address"),
            (Some(3), "belongs to b"),
            (Some(1), "the gateway"),
            (Some(7), "not a host address"),
        ] {
            let error = start(table, "g", last).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
