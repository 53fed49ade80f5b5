//! Chooses the MAC address and the IPv6 address of a new link. Pure.

use super::types::{EndpointOptions, NetworkSettings, SHORT_ID_LEN};
use crate::{Error, Result};
use ipnet::{Ipv6AddrRange, Ipv6Net};
use overlay::{ContainerLink, LinkOptions, MacAddr, Segment, SegmentKind, plan::ipv6_of};
use std::net::{Ipv4Addr, Ipv6Addr};

/// Length of a container's whole id.
const ID_LEN: usize = 64;

/// A network, and the links to it with the names of their containers.
pub(super) struct Neighbours<'a> {
    pub network: &'a Segment,
    pub settings: &'a NetworkSettings,
    pub links: Vec<(&'a str, &'a ContainerLink)>,
}

impl Neighbours<'_> {
    /// Returns the settings of a new link with the address `addr`.
    pub fn options(&self, wanted: &EndpointOptions, addr: Ipv4Addr) -> Result<LinkOptions> {
        let mut options = LinkOptions {
            link_local: wanted.link_local.clone(),
            peer_aliases: wanted.links.clone(),
            ..LinkOptions::default()
        };
        for (peer, _) in &mut options.peer_aliases {
            // Only the beginning of an id is a name in DNS.
            if peer.len() == ID_LEN && peer.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                peer.truncate(SHORT_ID_LEN);
            }
        }
        if self.network.kind != SegmentKind::Overlay {
            options.mac = self.mac(wanted.mac, addr)?;
            options.addr6 = self.addr6(wanted.addr6, addr)?;
            return Ok(options);
        }
        let subnet6 = self.settings.spec.subnet6;
        options.addr6 =
            subnet6.map(|subnet| Ipv6Net::new_assert(ipv6_of(subnet, addr), subnet.prefix_len()));
        // A MAC address that follows from an IPv4 address was copied from `inspect`, not chosen.
        if wanted.mac.is_some_and(|mac| mac.origin().is_none())
            || wanted
                .addr6
                .is_some_and(|wanted| options.addr6.is_none_or(|own| own.addr() != wanted))
            || !wanted.link_local.is_empty()
        {
            return Err(Error::Invalid(format!(
                "on the overlay network {}, a container's other addresses follow from its IPv4 address; \
                 leave out --mac-address, --ip6 and --link-local-ip",
                self.network.name
            )));
        }
        Ok(options)
    }

    /// Returns true for a MAC address that this network has given to a container. Clients that replace or duplicate a
    /// container send it back.
    fn is_copied(&self, mac: MacAddr) -> bool {
        mac.origin()
            .is_some_and(|addr| self.network.gateway.contains(&addr))
    }

    /// Returns the MAC address, unless it is the one that follows from `addr`.
    fn mac(&self, wanted: Option<MacAddr>, addr: Ipv4Addr) -> Result<Option<MacAddr>> {
        let holder = |mac: MacAddr| {
            let link = self.links.iter().find(|(_, link)| link.mac() == mac);
            let is_gateway = mac == MacAddr::of(self.network.gateway.addr());
            link.map(|(name, _)| *name)
                .or(is_gateway.then_some("the gateway"))
        };
        let own = MacAddr::of(addr);
        match wanted.map(|mac| (mac, holder(mac))) {
            Some((mac, None)) => Ok(Some(mac).filter(|mac| *mac != own)),
            Some((mac, Some(holder))) if !self.is_copied(mac) => Err(self.in_use(mac, holder)),
            _ if holder(own).is_none() => Ok(None),
            // Another container has chosen the address that follows from `addr`.
            _ => {
                let [first, _, a, b, c, d] = own.0;
                let mut others = (0..=u8::MAX)
                    .rev()
                    .map(|second| MacAddr([first, second, a, b, c, d]));
                Ok(others.find(|mac| holder(*mac).is_none()))
            }
        }
    }

    fn addr6(&self, wanted: Option<Ipv6Addr>, addr: Ipv4Addr) -> Result<Option<Ipv6Net>> {
        let (name, settings) = (&self.network.name, self.settings);
        let Some(subnet) = settings.spec.subnet6.filter(|_| settings.spec.ipv6) else {
            return wanted.map_or(Ok(None), |wanted| {
                Err(Error::Invalid(format!(
                    "network {name} has no IPv6 subnet for {wanted}; create it with --ipv6 and --subnet"
                )))
            });
        };
        let gateway = settings.ipv6_gateway();
        let holder = |addr: Ipv6Addr| {
            let has_it =
                |link: &ContainerLink| link.options.addr6.is_some_and(|own| own.addr() == addr);
            let link = self.links.iter().find(|(_, link)| has_it(link));
            let is_gateway = addr == subnet.network() || Some(addr) == gateway;
            link.map(|(name, _)| *name)
                .or(settings
                    .reserved6
                    .contains(&addr)
                    .then_some("a reservation"))
                .or(is_gateway.then_some("the gateway"))
        };
        let chosen = match wanted.map(|wanted| (wanted, holder(wanted))) {
            Some((wanted, _)) if !subnet.contains(&wanted) => {
                return Err(Error::Invalid(format!(
                    "{wanted} is not a host address of network {name} ({subnet})"
                )));
            }
            Some((wanted, Some(holder))) => return Err(self.in_use(wanted, holder)),
            Some((wanted, None)) => wanted,
            None => {
                // An address that follows from the IPv4 address keeps its MAC address, so no neighbour cache becomes stale.
                let range = settings.ip_range6.unwrap_or(subnet);
                let derived = Some(ipv6_of(range, addr)).filter(|addr| range.contains(addr));
                let mut all = derived
                    .into_iter()
                    .chain(Ipv6AddrRange::new(range.network(), range.broadcast()));
                all.find(|addr| holder(*addr).is_none()).ok_or_else(|| {
                    Error::Failed(format!(
                        "network {name} has no free address in {range}; stop a container, or use a larger network"
                    ))
                })?
            }
        };
        Ok(Some(Ipv6Net::new_assert(chosen, subnet.prefix_len())))
    }

    fn in_use(&self, addr: impl std::fmt::Display, holder: &str) -> Error {
        Error::Forbidden(format!(
            "Address already in use: {addr} of network {} belongs to {holder}",
            self.network.name
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the MAC and IPv6 address of 10.5.0.3, or the error. The neighbour `db` has 10.5.0.2 and fd00::2.
    fn choose(kind: SegmentKind, subnet6: &str, db_mac: &str, mac: &str, addr6: &str) -> String {
        let network = Segment {
            id: overlay::NetworkId::new("back").unwrap(),
            name: "back".into(),
            kind,
            gateway: "10.5.0.1/24".parse().unwrap(),
            internal: false,
            mtu: None,
        };
        let mut settings = NetworkSettings::default();
        (settings.spec.ipv6, settings.spec.subnet6) = (true, subnet6.parse().ok());
        let db = ContainerLink {
            interface: "eth0".into(),
            network: network.clone(),
            addr: Ipv4Addr::new(10, 5, 0, 2),
            names: Vec::new(),
            options: LinkOptions {
                mac: db_mac.parse().ok(),
                addr6: "fd00::2/64".parse().ok(),
                ..LinkOptions::default()
            },
        };
        let wanted = EndpointOptions {
            mac: mac.parse().ok(),
            addr6: addr6.parse().ok(),
            ..EndpointOptions::default()
        };
        let neighbours = Neighbours {
            network: &network,
            settings: &settings,
            links: vec![("db", &db)],
        };
        let addr = Ipv4Addr::new(10, 5, 0, 3);
        match neighbours.options(&wanted, addr) {
            Ok(own) => format!("{} {:?}", own.mac.unwrap_or(MacAddr::of(addr)), own.addr6),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn no_two_links_of_a_network_have_one_mac_address() {
        let (own, chosen) = ("02:42:0a:05:00:03", "06:00:00:00:00:01");
        for (db_mac, mac, expected) in [
            ("", "", own),
            ("", chosen, chosen),
            (chosen, chosen, "belongs to db"),
            ("", "02:42:0a:05:00:02", own),
            ("", "02:42:0a:05:00:01", own),
            (own, "", "02:ff:0a:05:00:03"),
        ] {
            let outcome = choose(SegmentKind::Bridged, "", db_mac, mac, "");
            assert!(outcome.contains(expected), "{db_mac} {mac}: {outcome}");
        }
        assert!(choose(SegmentKind::Overlay, "", "", "02:42:0a:05:00:09", "").contains(own));
        assert!(choose(SegmentKind::Overlay, "", "", chosen, "").contains("leave out"));
    }

    #[test]
    fn an_ipv6_address_is_free_and_in_the_subnet() {
        for (subnet, addr6, expected) in [
            ("fd00::/64", "", "fd00::a05:3/64"),
            ("fd00::/120", "", "fd00::3/120"),
            ("fd00::/127", "", "no free address"),
            ("fd00::/64", "fd00::9", "fd00::9/64"),
            ("fd00::/64", "fd00::2", "belongs to db"),
            ("fd00::/64", "fd00::1", "the gateway"),
            ("fd00::/64", "fd01::9", "not a host address"),
            ("", "fd00::9", "no IPv6 subnet"),
        ] {
            let outcome = choose(SegmentKind::Bridged, subnet, "", "", addr6);
            assert!(outcome.contains(expected), "{subnet} {addr6}: {outcome}");
        }
    }
}
