//! Published ports that every node accepts: the addresses between the nodes, and the nftables rules of one node.
//!
//! ```text
//! client ─▶ entry node: DNAT to a task ─▶ node of the task: DNAT to its gateway address ─▶ task
//!                                       (link cling0, VXLAN)
//! ```
//! Nothing changes the client's address, so the task sees it. Its replies have to return through the entry node, which a
//! mark on the connection remembers: each node has a mark, a routing table and an address, all the same number.

use super::{
    flows::Flow,
    names::{HOST_VETH_PREFIX, mac_of},
    port_rule::PortRule,
    state::Mac,
};
use crate::{Ingress, Protocol, TaskId};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
};

/// VXLAN link between the nodes for connections to published ports.
pub const INGRESS_IF: &str = "cling0";
/// VXLAN network identifier of the link. Those of networks start above it.
pub const INGRESS_VNI: u32 = 4095;
/// Name of the nftables table.
pub const INGRESS_TABLE: &str = "clusterd_ingress";
/// Bits that all marks of nodes have set.
const MARK_BITS: u32 = 0xf000_0000;

/// Returns a node's address on the link between the nodes: its advertise address, moved to the reserved block
/// 240.0.0.0/4, which no host routes elsewhere.
#[must_use]
pub fn ingress_addr(node: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(node) | MARK_BITS)
}

/// Returns the number of a node's connection mark and routing table.
#[must_use]
pub fn ingress_mark(node: Ipv4Addr) -> u32 {
    u32::from(ingress_addr(node))
}

/// Returns true for the name of a chain that belongs to one port. Such chains are rewritten whenever tasks change.
#[must_use]
pub fn is_port_chain(name: &str) -> bool {
    name.starts_with("clients-") || name.starts_with("nodes-")
}

/// Settings of the node that its rules depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IngressNode {
    /// Advertise address.
    pub addr: Ipv4Addr,
    /// Address of the node's link. Differs from `addr` behind 1:1 NAT.
    pub local_addr: Ipv4Addr,
    /// Largest TCP segment to another node, bytes.
    pub segment_max: u32,
}

/// Origin of a connection to a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// Anywhere, this node included. The connection goes to any ready task.
    Clients,
    /// Another node, which has chosen this one. The connection goes to a task of this node.
    Nodes,
}

impl Origin {
    fn map(self) -> &'static str {
        match self {
            Self::Clients => "from_clients",
            Self::Nodes => "from_nodes",
        }
    }
}

type ChainKey = (Origin, Protocol, u16);

/// Rules for the connections to one port.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Chain {
    /// The only address of this node that accepts the port.
    addr: Option<Ipv4Addr>,
    /// Destinations with their numbers of tasks. Without one, the host refuses the connection.
    targets: BTreeMap<SocketAddrV4, u32>,
}

/// Contents of the table for published ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngressRules {
    own: IngressNode,
    /// Advertise addresses of the other nodes.
    nodes: BTreeSet<Ipv4Addr>,
    chains: BTreeMap<ChainKey, Chain>,
}

impl IngressRules {
    /// Returns the rules of the node `own`. `locals` are the gateway addresses of its tasks, and
    /// `closed` the ports that another program of the node uses: these are left to it.
    #[must_use]
    pub fn new(
        own: IngressNode,
        ingress: &Ingress,
        locals: &BTreeMap<TaskId, Ipv4Addr>,
        closed: &BTreeSet<(Protocol, u16)>,
    ) -> Self {
        let mut chains = BTreeMap::new();
        for (&(protocol, port), published) in &ingress.ports {
            let (mut local, mut nodes) = (BTreeMap::new(), BTreeMap::new());
            let local_target = |addr: &Ipv4Addr| (SocketAddrV4::new(*addr, published.target), 1);
            for (task, node) in &published.tasks {
                if *node == own.addr {
                    local.extend(locals.get(task).map(local_target));
                } else {
                    *nodes.entry(*node).or_insert(0) += 1;
                }
            }
            let mut all = local.clone();
            all.extend(
                nodes
                    .into_iter()
                    .map(|(node, tasks)| (SocketAddrV4::new(ingress_addr(node), port), tasks)),
            );
            if local.is_empty() {
                // Another node that sends connections here has older or newer information than this one.
                let others = published.others.iter().filter_map(|task| locals.get(task));
                local.extend(others.map(local_target));
            }
            if !closed.contains(&(protocol, port)) {
                let addr = published.addr;
                let chain = Chain { addr, targets: all };
                chains.insert((Origin::Clients, protocol, port), chain);
            }
            let chain = Chain {
                addr: None,
                targets: local,
            };
            chains.insert((Origin::Nodes, protocol, port), chain);
        }
        let mut nodes = ingress.nodes.clone();
        nodes.remove(&own.addr);
        Self { own, nodes, chains }
    }

