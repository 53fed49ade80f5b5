//! The host's table `ip clusterd`: forwards published ports to tasks and lets tasks reach the outside. Each change is
//! one transaction. Other tables stay untouched.

use super::{conntrack::forget_host_flows, program, vips::TABLE};
use crate::{
    Protocol, Result,
    linux::netns::Ns,
    plan::{HOST_VETH_PREFIX, HostRules, LOCAL_PREFIX, PublishedPorts, gateway_of},
};
use ipnet::Ipv4Net;
use serde_json::Value;
use std::{
    fmt::Write as _,
    net::{Ipv4Addr, SocketAddrV4},
};

/// The host's nftables table. Calls run the `nft` program and block for a few milliseconds.
#[derive(Debug)]
pub struct HostTable {
    host: Ns,
    pool: Ipv4Net,
    /// Listing of the table's fixed part, taken right after the table was created. `None` before that.
    original: Option<Vec<Value>>,
}

impl HostTable {
    /// Returns a handle for the host's namespace and the gateway pool. Changes nothing yet.
    #[must_use]
    pub fn new(host: Ns, pool: Ipv4Net) -> Self {
        Self {
            host,
            pool,
            original: None,
        }
    }

    /// Returns the contents of the table, or `None` if there is no table.
    ///
    /// # Errors
    /// If nft can't be run.
    pub fn rules(&self) -> Result<Option<HostRules>> {
        Ok(self.list()?.map(|listing| rules_of(&listing)))
    }

    /// Returns the contents, or `None` if the table is missing or changed by another program and must be reset.
    ///
    /// # Errors
    /// If nft can't be run.
    pub fn rules_if_intact(&self) -> Result<Option<HostRules>> {
        let listing = self.list()?;
        Ok(listing.and_then(|listing| {
            let intact = self.original.as_ref() == Some(&fixed_part(&listing));
            intact.then(|| rules_of(&listing))
        }))
    }

    /// Replaces the whole table in one transaction. Open connections continue.
    ///
    /// # Errors
    /// If nft refuses the rules. Nothing is changed then.
    pub fn reset(&mut self, rules: &HostRules) -> Result<()> {
        self.original = None;
        self.apply(&render(self.pool, rules))?;
        self.original = self.list()?.map(|listing| fixed_part(&listing));
        Ok(())
    }

    /// Adds and removes entries.
    ///
    /// # Errors
    /// If nft refuses the rules. Nothing is changed then.
    pub fn change(&self, add: &HostRules, del: &HostRules) -> Result<()> {
        let mut text = elements("delete", del);
        text.push_str(&elements("add", add));
        self.apply(&text)?;
        if !add.has_udp() {
            return Ok(());
        }
        forget_host_flows(&self.host, |flow, own| add.is_stale(flow, own))
    }

    /// Removes the table. Succeeds if there is none.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn remove(&mut self) -> Result<()> {
        self.original = None;
        self.apply("table ip clusterd\ndelete table ip clusterd\n")
    }

    fn apply(&self, text: &str) -> Result<()> {
        program::apply(&self.host, text)
    }

    fn list(&self) -> Result<Option<Vec<Value>>> {
        program::list_table(&self.host, TABLE)
    }
}

/// Set of the links of tasks without a way out.
const INTERNAL: &str = "internal";

fn map_name(protocol: Protocol) -> String {
    format!("published_{protocol}")
}

/// Returns the commands that add or delete (`action`) entries.
fn elements(action: &str, rules: &HostRules) -> String {
    let mut text = String::new();
    for ((protocol, port), to) in &rules.ports {
        let _ = writeln!(
            text,
            "{action} element ip clusterd {} {{ {port} : {} . {} }}",
            map_name(*protocol),
            to.ip(),
            to.port()
        );
    }
    for veth in &rules.internal {
        let _ = writeln!(text, "{action} element ip clusterd {INTERNAL} {{ {veth} }}");
    }
    text
}

