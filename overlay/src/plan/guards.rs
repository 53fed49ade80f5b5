//! The rules that limit published ports to some clients, and keep containers from closed subnets.

use super::{ingress::INGRESS_IF, names::HOST_VETH_PREFIX};
use crate::Guards;
use ipnet::IpNet;

/// The tables, for IPv4 and for IPv6.
pub const GUARD_TABLES: [&str; 2] = ["ip clusterd_guards", "ip6 clusterd_guards"];

/// Returns the commands that replace each of [`GUARD_TABLES`], with the number of its rules. A table without rules is removed.
#[must_use]
pub fn guard_tables(guards: &Guards) -> [(String, usize); 2] {
    let links = format!("\"{HOST_VETH_PREFIX}*\"");
    let (mut forwarded, mut relayed) = (Vec::new(), Vec::new());
    for subnet in &guards.closed_subnets {
        let to = format!(
            "iifname {links} oifname != {links} oifname != \"{INGRESS_IF}\" ct direction original ip daddr {subnet}"
        );
        // Some clouds have their name server at the address of their metadata service.
        forwarded.push(format!(
            "{to} meta l4proto {{ tcp, udp }} th dport 53 accept"
        ));
        forwarded.push(format!("{to} reject with icmp type admin-prohibited"));
    }
    let limited = guards.ports.iter();
    for ((protocol, port), allow) in limited.filter_map(|it| Some((it.port, it.allow.as_ref()?))) {
        let others = |family: &str, is_ipv4: bool| {
            let own = IpNet::aggregate(allow)
                .into_iter()
                .filter(|it| it.addr().is_ipv4() == is_ipv4);
            let own = Vec::from_iter(own.map(|it| it.to_string())).join(", ");
            if own.is_empty() {
                own
            } else {
                format!("{family} saddr != {{ {own} }} ")
            }
        };
        // The node that a client has reached has checked it.
        forwarded.insert(0, format!(
            "iifname != \"{INGRESS_IF}\" ct status dnat ct direction original meta l4proto {protocol} ct original proto-dst {port} {}drop",
            others("ip", true)
        ));
        // Connections over IPv6 end in a process of the node.
        relayed.push(format!(
            "iifname != \"lo\" ct direction original {protocol} dport {port} {}drop",
            others("ip6", false)
        ));
    }
    let [ipv4, ipv6] = GUARD_TABLES;
    [
        table(ipv4, "forward", &forwarded),
        table(ipv6, "input", &relayed),
    ]
}

fn table(name: &str, hook: &str, rules: &[String]) -> (String, usize) {
    let mut text = format!("table {name}\ndelete table {name}\n");
    if !rules.is_empty() {
        text += &format!(
            "table {name} {{\n\tcomment \"managed by clusterd, which reverts other changes\"\n\tchain guards {{\n\t\ttype filter hook {hook} priority -1; \
             policy accept;\n\t\t{}\n\t}}\n}}\n",
            rules.join("\n\t\t")
        );
    }
    (text, rules.len())
}