    /// Returns the commands that create the table, or replace it.
    #[must_use]
    pub fn replace(&self) -> String {
        let mut chains = String::new();
        let mut maps = [Origin::Clients, Origin::Nodes].map(|origin| (origin, String::new()));
        for (key, chain) in &self.chains {
            let _ = writeln!(chains, "\tchain {} {{", name(key));
            for rule in chain.rules(key.1) {
                let _ = writeln!(chains, "\t\t{rule}");
            }
            chains.push_str("\t}\n");
            for (origin, elements) in &mut maps {
                if *origin == key.0 {
                    let _ = writeln!(elements, "\t\t\t{},", element(key));
                }
            }
        }
        let (mut nodes, mut own_targets) = (String::new(), String::new());
        for node in &self.nodes {
            let (mac, target) = node_elements(*node);
            let _ = writeln!(nodes, "\t\t\t{mac},");
            let _ = writeln!(own_targets, "\t\t\t{target},");
        }
        let [(_, from_clients), (_, from_nodes)] = maps;
        render(
            self.own,
            &chains,
            &from_clients,
            &from_nodes,
            &nodes,
            &own_targets,
        )
    }

    /// Returns the commands that change the table from `old` to these rules; empty if they are equal. The cost depends on
    /// the number of changes alone.
    #[must_use]
    pub fn change_from(&self, old: &Self) -> String {
        const T: &str = INGRESS_TABLE;
        if self.own != old.own {
            return self.replace();
        }
        let mut text = String::new();
        for (key, chain) in &self.chains {
            let before = old.chains.get(key);
            if before == Some(chain) {
                continue;
            }
            let name = name(key);
            let _ = writeln!(text, "add chain ip {T} {name}\nflush chain ip {T} {name}");
            for rule in chain.rules(key.1) {
                let _ = writeln!(text, "add rule ip {T} {name} {rule}");
            }
            if before.is_none() {
                let (map, element) = (key.0.map(), element(key));
                let _ = writeln!(text, "add element ip {T} {map} {{ {element} }}");
            }
        }
        for key in old
            .chains
            .keys()
            .filter(|key| !self.chains.contains_key(*key))
        {
            let (map, element, name) = (key.0.map(), element(key), name(key));
            let _ = writeln!(text, "delete element ip {T} {map} {{ {element} }}");
            let _ = writeln!(
                text,
                "flush chain ip {T} {name}\ndelete chain ip {T} {name}"
            );
        }
        let changes = [
            ("delete", old.nodes.difference(&self.nodes)),
            ("add", self.nodes.difference(&old.nodes)),
        ];
        for (action, nodes) in changes {
            for node in nodes {
                let (mac, target) = node_elements(*node);
                let _ = writeln!(text, "{action} element ip {T} entry_nodes {{ {mac} }}");
                let _ = writeln!(text, "{action} element ip {T} own_targets {{ {target} }}");
            }
        }
        text
    }

