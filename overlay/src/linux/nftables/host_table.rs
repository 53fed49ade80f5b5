//! The host's table `ip clusterd`: forwards published ports to tasks and lets tasks reach the outside. Each change is
//! one transaction. Other tables stay untouched.

use super::{conntrack::forget_host_flows, program, vips::TABLE};
use crate::{
    Protocol, Result,
    linux::netns::Ns,
    plan::{
        GATEWAY_BRIDGE, HOST_VETH_PREFIX, HostRules, INGRESS_VNI, LOCAL_PREFIX, NodeParams,
        PublishedPorts, gateway_of,
    },
};
use serde_json::Value;
use std::{
    fmt::Write as _,
    net::{Ipv4Addr, SocketAddrV4},
};

/// The host's nftables table. Calls run the `nft` program and block for a few milliseconds.
#[derive(Debug)]
pub struct HostTable {
    host: Ns,
    params: NodeParams,
    /// Listing of the table's fixed part, taken right after the table was created. `None` before that.
    original: Option<Vec<Value>>,
}

impl HostTable {
    /// Returns a handle for the host's namespace. Changes nothing yet.
    #[must_use]
    pub fn new(host: Ns, params: NodeParams) -> Self {
        Self {
            host,
            params,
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
        self.apply(&render(&self.params, rules))?;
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
/// Set of the nodes that may send VXLAN packets.
const MEMBERS: &str = "members";
/// Set with the UDP port of VXLAN.
const VXLAN_PORTS: &str = "vxlan_ports";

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
    for addr in &rules.members {
        let _ = writeln!(text, "{action} element ip clusterd {MEMBERS} {{ {addr} }}");
    }
    for port in &rules.vxlan_ports {
        let _ = writeln!(
            text,
            "{action} element ip clusterd {VXLAN_PORTS} {{ {port} }}"
        );
    }
    text
}

/// Returns the rules of the whole table. Connections from a task to a port published on its own node get the
/// gateway's address as their source, because the target task would drop packets from its own address as forged.
///
/// VXLAN has no authentication, so only members may send it. Containers may not, even to other machines, because
/// masquerading gives them a member's address. Lower VNIs than the cluster's belong to other programs.
///
/// The address of a task that is gone is routed to the gateway bridge. Packets of TCP that arrive for it get a reset instead of a timeout.
fn render(params: &NodeParams, rules: &HostRules) -> String {
    let pool = params.pool;
    let vxlan = format!("udp dport @{VXLAN_PORTS} @th,96,24 >= {INGRESS_VNI}");
    let to_gone_task =
        format!(r#"oifname "{GATEWAY_BRIDGE}" meta l4proto tcp reject with tcp reset"#);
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
	set {MEMBERS} {{
		type ipv4_addr
	}}
	set {VXLAN_PORTS} {{
		type inet_service
	}}
	chain published {{
		dnat ip to tcp dport map @published_tcp
		dnat ip to udp dport map @published_udp
		dnat ip to sctp dport map @published_sctp
	}}
	chain raw_in {{
		type filter hook prerouting priority -300; policy accept;
		iifname "{tasks}" ip daddr 127.0.0.0/8 drop
		iifname "{tasks}" ip saddr 127.0.0.0/8 drop
	}}
	chain dnat_in {{
		type nat hook prerouting priority -100; policy accept;
		ip daddr != 127.0.0.0/8 fib daddr type local jump published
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
		{vxlan} iifname "{tasks}" drop
		{vxlan} iifname != "lo" ip saddr != @{MEMBERS} drop
		iifname @{INTERNAL} ct state new,invalid,untracked reject with icmp type net-unreachable
	}}
	chain through {{
		type filter hook forward priority 0; policy accept;
		{vxlan} iifname "{tasks}" oifname != "{tasks}" drop
		{to_gone_task}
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
    if let Some(addr) = params.nat_addr() {
        text.push_str(&hairpin(addr, params.local_addr));
    }
    text.push_str(&elements("add", rules));
    text
}

/// Returns the rules by which a node behind 1:1 NAT reaches its own advertise address `addr`, which many routers don't
/// send back. They come after the published ports of all tables.
fn hairpin(addr: Ipv4Addr, local_addr: Ipv4Addr) -> String {
    let mut text = String::new();
    for (chain, hook) in [("in", "prerouting"), ("out", "output")] {
        let _ = write!(
            text,
            "add rule ip clusterd dnat_{chain} ip daddr {addr} jump published
add chain ip clusterd hairpin_{chain} {{ type nat hook {hook} priority -90; policy accept; }}
add rule ip clusterd hairpin_{chain} ip daddr {addr} dnat to {local_addr}
"
        );
    }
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
    let elements = |name: &'static str| {
        let sets = listing.iter().filter_map(|object| object.get("set"));
        sets.filter(move |set| set.get("name").and_then(Value::as_str) == Some(name))
            .filter_map(|set| set.get("elem")?.as_array())
            .flatten()
    };
    HostRules {
        ports: ports_of(listing),
        internal: elements(INTERNAL)
            .filter_map(|name| Some(name.as_str()?.to_owned()))
            .collect(),
        vxlan_ports: elements(VXLAN_PORTS)
            .filter_map(|port| port.as_u64()?.try_into().ok())
            .collect(),
        members: elements(MEMBERS)
            .filter_map(|addr| addr.as_str()?.parse().ok())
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
        let HostRules {
            ports, internal, ..
        } = rules_of(listing);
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