/// Returns the rules of the whole table. Connections from a task to a port published on its own node get the
/// gateway's address as their source, because the target task would drop packets from its own address as forged.
fn render(pool: Ipv4Net, rules: &HostRules) -> String {
    let tasks = format!("{HOST_VETH_PREFIX}*");
    let gateway = gateway_of(pool);
    let mut text = format!(
        r#"table ip clusterd
delete table ip clusterd
table ip clusterd {{
	comment "managed by clusterd, which reverts other changes"
	map published_tcp {{
		type inet_service : ipv4_addr . inet_service
	}}
	map published_udp {{
		type inet_service : ipv4_addr . inet_service
	}}
	map published_sctp {{
		type inet_service : ipv4_addr . inet_service
	}}
	set {INTERNAL} {{
		type ifname
	}}
	chain published {{
		dnat ip to tcp dport map @published_tcp
		dnat ip to udp dport map @published_udp
		dnat ip to sctp dport map @published_sctp
	}}
	chain raw_in {{
		type filter hook prerouting priority -300; policy accept;
		iifname "{tasks}" ip daddr 127.0.0.0/8 drop
	}}
	chain dnat_in {{
		type nat hook prerouting priority -100; policy accept;
		fib daddr type local jump published
	}}
	chain dnat_out {{
		type nat hook output priority -100; policy accept;
		fib daddr type local jump published
	}}
	chain nat_post {{
		type nat hook postrouting priority 100; policy accept;
		ip saddr 127.0.0.0/8 oifname "{tasks}" snat to {gateway}
		ip saddr {pool} oifname "{tasks}" snat to {gateway}
		ip saddr {pool} oifname != "{tasks}" masquerade
	}}
	chain to_host {{
		type filter hook input priority 0; policy accept;
		iifname @{INTERNAL} ct state new,invalid,untracked reject with icmp type net-unreachable
	}}
	chain through {{
		type filter hook forward priority 0; policy accept;
		ct state established,related accept
		iifname @{INTERNAL} ct state new,invalid,untracked reject with icmp type net-unreachable
		oifname "{LOCAL_PREFIX}*" accept
		oifname "{tasks}" ct status dnat accept
		oifname "{tasks}" drop
		iifname "{tasks}" accept
	}}
}}
"#
    );
    text.push_str(&elements("add", rules));
    text
}

/// Returns the parts of a listing that stay the same until another program changes them: everything except handles
/// and entries.
fn fixed_part(listing: &[Value]) -> Vec<Value> {
    listing
        .iter()
        .filter(|object| object.get("metainfo").is_none())
        .map(|object| {
            let mut object = object.clone();
            if let Some(body) = object
                .as_object_mut()
                .and_then(|outer| outer.values_mut().next())
                .and_then(Value::as_object_mut)
            {
                body.remove("handle");
                body.remove("elem");
            }
            object
        })
        .collect()
}

fn rules_of(listing: &[Value]) -> HostRules {
    let sets = listing.iter().filter_map(|object| object.get("set"));
    let internal = sets.filter(|set| set.get("name").and_then(Value::as_str) == Some(INTERNAL));
    let internal = internal.filter_map(|set| set.get("elem")?.as_array());
    HostRules {
        ports: ports_of(listing),
        internal: internal
            .flatten()
            .filter_map(|name| Some(name.as_str()?.to_owned()))
            .collect(),
    }
}

fn ports_of(listing: &[Value]) -> PublishedPorts {
    let mut ports = PublishedPorts::new();
    for map in listing.iter().filter_map(|object| object.get("map")) {
        let name = map.get("name").and_then(Value::as_str).unwrap_or_default();
        let Some(protocol) = Protocol::ALL.into_iter().find(|p| map_name(*p) == name) else {
            continue;
        };
        let elements = map.get("elem").and_then(Value::as_array);
        for element in elements.into_iter().flatten() {
            if let Some((port, to)) = port_of(element) {
                ports.insert((protocol, port), to);
            }
        }
    }
    ports
}

/// Parses an element of a port map: `[8080, {"concat": ["172.30.0.5", 80]}]`.
fn port_of(element: &Value) -> Option<(u16, SocketAddrV4)> {
    let number = |v: &Value| u16::try_from(v.as_u64()?).ok();
    let port = number(element.get(0)?)?;
    let to = element.get(1)?.get("concat")?;
    let addr: Ipv4Addr = to.get(0)?.as_str()?.parse().ok()?;
    Some((port, SocketAddrV4::new(addr, number(to.get(1)?)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_ports_are_parsed_from_a_listing() {
        let listing: Value = serde_json::from_str(
            r#"[{"metainfo":{}},{"map":{"name":"published_tcp","handle":7,
                "elem":[[8080,{"concat":["172.30.0.5",80]}]]}},
                {"set":{"name":"internal","elem":["clg0"]}}]"#,
        )
        .unwrap();
        let listing = listing.as_array().unwrap();
        let HostRules { ports, internal } = rules_of(listing);
        assert_eq!(internal, ["clg0".to_owned()].into());
        assert_eq!(
            ports.get(&(Protocol::Tcp, 8080)),
            Some(&"172.30.0.5:80".parse().unwrap())
        );
        assert_eq!(
            fixed_part(listing),
            [
                serde_json::json!({"map": {"name": "published_tcp"}}),
                serde_json::json!({"set": {"name": "internal"}})
            ]
        );
    }
}
