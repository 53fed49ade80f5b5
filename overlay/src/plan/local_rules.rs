//! Link names and nftables rules of the networks that belong to one node.

use super::{flows::Flow, ingress::rule_counts};
use crate::{ContainerNet, NetworkId, PortBinding, Protocol, Segment};
use std::{
    collections::BTreeSet,
    fmt::Write as _,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// Table with the rules, in the host's namespace.
pub const LOCAL_TABLE: &str = "clusterd_local";
/// Name prefix of the bridges and of the host's ends of containers' links. Firewalls that accept the links of tasks
/// accept these too. The names are shorter than those of tasks' links.
pub const LOCAL_PREFIX: &str = "clg-";

/// Returns the name of a local network's bridge.
#[must_use]
pub fn local_bridge(network: &NetworkId) -> String {
    format!("{LOCAL_PREFIX}b{:.9}", network.as_str())
}

/// Returns the name of the host's end of the link with this address. So a new link replaces one with the same address
/// that the kernel hasn't removed yet.
#[must_use]
pub fn local_veth(addr: Ipv4Addr) -> String {
    format!("{LOCAL_PREFIX}v{:08x}", u32::from(addr))
}

/// Contents of the table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalRules {
    /// Networks that have a bridge.
    pub networks: BTreeSet<Segment>,
    /// Published ports with the address of their container.
    pub ports: BTreeSet<(PortBinding, Ipv4Addr)>,
    /// Advertise address of a node behind 1:1 NAT. Its own programs and containers reach published ports there too.
    pub nat_addr: Option<Ipv4Addr>,
}

impl LocalRules {
    /// Adds the networks and ports of a container.
    pub fn add(&mut self, container: &ContainerNet) {
        self.networks
            .extend(container.local_links().map(|link| link.network.clone()));
        if let Some(uplink) = container.uplink() {
            self.ports
                .extend(container.ports.iter().map(|port| (*port, uplink.addr)));
        }
    }

    /// Returns the `nft` commands that lead from `old` to these rules. `None` replaces the table.
    #[must_use]
    pub fn script(&self, old: Option<&Self>) -> String {
        match old.filter(|old| old.networks == self.networks && old.nat_addr == self.nat_addr) {
            Some(old) => {
                elements("delete", old.ports.difference(&self.ports))
                    + &elements("add", self.ports.difference(&old.ports))
            }
            None => self.table() + &elements("add", self.ports.iter()),
        }
    }

    /// Returns the number of rules in the table.
    #[must_use]
    pub fn rule_count(&self) -> usize {
        let table = self.table();
        let added = table.lines().filter(|line| line.starts_with("add rule "));
        rule_counts(&table).values().sum::<usize>() + added.count()
    }

    /// Returns true if a UDP flow to a published port leads elsewhere than the rules. `own` are the host's addresses.
    #[must_use]
    pub fn is_stale(&self, flow: Flow, own: &BTreeSet<IpAddr>) -> bool {
        own.contains(&flow.to.ip())
            && self.ports.iter().any(|(port, addr)| {
                (port.protocol, port.host_port) == (Protocol::Udp, flow.to.port())
                    && port.host_addr.is_none_or(|only| only == flow.to.ip())
                    && flow.reaches != SocketAddr::from((*addr, port.target))
            })
    }