    /// Returns the chains that differ from `old` with their rules, or `None` if the ports or nodes differ too.
    #[must_use]
    pub fn changed_chains(&self, old: &Self) -> Option<Vec<(String, Vec<PortRule>)>> {
        (self.own == old.own && self.nodes == old.nodes && self.chains.keys().eq(old.chains.keys()))
            .then(|| {
                let pairs = self.chains.iter().zip(old.chains.values());
                let changed = pairs.filter(|((_, new), old)| new != old);
                changed
                    .map(|((key, chain), _)| (name(key), chain.rules(key.1)))
                    .collect()
            })
    }

    /// Returns true if the UDP ports lead elsewhere than those of `old`.
    #[must_use]
    pub fn moves_udp(&self, old: Option<&Self>) -> bool {
        let mut udp = self.chains.iter().filter(|(key, _)| key.1 == Protocol::Udp);
        udp.any(|(key, chain)| old.is_none_or(|old| old.chains.get(key) != Some(chain)))
    }

    /// Returns true if a UDP flow to one of the ports leads elsewhere than the rules. `own` are the addresses of this host.
    #[must_use]
    pub fn is_stale(&self, flow: Flow, own: &BTreeSet<IpAddr>) -> bool {
        let origin = match flow.to.ip() == ingress_addr(self.own.addr) {
            true => Origin::Nodes,
            false => Origin::Clients,
        };
        let key = (origin, Protocol::Udp, flow.to.port());
        own.contains(&flow.to.ip())
            && self.chains.get(&key).is_some_and(|chain| {
                chain.addr.is_none_or(|addr| flow.to.ip() == addr)
                    && !chain.targets.keys().any(|to| flow.reaches == (*to).into())
            })
    }
}

impl Chain {
    /// Returns rules that give each task the same chance.
    fn rules(&self, protocol: Protocol) -> Vec<PortRule> {
        let mut total = self.targets.values().sum();
        let rule = |(&to, &weight)| {
            let rule = PortRule {
                addr: self.addr,
                protocol,
                to,
                weight,
                total,
            };
            total -= weight;
            rule
        };
        self.targets.iter().map(rule).collect()
    }
}

fn name((origin, protocol, port): &ChainKey) -> String {
    let origin = match origin {
        Origin::Clients => "clients",
        Origin::Nodes => "nodes",
    };
    format!("{origin}-{protocol}-{port}")
}

/// Returns the element that leads from a map to a port's chain.
fn element(key: &ChainKey) -> String {
    format!("{} . {} : goto {}", key.1, key.2, name(key))
}

/// Returns a node's element of `entry_nodes`, and those of `own_targets`: each of its addresses with the one on the link.
fn node_elements(node: Ipv4Addr) -> (String, String) {
    let addr = ingress_addr(node);
    let mac = show_mac(mac_of(addr));
    let mark = ingress_mark(node);
    (
        format!("{mac} : {mark:#x}"),
        format!("{node} . {addr}, {addr} . {addr}"),
    )
}

/// Returns the number of rules of each chain in the commands of [`IngressRules::replace`].
#[must_use]
pub fn rule_counts(table: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    let mut chain = None;
    for line in table.lines() {
        if let Some(rest) = line.strip_prefix("\tchain ") {
            let name = rest.trim_end_matches(" {").to_owned();
            chain = Some(counts.entry(name).or_insert(0));
        } else if line == "\t}" {
            chain = None;
        } else if let Some(count) = &mut chain
            && !line.trim_start().starts_with("type ")
        {
            **count += 1;
        }
    }
    counts
}

fn show_mac(mac: Mac) -> String {
    let bytes: Vec<String> = mac.iter().map(|byte| format!("{byte:02x}")).collect();
    bytes.join(":")
}

fn elements(entries: &str) -> String {
    match entries {
        "" => String::new(),
        entries => format!("\t\telements = {{\n{entries}\t\t}}\n"),
    }
}

