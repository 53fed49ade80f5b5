//! Checks the settings of a local network and chooses its subnet. Pure.

use super::types::NetworkSettings;
use crate::{Error, Result};
use ipnet::{Ipv4Net, Ipv6Net};
use overlay::plan::gateway_of;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Subnet of the default network if it is free, as in Docker.
pub(super) const DEFAULT_SUBNET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 17, 0, 0), 16);
/// Sources of all other subnets. They avoid the tasks' gateway pools, and the subnets that Docker takes first.
const POOLS: [Ipv4Net; 3] = [
    Ipv4Net::new_assert(Ipv4Addr::new(172, 26, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 15),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 128, 0), 18),
];
/// A bridge has at most 1023 ports.
const PREFIX_LEN: u8 = 22;
/// Smallest MTU of a link with IPv6, in bytes.
const IPV6_MTU_MIN: u32 = 1280;
const NAME_LEN_MAX: usize = 253;

/// Subnets in use, each with its user for error messages.
pub(super) type Taken = Vec<(Ipv4Net, String)>;

pub(super) fn overlap(a: Ipv4Net, b: Ipv4Net) -> bool {
    a.contains(&b.network()) || b.contains(&a.network())
}

pub(super) fn is_host_address(subnet: Ipv4Net, addr: Ipv4Addr) -> bool {
    subnet.network() < addr && addr < subnet.broadcast()
}

/// Returns the first host address with the subnet's prefix length.
pub(super) fn default_gateway(subnet: Ipv4Net) -> Ipv4Net {
    Ipv4Net::new_assert(gateway_of(subnet), subnet.prefix_len())
}

/// Returns the gateway of the first free subnet.
pub(super) fn free(preferred: Option<Ipv4Net>, taken: &Taken) -> Option<Ipv4Net> {
    let pooled = POOLS
        .into_iter()
        .filter_map(|pool| pool.subnets(PREFIX_LEN).ok())
        .flatten();
    preferred
        .into_iter()
        .chain(pooled)
        .find(|subnet| !taken.iter().any(|(other, _)| overlap(*subnet, *other)))
        .map(default_gateway)
}

/// Returns the gateway of a new network, with the prefix length of its subnet.
pub(super) fn gateway(settings: &NetworkSettings, taken: &Taken) -> Result<Ipv4Net> {
    let name = &settings.spec.name;
    check(settings).map_err(|reason| Error::Invalid(format!("network {name}: {reason}")))?;
    let Some(subnet) = settings.spec.subnet else {
        return free(None, taken).ok_or_else(|| {
            Error::Invalid(format!(
                "network {name}: no default subnet is free; remove unused networks, or use --subnet"
            ))
        });
    };
    if let Some((other, user)) = taken.iter().find(|(other, _)| overlap(subnet, *other)) {
        return Err(Error::Forbidden(format!(
            "network {name}: subnet {subnet} overlaps with {other} of {user}; choose another"
        )));
    }
    Ok(Ipv4Net::new_assert(
        settings.gateway.unwrap_or(gateway_of(subnet)),
        subnet.prefix_len(),
    ))
}

fn check(settings: &NetworkSettings) -> Result<(), String> {
    let spec = &settings.spec;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.- ".contains(c);
    if spec.name.len() > NAME_LEN_MAX
        || !spec.name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !spec.name.chars().all(is_allowed)
    {
        return Err(format!(
            "a name has up to {NAME_LEN_MAX} characters of [a-zA-Z0-9][a-zA-Z0-9_. -]"
        ));
    }
    check_ipv6(settings)?;
    if spec.internal && settings.separates {
        return Err("an internal network can't have enable_icc=false; use the network none".into());
    }
    if let Some(mtu) = spec.mtu.filter(|mtu| !(68..=65_535).contains(mtu)) {
        return Err(format!("MTU {mtu} is not between 68 and 65535"));
    }
    let mut addrs = settings.gateway.iter().chain(&spec.reserved);
    let Some(subnet) = spec.subnet else {
        return match addrs.next().is_some() || spec.ip_range.is_some() {
            true => Err("a gateway, an IP range and reserved addresses need a subnet".into()),
            false => Ok(()),
        };
    };
    if !(8..=30).contains(&subnet.prefix_len())
        || matches!(subnet.network().octets(), [0 | 127 | 224.., ..])
    {
        return Err(format!(
            "subnet {subnet} is unusable; use unicast addresses, from a /8 to a /30"
        ));
    }
    if let Some(addr) = addrs.find(|addr| !is_host_address(subnet, **addr)) {
        return Err(format!("{addr} is not a host address of {subnet}"));
    }
    match spec.ip_range.filter(|range| !subnet.contains(range)) {
        Some(range) => Err(format!("IP range {range} is not inside {subnet}")),
        None => Ok(()),
    }
}

/// Returns a unique local /64 for a network that names no IPv6 subnet.
pub(super) fn local_subnet6(random: u64) -> Ipv6Net {
    let prefix = 0xfd << 56 | random >> 8;
    Ipv6Net::new_assert(Ipv6Addr::from(u128::from(prefix) << 64), 64)
}

fn check_ipv6(settings: &NetworkSettings) -> Result<(), String> {
    let spec = &settings.spec;
    if spec.ipv6 && spec.mtu.is_some_and(|mtu| mtu < IPV6_MTU_MIN) {
        return Err(format!("IPv6 needs an MTU of at least {IPV6_MTU_MIN}"));
    }
    let Some(subnet) = spec.subnet6 else {
        return match settings.gateway6.is_some() || settings.ip_range6.is_some() {
            true => Err("an IPv6 gateway and an IPv6 range need an IPv6 subnet".into()),
            false => Ok(()),
        };
    };
    let first = subnet.network();
    if !(8..=126).contains(&subnet.prefix_len())
        || first.is_multicast()
        || first.is_unicast_link_local()
        || first.is_unspecified()
    {
        return Err(format!(
            "subnet {subnet} is unusable; use unicast addresses, from a /8 to a /126"
        ));
    }
    if let Some(addr) = settings.gateway6.filter(|addr| !subnet.contains(addr)) {
        return Err(format!("{addr} is not a host address of {subnet}"));
    }
    match settings.ip_range6.filter(|range| !subnet.contains(range)) {
        Some(range) => Err(format!("IP range {range} is not inside {subnet}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(subnet: &str, chosen: &str) -> String {
        let mut settings = NetworkSettings::default();
        settings.spec.name = "back".into();
        (settings.spec.subnet, settings.gateway) = (subnet.parse().ok(), chosen.parse().ok());
        let taken = vec![("172.26.1.0/24".parse().unwrap(), "network front".into())];
        gateway(&settings, &taken).map_or_else(|error| error.to_string(), |addr| addr.to_string())
    }

    #[test]
    fn subnets_are_free_and_contain_their_gateway() {
        for (subnet, chosen, expected) in [
            ("", "", "172.26.4.1/22"),
            ("10.5.0.0/24", "10.5.0.254", "10.5.0.254/24"),
            ("10.5.0.0/24", "10.5.0.255", "not a host address"),
            ("", "10.5.0.1", "need a subnet"),
            ("172.26.0.0/16", "", "of network front"),
            ("127.1.0.0/16", "", "unusable"),
            ("10.5.0.0/31", "", "unusable"),
        ] {
            let outcome = outcome(subnet, chosen);
            assert!(outcome.contains(expected), "{subnet}: {outcome}");
        }
    }
}
