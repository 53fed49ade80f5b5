//! Subnet and addresses of the node-local network between tasks and the host.

use crate::Error;
use ipnet::Ipv4Net;
use std::{collections::BTreeSet, net::Ipv4Addr};

/// Checks a pool that the administrator has chosen. It may be a part of a wider route, such as that of a VPN, but must not
/// contain a route or the node's address `own`.
///
/// # Errors
/// [`Error::NoGatewayPool`] if it does.
pub fn check_pool(pool: Ipv4Net, routes: &[Ipv4Net], own: Ipv4Addr) -> Result<Ipv4Net, Error> {
    let inside = routes.iter().copied().chain([own.into()]);
    let inside: Vec<_> = inside.filter(|route| pool.contains(route)).collect();
    choose_pool(&[pool], &inside)
}

/// Returns the first candidate subnet that overlaps none of the host's routes. Ignores the default route, and the two
/// halves that VPNs replace it with.
///
/// # Errors
/// [`Error::NoGatewayPool`] if all overlap.
pub fn choose_pool(candidates: &[Ipv4Net], routes: &[Ipv4Net]) -> Result<Ipv4Net, Error> {
    let overlaps = |a: &Ipv4Net, b: &Ipv4Net| {
        b.prefix_len() > 1 && (a.contains(&b.network()) || b.contains(&a.network()))
    };
    candidates
        .iter()
        .find(|pool| !routes.iter().any(|route| overlaps(pool, route)))
        .map(Ipv4Net::trunc)
        .ok_or_else(|| {
            let list = |nets: &mut dyn Iterator<Item = &Ipv4Net>| {
                nets.map(ToString::to_string).collect::<Vec<_>>().join(", ")
            };
            Error::NoGatewayPool {
                pools: list(&mut candidates.iter()),
                routes: list(
                    &mut routes
                        .iter()
                        .filter(|route| candidates.iter().any(|pool| overlaps(pool, route))),
                ),
            }
        })
}

/// Maximum number of routes that a node reports.
const REPORTED_ROUTES_MAX: usize = 64;

/// Returns the routes to private networks, without those that others cover. The largest come first.
#[must_use]
pub fn private_routes(routes: &[Ipv4Net]) -> Vec<Ipv4Net> {
    let shared = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
    let is_private = |net: &&Ipv4Net| {
        let first = net.network();
        net.prefix_len() > 0 && (first.is_private() || shared.contains(&first))
    };
    let routes: Vec<Ipv4Net> = routes.iter().filter(is_private).copied().collect();
    let mut routes = Ipv4Net::aggregate(&routes);
    routes.sort_by_key(|net| (net.prefix_len(), *net));
    routes.truncate(REPORTED_ROUTES_MAX);
    routes
}

/// Returns the gateway bridge's own address in a pool, which is the first host address.
#[must_use]
pub fn gateway_of(pool: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(pool.network()).saturating_add(1))
}

/// Returns a free address of the pool. The search starts behind `after`, so that an address just freed isn't reused
/// at once: the host may still track connections of its last holder.
///
/// # Errors
/// [`Error::GatewayPoolFull`] if there is none.
pub fn next_address(
    pool: Ipv4Net,
    used: &BTreeSet<Ipv4Addr>,
    after: Ipv4Addr,
) -> Result<Ipv4Addr, Error> {
    // Excludes the network's own address, the bridge's and the broadcast address.
    let first = u32::from(pool.network()).saturating_add(2);
    let last = u32::from(pool.broadcast()).saturating_sub(1);
    let start = u32::from(after).saturating_add(1).max(first);
    (start..=last)
        .chain(first..start.min(last.saturating_add(1)))
        .map(Ipv4Addr::from)
        .find(|addr| !used.contains(addr))
        .ok_or(Error::GatewayPoolFull {
            pool,
            used: used.len(),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(s: &str) -> Ipv4Net {
        s.parse().unwrap()
    }

    #[test]
    fn the_first_pool_without_overlapping_routes_is_chosen() {
        let pools = [net("172.30.0.0/16"), net("172.29.0.0/16")];
        let default = net("0.0.0.0/0");
        assert_eq!(choose_pool(&pools, &[default]).unwrap(), pools[0]);
        assert_eq!(
            choose_pool(&pools, &[default, net("172.30.5.0/24")]).unwrap(),
            pools[1]
        );
        let halves = [net("0.0.0.0/1"), net("128.0.0.0/1")];
        assert_eq!(choose_pool(&pools, &halves).unwrap(), pools[0]);
        let error = choose_pool(&pools, &[net("172.16.0.0/12")]).unwrap_err();
        assert!(error.to_string().contains("172.16.0.0/12"), "{error}");
    }

    #[test]
    fn only_routes_to_private_networks_are_reported() {
        let routes = [
            "0.0.0.0/0",
            "10.1.0.0/24",
            "10.1.0.5/32",
            "8.8.8.0/24",
            "192.168.0.0/16",
        ];
        let routes = private_routes(&routes.map(net));
        assert_eq!(routes, [net("192.168.0.0/16"), net("10.1.0.0/24")]);
    }

    #[test]
    fn addresses_are_reused_last_and_can_run_out() {
        let pool = net("10.0.0.0/29");
        let mut used = BTreeSet::new();
        let mut last = gateway_of(pool);
        for n in 2..=6 {
            last = next_address(pool, &used, last).unwrap();
            assert_eq!(last, Ipv4Addr::new(10, 0, 0, n));
            used.insert(last);
        }
        assert!(next_address(pool, &used, last).is_err());
        used.remove(&Ipv4Addr::new(10, 0, 0, 3));
        assert_eq!(
            next_address(pool, &used, last).unwrap(),
            Ipv4Addr::new(10, 0, 0, 3)
        );
    }
}
