//! Reads the node's `resolv.conf` and writes the one of a container.

use nix::net::if_::if_nametoindex;
use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

/// Maximum number of name servers, the same as in glibc.
const SERVERS_MAX: usize = 3;

/// Address of a name server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameServer {
    addr: IpAddr,
    /// Name or index of the interface that leads to a link-local address.
    interface: Option<String>,
}

impl From<IpAddr> for NameServer {
    fn from(addr: IpAddr) -> Self {
        let interface = None;
        Self { addr, interface }
    }
}

impl NameServer {
    /// Reads an address such as `192.0.2.1` or `fe80::1%eth0`.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(2, '%');
        Some(Self {
            addr: parts.next()?.parse().ok()?,
            interface: parts.next().map(str::to_owned),
        })
    }

    /// Returns the address for a socket. Fails if the calling thread's namespace lacks the interface.
    pub(super) fn socket_addr(&self) -> io::Result<SocketAddr> {
        let mut addr = SocketAddr::new(self.addr, 53);
        if let (SocketAddr::V6(addr), Some(name)) = (&mut addr, self.interface.as_deref()) {
            addr.set_scope_id(name.parse().or_else(|_| if_nametoindex(name))?);
        }
        Ok(addr)
    }
}

/// Settings of a node's `resolv.conf` for questions that are forwarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSettings {
    /// Name servers, at most three.
    pub servers: Vec<NameServer>,
    /// Time that one server has to answer.
    pub timeout: Duration,
    /// Number of times that each server is asked.
    pub attempts: u8,
}

impl Default for NodeSettings {
    /// Returns the defaults of glibc.
    fn default() -> Self {
        Self {
            servers: vec![IpAddr::from(Ipv4Addr::LOCALHOST).into()],
            timeout: Duration::from_secs(5),
            attempts: 2,
        }
    }
}

impl NodeSettings {
    /// Reads a `resolv.conf`. Ignores what is invalid, as glibc does.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut settings = Self::default();
        let servers = fields(text, "nameserver").filter_map(|mut it| NameServer::parse(it.next()?));
        let servers: Vec<_> = servers.take(SERVERS_MAX).collect();
        if !servers.is_empty() {
            settings.servers = servers;
        }
        for option in fields(text, "options").flatten() {
            let Some((name, value)) = option.split_once(':') else {
                continue;
            };
            match (name, value.parse::<u8>()) {
                // The limits of glibc.
                ("timeout", Ok(seconds)) => {
                    settings.timeout = Duration::from_secs(seconds.clamp(1, 30).into());
                }
                ("attempts", Ok(attempts)) => settings.attempts = attempts.clamp(1, 5),
                _ => {}
            }
        }
        settings
    }
}

/// Returns a container's `resolv.conf`: the overlay's resolver with the search list and the options of `host`, the node's
/// own file.
#[must_use]
pub fn for_container(host: &str) -> String {
    let mut text = String::from("nameserver 127.0.0.11\n");
    // The last `search` line applies, as in glibc.
    if let Some(search) = fields(host, "search").last() {
        let domains: Vec<_> = search.collect();
        if !domains.is_empty() {
            text.push_str(&format!("search {}\n", domains.join(" ")));
        }
    }
    let mut options: Vec<_> = fields(host, "options").flatten().collect();
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        // Looks up names without dots as they are first, because service names have none.
        options.push("ndots:0");
    }
    text.push_str(&format!("options {}\n", options.join(" ")));
    text
}

fn fields<'a>(
    text: &'a str,
    key: &'a str,
) -> impl Iterator<Item = std::str::SplitWhitespace<'a>> + 'a {
    text.lines().filter_map(move |line| {
        let line = line.split(['#', ';']).next().unwrap_or_default();
        let mut words = line.split_whitespace();
        (words.next() == Some(key)).then_some(words)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_name_servers_are_read() {
        let text = "# nameserver 1.1.1.1\nnameserver 127.0.0.53 # local\noptions edns0\nnameserver ::1\nnameserver x\nnameserver";
        let settings = NodeSettings::parse(text);
        assert_eq!((settings.timeout.as_secs(), settings.attempts), (5, 2));
        assert_eq!(servers(text), ["127.0.0.53:53", "[::1]:53"]);
        assert_eq!(servers("search lan"), ["127.0.0.1:53"]);
    }

    fn servers(text: &str) -> Vec<String> {
        let servers = NodeSettings::parse(text).servers.into_iter();
        Vec::from_iter(servers.map(|server| server.socket_addr().unwrap().to_string()))
    }

    #[test]
    fn a_link_local_name_server_has_its_interface() {
        assert_eq!(
            servers("nameserver fe80::53%lo\nnameserver fe80::54%7"),
            ["[fe80::53%1]:53", "[fe80::54%7]:53"]
        );
    }

    #[test]
    fn time_and_number_of_attempts_are_the_hosts() {
        let settings =
            NodeSettings::parse("options rotate timeout:2\noptions attempts:99 ndots:x\n");
        assert_eq!((settings.timeout.as_secs(), settings.attempts), (2, 5));
    }

    #[test]
    fn a_container_gets_the_overlay_resolver_and_the_hosts_search_list() {
        assert_eq!(
            for_container("search a.example\nsearch lan example.org\nnameserver 9.9.9.9\n"),
            "nameserver 127.0.0.11\nsearch lan example.org\noptions ndots:0\n"
        );
        assert_eq!(
            for_container("options edns0 timeout:2\n"),
            "nameserver 127.0.0.11\noptions edns0 timeout:2 ndots:0\n"
        );
        assert_eq!(
            for_container("options ndots:2\n"),
            "nameserver 127.0.0.11\noptions ndots:2\n"
        );
    }
}