    /// Sources are translated before the table of the tasks does it, whose rules match these links too. A host with
    /// `br_netfilter` also passes the packets within one bridge through these chains.
    fn table(&self) -> String {
        let removal = format!("table ip {LOCAL_TABLE}\ndelete table ip {LOCAL_TABLE}\n");
        if self.networks.is_empty() {
            return removal;
        }
        let mut text = format!(
            r#"{removal}table ip {LOCAL_TABLE} {{
	comment "managed by clusterd"
	map on_all {{
		type inet_proto . inet_service : ipv4_addr . inet_service
	}}
	map on_one {{
		type ipv4_addr . inet_proto . inet_service : ipv4_addr . inet_service
	}}
	chain published {{
		meta l4proto {{ tcp, udp, sctp }} dnat ip to ip daddr . meta l4proto . th dport map @on_one
		meta l4proto {{ tcp, udp, sctp }} dnat ip to meta l4proto . th dport map @on_all
	}}
	chain raw_in {{
		type filter hook prerouting priority -300; policy accept;
		iifname "{LOCAL_PREFIX}*" ip daddr 127.0.0.0/8 drop
		iifname "{LOCAL_PREFIX}*" ip saddr 127.0.0.0/8 drop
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
		type nat hook postrouting priority 99; policy accept;
		ip saddr 127.0.0.0/8 oifname "{LOCAL_PREFIX}*" masquerade
	}}
	chain to_host {{
		type filter hook input priority 0; policy accept;
	}}
	chain networks {{
	}}
	chain through {{
		type filter hook forward priority 0; policy accept;
		ct state established,related accept
		iifname "{LOCAL_PREFIX}*" jump networks
		ct status dnat accept
		oifname "{LOCAL_PREFIX}*" drop
	}}
}}
"#
        );
        let behind_nat = self.nat_addr.iter().flat_map(|addr| {
            ["dnat_in", "dnat_out"].map(|chain| format!("{chain} ip daddr {addr} jump published"))
        });
        for rule in self
            .networks
            .iter()
            .flat_map(network_rules)
            .chain(behind_nat)
        {
            let _ = writeln!(text, "add rule ip {LOCAL_TABLE} {rule}");
        }
        text
    }
}

/// Returns the rules of one network, each behind the name of its chain.
fn network_rules(network: &Segment) -> Vec<String> {
    let (bridge, subnet) = (local_bridge(&network.id), network.gateway.trunc());
    let mut rules = vec![
        format!(r#"networks iifname "{bridge}" oifname "{bridge}" accept"#),
        // Replies from a published port on the same bridge have to return through the host.
        format!("nat_post ip saddr {subnet} ct status dnat masquerade"),
        format!(
            r#"nat_post ip saddr {subnet} ip daddr != {subnet} oifname != "{bridge}" oifname != "lo" masquerade"#
        ),
    ];
    if network.internal {
        let reject = "reject with icmp type net-unreachable";
        rules.push(format!(r#"networks iifname "{bridge}" {reject}"#));
        rules.push(format!(
            r#"to_host iifname "{bridge}" ip daddr != {subnet} ct state new {reject}"#
        ));
    }
    rules
}

fn elements<'a>(action: &str, ports: impl Iterator<Item = &'a (PortBinding, Ipv4Addr)>) -> String {
    let mut text = String::new();
    for (port, to) in ports {
        let (map, addr) = match port.host_addr {
            Some(addr) => ("on_one", format!("{addr} . ")),
            None => ("on_all", String::new()),
        };
        let PortBinding {
            protocol,
            host_port,
            target,
            ..
        } = port;
        let _ = writeln!(
            text,
            "{action} element ip {LOCAL_TABLE} {map} {{ {addr}{protocol} . {host_port} : {to} . {target} }}"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_moves_changes_one_entry_and_its_flows() {
        let port = PortBinding {
            protocol: Protocol::Udp,
            host_addr: Some(Ipv4Addr::LOCALHOST),
            host_port: 53,
            host_port_last: None,
            target: 5353,
        };
        let rules = |last| LocalRules {
            ports: [(port, Ipv4Addr::new(172, 17, 0, last))].into(),
            ..LocalRules::default()
        };
        assert_eq!(
            rules(3).script(Some(&rules(2))),
            "delete element ip clusterd_local on_one { 127.0.0.1 . udp . 53 : 172.17.0.2 . 5353 }\n\
             add element ip clusterd_local on_one { 127.0.0.1 . udp . 53 : 172.17.0.3 . 5353 }\n"
        );
        let flow = Flow {
            to: "127.0.0.1:53".parse().unwrap(),
            reaches: "172.17.0.2:5353".parse().unwrap(),
        };
        let own = [flow.to.ip()].into();
        assert!(rules(3).is_stale(flow, &own));
        assert!(!rules(2).is_stale(flow, &own));
    }
}