/// A node that connects to its own task through this node gets this node's address as its source: it would drop packets
/// from its own address as forged. Only replies return through the entry node: an ICMP error about a reply goes to the task.
///
/// A switch of the encryption replaces the link. Meanwhile its packets must not take the default route, and its connections
/// must stay known, which they wouldn't with `masquerade`.
fn render(
    own: IngressNode,
    chains: &str,
    from_clients: &str,
    from_nodes: &str,
    nodes: &str,
    own_targets: &str,
) -> String {
    let tasks = format!("{HOST_VETH_PREFIX}*");
    let (from_clients, from_nodes) = (elements(from_clients), elements(from_nodes));
    let (nodes, own_targets) = (elements(nodes), elements(own_targets));
    let segment_max = own.segment_max;
    let on_link = ingress_addr(own.addr);
    let behind_nat = match own.addr == own.local_addr {
        true => String::new(),
        false => format!(
            "\t\tip daddr {} meta l4proto . th dport vmap @from_clients\n",
            own.addr
        ),
    };
    format!(
        r#"table ip {INGRESS_TABLE}
delete table ip {INGRESS_TABLE}
table ip {INGRESS_TABLE} {{
	comment "managed by clusterd, which reverts other changes"
{chains}	map from_clients {{
		type inet_proto . inet_service : verdict
{from_clients}	}}
	map from_nodes {{
		type inet_proto . inet_service : verdict
{from_nodes}	}}
	map entry_nodes {{
		type ether_addr : mark
{nodes}	}}
	set own_targets {{
		type ipv4_addr . ipv4_addr
{own_targets}	}}
	chain mark_in {{
		type filter hook prerouting priority -150; policy accept;
		iifname "{INGRESS_IF}" ip daddr 127.0.0.0/8 drop
		iifname "{INGRESS_IF}" ct state new ct mark set ether saddr map @entry_nodes
		iifname "{tasks}" ct mark & {MARK_BITS:#x} == {MARK_BITS:#x} meta mark set ct mark
	}}
	chain mark_out {{
		type route hook output priority -150; policy accept;
		ct direction reply ct mark & {MARK_BITS:#x} == {MARK_BITS:#x} meta mark set ct mark
	}}
	chain through {{
		type filter hook forward priority 0; policy accept;
		ct status dnat accept
		iifname "{INGRESS_IF}" drop
		oifname "{INGRESS_IF}" drop
	}}
	chain to_host {{
		type filter hook input priority 0; policy accept;
		iifname "{INGRESS_IF}" ct state new meta l4proto tcp reject with tcp reset
		iifname "{INGRESS_IF}" ct state new reject
	}}
	chain dnat_in {{
		type nat hook prerouting priority -100; policy accept;
		iifname "{INGRESS_IF}" meta l4proto . th dport vmap @from_nodes
		iifname "{INGRESS_IF}" accept
		ip daddr != 127.0.0.0/8 fib daddr type local meta l4proto . th dport vmap @from_clients
{behind_nat}	}}
	chain dnat_out {{
		type nat hook output priority -100; policy accept;
		fib daddr type local meta l4proto . th dport vmap @from_clients
{behind_nat}	}}
	chain out {{
		type filter hook postrouting priority -150; policy accept;
		oifname "{INGRESS_IF}" tcp flags syn tcp option maxseg size set {segment_max}
		oifname "{INGRESS_IF}" meta mark set 0
		oifname "{INGRESS_IF}" accept
		ip daddr . ip daddr @own_targets drop
		ct direction reply ct original ip daddr {on_link} oifname != "{tasks}" drop
	}}
	chain nat_post {{
		type nat hook postrouting priority 99; policy accept;
		oifname "{INGRESS_IF}" ip saddr 127.0.0.0/8 snat to {on_link}
		oifname "{INGRESS_IF}" ip saddr . ip daddr @own_targets snat to {on_link}
	}}
}}
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::IngressPort;

    fn at(addr: Ipv4Addr) -> IngressNode {
        IngressNode {
            addr,
            local_addr: addr,
            segment_max: 1410,
        }
    }

    #[test]
    fn a_connection_goes_to_local_tasks_and_to_the_nodes_of_the_others() {
        let node = |n| Ipv4Addr::new(10, 0, 0, n);
        let task = |name: &str| TaskId::new(name).unwrap();
        let port = IngressPort {
            target: 80,
            addr: None,
            tasks: BTreeMap::from([
                (task("a"), node(1)),
                (task("b"), node(2)),
                (task("d"), node(2)),
            ]),
            others: BTreeSet::from([task("c")]),
        };
        let ingress = Ingress {
            nodes: BTreeSet::from([node(1), node(2)]),
            ports: BTreeMap::from([((Protocol::Tcp, 8080), port)]),
        };
        let locals = BTreeMap::from([(task("a"), Ipv4Addr::new(172, 30, 0, 5))]);
        let rules = |locals, closed| IngressRules::new(at(node(1)), &ingress, &locals, &closed);
        let open = rules(locals.clone(), BTreeSet::new());
        let text = open.replace();
        for line in [
            "numgen random mod 3 < 1 meta l4proto tcp dnat ip to 172.30.0.5:80",
            "\tmeta l4proto tcp dnat ip to 250.0.0.2:8080",
            "tcp . 8080 : goto clients-tcp-8080,",
            "tcp . 8080 : goto nodes-tcp-8080,",
            "02:42:fa:00:00:02 : 0xfa000002,",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
        let counts = rule_counts(&text);
        assert_eq!(counts["clients-tcp-8080"], 2);
        assert_eq!(counts["dnat_in"], 3);
        // A task that is not ready gets only the connections that other nodes have already sent.
        let late = BTreeMap::from([(task("c"), Ipv4Addr::new(172, 30, 0, 6))]);
        let text = rules(late, BTreeSet::new()).replace();
        let (clients, nodes) = text.split_once("chain nodes-tcp-8080").unwrap();
        assert!(!clients.contains("172.30.0.6") && nodes.contains("172.30.0.6:80"));
        let closed = rules(locals, BTreeSet::from([(Protocol::Tcp, 8080)]));
        let text = closed.replace();
        assert!(!text.contains("clients-tcp"), "{text}");
        assert!(text.contains("nodes-tcp"), "{text}");
        // A change names only what differs.
        assert_eq!(open.change_from(&open), "");
        let change = closed.change_from(&open);
        assert_eq!(change.lines().count(), 3, "{change}");
        assert!(change.contains("delete element ip clusterd_ingress from_clients { tcp . 8080"));
    }

    #[test]
    fn a_udp_flow_is_stale_if_its_task_gets_no_more_packets() {
        let [own, other] = [1, 2].map(|n| Ipv4Addr::new(10, 0, 0, n));
        let task = |name: &str| TaskId::new(name).unwrap();
        let port = IngressPort {
            target: 53,
            addr: None,
            tasks: BTreeMap::from([(task("b"), other)]),
            others: BTreeSet::from([task("a")]),
        };
        let ingress = Ingress {
            nodes: BTreeSet::from([own, other]),
            ports: BTreeMap::from([((Protocol::Udp, 5353), port)]),
        };
        let locals = BTreeMap::from([(task("a"), Ipv4Addr::new(172, 30, 0, 5))]);
        let rules = IngressRules::new(at(own), &ingress, &locals, &BTreeSet::new());
        let addresses = BTreeSet::from([own, ingress_addr(own)].map(IpAddr::V4));
        let flow = |to: (Ipv4Addr, u16), reaches: &str| Flow {
            to: to.into(),
            reaches: reaches.parse().unwrap(),
        };
        for (flow, stale) in [
            (flow((own, 5353), "250.0.0.2:5353"), false),
            (flow((own, 5353), "172.30.0.5:53"), true),
            // Sent by another node that doesn't know about the change yet.
            (flow((ingress_addr(own), 5353), "172.30.0.5:53"), false),
            // Sent before the port was published.
            (flow((own, 5353), "10.0.0.1:5353"), true),
            // To another host, or another port.
            (flow((other, 5353), "10.0.0.2:5353"), false),
            (flow((own, 54), "10.0.0.1:54"), false),
        ] {
            assert_eq!(rules.is_stale(flow, &addresses), stale, "{flow:?}");
        }
    }
}
