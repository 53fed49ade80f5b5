//! Findings about zones, and about the addresses to which the names of routes lead. Pure.

use crate::proxies::serving_nodes;
use api::advice;
use api::model::Severity::{Fault, Warning};
use api::model::{
    Availability, Command, DnsZone, Finding, FindingKind, Message, Node, NodeState,
    OUT_OF_DNS_LABEL, Route, Subject, SubjectKind, is_private_host,
};
use api::state::{State, Stored};
use api::text::few;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// Longest TTL that needs no warning.
const TTL_MAX_S: u32 = 300;
/// Number of names that `doctor` resolves.
const NAMES_MAX: usize = 32;

pub fn findings(state: &State) -> impl Iterator<Item = Finding> {
    state
        .records::<DnsZone>()
        .filter_map(|zone| of_zone(state, &zone))
}

/// Returns a zone's gravest problem.
pub fn of_zone(state: &State, stored: &Stored<'_, DnsZone>) -> Option<Finding> {
    let (name, zone) = (stored.name, stored.content);
    let finding = |severity, cause: String, cure: Message| {
        Some(Subject::named(SubjectKind::Zone, name, None).finding(
            severity,
            FindingKind::Dns,
            cause,
            cure,
        ))
    };
    let published = zone.published.clone().unwrap_or_default();
    if !zone.failure.is_empty() {
        let severity = if published.addresses == zone.wanted {
            Warning
        } else {
            Fault
        };
        let usual = advice!("correct the cause, and the cluster tries again. To give it another token: {command}" => dns_add_help());
        return finding(
            severity,
            format!(
                "the records of zone {name} can't be changed: {}",
                zone.failure.cause()
            ),
            Some(zone.failure.advice())
                .filter(|it| !it.is_empty())
                .unwrap_or(usual),
        );
    }
    if zone.names.is_empty() {
        return None;
    }
    // Some clouds translate the public IPv4 address, so that no interface has it. Its records then look foreign.
    let lacks_ipv4 = |node: &&Node| {
        node.spec.public_addresses.is_empty()
            && node.public_addresses().iter().all(|it| it.contains(':'))
    };
    let lacking = Vec::from_iter(crate::dns::candidates(state).filter(lacks_ipv4));
    if let Some(first) = lacking.first() {
        let give = Command::node_public_address(
            first.public_addresses().to_vec(),
            &first.description.hostname,
        );
        return finding(
            Warning,
            format!(
                "the names of zone {name} don't lead to nodes without a public address for IPv4: {}",
                few(lacking.iter().map(|node| &*node.description.hostname))
            ),
            advice!("give each node its public ADDRESS: {command}" => give),
        );
    }
    if !published.foreign.is_empty() {
        let records = few(published.foreign.iter().map(String::as_str));
        return finding(
            Warning,
            format!("zone {name} has records that lead to no node: {records}"),
            advice!(
                "if one is a public address of a node, give it to --public-addr of {command}. Otherwise delete them at the \
                 provider" => any_node_update()
            ),
        );
    }
    let is_forgotten = |node: &&Arc<Node>| {
        node.spec.availability == Availability::Active
            && node
                .spec
                .labels
                .get(OUT_OF_DNS_LABEL)
                .is_some_and(|it| it == "removal")
    };
    if let Some(node) = state.nodes().values().find(is_forgotten) {
        let node = &node.description.hostname;
        return finding(
            Warning,
            format!(
                "the names of zone {name} don't lead to node {node}, whose removal was not completed"
            ),
            advice!("to let them lead to it again: {command}" => node_label_rm(&OUT_OF_DNS_LABEL, &node)),
        );
    }
    let is_below = |host: &str| {
        zone.names
            .iter()
            .any(|it| it.strip_prefix('*').is_some_and(|it| host.ends_with(it)))
    };
    if let Some(Route { host, .. }) = &state.route_settings().dashboard
        && is_below(host)
        && !zone.names.contains(host)
        && !crate::dns::candidates(state).all(scheduler::routes::is_manager)
    {
        let names = api::model::Quoted(zone.names.iter().chain([host]).cloned().collect());
        return finding(
            Warning,
            format!(
                "a wildcard of zone {name} leads the dashboard's name {host} to workers, which don't serve it"
            ),
            advice!("give that name its own records: {command}" => dns_follow(name, names)),
        );
    }
    let ttl = api::text::format_duration(published.ttl_s.into());
    let cause = format!(
        "resolvers keep the address of a lost node for {ttl}, the TTL of the records in zone {name}"
    );
    finding(
        Warning,
        cause,
        "set their TTL to 60 seconds at the provider".into(),
    )
    .filter(|_| published.ttl_s > TTL_MAX_S)
}

/// Returns the public names of routes that follow no nodes, if another node could serve them.
pub fn unmanaged_names(state: &State) -> Vec<String> {
    let follows = |host: &str| {
        state
            .zone_of(host)
            .is_some_and(|zone| zone.content.names.iter().any(|it| it == host))
    };
    let hosts = BTreeSet::from_iter(state.routes().map(|(route, _)| route.host.as_str()));
    let hosts = hosts
        .into_iter()
        .filter(|host| !is_private_host(host) && !host.starts_with('*') && !follows(host));
    let count = if serving_nodes(state).len() > 1 {
        NAMES_MAX
    } else {
        0
    };
    hosts.take(count).map(Into::into).collect()
}

/// Returns the finding about a name that leads to a single node, or to one that is down.
pub fn of_name(state: &State, name: &str, addresses: &[IpAddr]) -> Option<Finding> {
    let has = |node: &Node, address: &IpAddr| {
        *address == node.addr || node.public_addresses().contains(&address.to_string())
    };
    let nodes = state
        .nodes()
        .values()
        .filter(|node| addresses.iter().any(|it| has(node, it)));
    let nodes = Vec::from_iter(nodes);
    let down = nodes
        .iter()
        .find(|node| node.status.state == NodeState::Down);
    let (severity, cause, cure) = match (down, &nodes[..]) {
        (Some(node), _) => (
            Fault,
            format!(
                "{name} leads to node {}, which is down",
                node.description.hostname
            ),
            "remove its address from the name's records",
        ),
        (None, [only]) if addresses.iter().all(|it| has(only, it)) => (
            Warning,
            format!(
                "{name} leads only to node {}, and goes down with it",
                only.description.hostname
            ),
            "add the other nodes' addresses to its records",
        ),
        _ => return None,
    };
    let cure = advice!("{cure}, or let the cluster keep them: {command}" => dns_add_help());
    Some(Subject::named(SubjectKind::Route, name, None).finding(
        severity,
        FindingKind::Dns,
        cause,
        cure,
    ))
}
