//! The client of a request, which may be behind trusted proxies.

use super::headers::{X_FORWARDED_FOR, X_FORWARDED_PROTO, items};
use crate::Scheme;
use http::HeaderMap;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// The client of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// Absent if a trusted proxy has sent something other than an address.
    pub address: Option<IpAddr>,
    /// Scheme of the client's own connection.
    pub scheme: Scheme,
    /// True if the connection's peer is a trusted proxy.
    pub is_relayed: bool,
}

impl Origin {
    /// Takes the last address in `X-Forwarded-For` that is no trusted proxy: the client can forge those before it.
    pub fn read(peer: IpAddr, scheme: Scheme, headers: &HeaderMap, trusted: &[IpNet]) -> Self {
        let mut origin = Self {
            address: Some(peer),
            scheme,
            is_relayed: contains(trusted, peer),
        };
        if !origin.is_relayed {
            return origin;
        }
        for hop in items(headers, X_FORWARDED_FOR).rev() {
            origin.address = parse_hop(hop);
            if !origin.is_in(trusted) {
                break;
            }
        }
        origin.scheme = claimed_scheme(headers).unwrap_or(scheme);
        origin
    }

    pub fn is_in(&self, networks: &[IpNet]) -> bool {
        self.address
            .is_some_and(|address| contains(networks, address))
    }
}

/// Returns the scheme in `X-Forwarded-Proto`.
pub fn claimed_scheme(headers: &HeaderMap) -> Option<Scheme> {
    let named = items(headers, X_FORWARDED_PROTO).next()?;
    // Some proxies name the schemes of WebSocket.
    match &*named.to_ascii_lowercase() {
        b"https" | b"wss" => Some(Scheme::Https),
        b"http" | b"ws" => Some(Scheme::Http),
        _ => None,
    }
}

pub fn contains(networks: &[IpNet], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&address))
}

/// Returns the key under which limits count an address. One subscriber has a whole IPv6 /64.
pub fn subscriber(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

pub(super) fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?;
    let with_port = || hop.parse().ok().map(|address: SocketAddr| address.ip());
    Some(hop.parse().ok().or_else(with_port)?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(peer: &str, forwarded_for: &[&str]) -> Origin {
        let mut headers = HeaderMap::new();
        for value in forwarded_for {
            headers.append(X_FORWARDED_FOR, value.parse().unwrap());
        }
        headers.append(X_FORWARDED_PROTO, "https".parse().unwrap());
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        Origin::read(peer.parse().unwrap(), Scheme::Http, &headers, &trusted)
    }

    #[test]
    fn headers_of_other_peers_are_ignored() {
        let origin = read("192.0.2.1", &["10.0.0.1"]);
        assert_eq!(origin.address, "192.0.2.1".parse().ok());
        assert_eq!((origin.scheme, origin.is_relayed), (Scheme::Http, false));
    }

    #[test]
    fn the_client_is_the_last_untrusted_hop() {
        for (values, client) in [
            (&[][..], "10.0.0.9"),
            (&["192.0.2.1, 192.0.2.2, 10.0.0.1"], "192.0.2.2"),
            (&["192.0.2.1", "192.0.2.2:555"], "192.0.2.2"),
            (&["10.0.0.2,10.0.0.1"], "10.0.0.2"),
            (&["[2001:db8::1]:5, ::ffff:10.0.0.1"], "2001:db8::1"),
            (&["192.0.2.1, unknown"], "absent"),
        ] {
            let origin = read("10.0.0.9", values);
            assert_eq!(origin.address, client.parse().ok(), "{values:?}");
            assert_eq!(origin.scheme, Scheme::Https);
        }
    }

    #[test]
    fn a_trusted_proxy_names_the_scheme() {
        let (peer, trusted) = ([10, 0, 0, 1].into(), ["10.0.0.0/8".parse().unwrap()]);
        for (name, own, expected) in [
            ("wss", Scheme::Http, Scheme::Https),
            ("HTTP", Scheme::Https, Scheme::Http),
            ("other", Scheme::Http, Scheme::Http),
        ] {
            let headers = HeaderMap::from_iter([(X_FORWARDED_PROTO, name.parse().unwrap())]);
            assert_eq!(Origin::read(peer, own, &headers, &trusted).scheme, expected);
        }
    }

    #[test]
    fn an_ipv6_subnet_is_one_subscriber() {
        let key = |address: &str| subscriber(address.parse().unwrap());
        assert_eq!(key("2001:db8::1"), key("2001:db8::ffff:0:0:2"));
        assert_ne!(key("2001:db8::1"), key("2001:db8:0:1::1"));
        assert_ne!(key("192.0.2.1"), key("192.0.2.2"));
    }
}
