//! Decides which addresses the names of a zone have, and which challenges are over. Pure.
//!
//! An address leaves when its node is not ready or reports a problem with routes, and its proxy doesn't answer either. It returns when the node has been ready
//! for [`STEADY_MS`].

use api::model::{
    Certificate, DnsChallenge, DnsZone, Node, NodeId, NodeState, OUT_OF_DNS_LABEL, Timestamp,
};
use api::state::State;
use scheduler::routes::{is_manager, serves};
use std::collections::BTreeSet;
use std::net::IpAddr;

const STEADY_MS: u64 = 30_000;
const OWNED_MAX: usize = 256;

/// Returns the nodes that the names may lead to.
pub fn candidates(state: &State) -> impl Iterator<Item = &Node> {
    let nodes = state.nodes().values().map(|node| &**node);
    nodes.filter(|node| serves(state, node) && !node.spec.labels.contains_key(OUT_OF_DNS_LABEL))
}

fn is_listed(zone: &DnsZone, node: &Node) -> bool {
    node.public_addresses()
        .iter()
        .any(|it| zone.wanted.contains(it))
}

fn is_fit(node: &Node) -> bool {
    node.status.state == NodeState::Ready && node.description.route_problems.is_empty()
}

/// Returns the listed nodes that stay only while their proxies answer.
pub fn doubted(state: &State, zone: &DnsZone) -> Vec<NodeId> {
    let doubted = candidates(state).filter(|node| !is_fit(node) && is_listed(zone, node));
    doubted.map(|node| node.id).collect()
}

/// Returns the time at which the next node has been ready for long enough.
pub fn next_return(state: &State, now: Timestamp) -> Option<Timestamp> {
    let times = candidates(state)
        .filter(|node| is_fit(node))
        .map(|node| node.status.since.plus_ms(STEADY_MS));
    times.filter(|at| *at > now).min()
}

/// Returns the zone with the addresses that it shall have now, which are never none. The proxies of `silent` don't answer.
pub fn decided(state: &State, zone: &DnsZone, silent: &[NodeId], now: Timestamp) -> DnsZone {
    let stays = |node: &Node| is_listed(zone, node) && !silent.contains(&node.id);
    let is_urgent = !candidates(state).any(stays);
    let joins =
        |node: &Node| is_fit(node) && (is_urgent || node.status.since.plus_ms(STEADY_MS) <= now);
    let chosen = candidates(state).filter(|node| stays(node) || joins(node));
    let wanted = BTreeSet::from_iter(chosen.flat_map(Node::public_addresses));
    let mut zone = zone.clone();
    if !wanted.is_empty() {
        zone.wanted = Vec::from_iter(wanted);
    }
    // The user may have entered the address of any node by hand.
    let current = BTreeSet::from_iter(
        state
            .nodes()
            .values()
            .flat_map(|node| node.public_addresses()),
    );
    let new = Vec::from_iter(
        current
            .iter()
            .filter(|it| !zone.owned.contains(it))
            .cloned(),
    );
    zone.owned.extend(new);
    while zone.owned.len() > OWNED_MAX
        && let Some(at) = zone.owned.iter().position(|it| !current.contains(it))
    {
        zone.owned.remove(at);
    }
    zone
}

/// Changes of one name's records.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// All addresses that it shall have.
    pub wanted: Vec<IpAddr>,
    pub removed: Vec<IpAddr>,
    /// Addresses that no node has had. They stay.
    pub foreign: Vec<IpAddr>,
}

pub fn changes(state: &State, zone: &DnsZone, name: &str, present: &[Address]) -> Changes {
    let mut wanted = zone.wanted.clone();
    if (state.route_settings().dashboard.as_ref()).is_some_and(|route| route.host == name) {
        let managers = state.nodes().values().filter(|node| is_manager(node));
        let theirs = Vec::from_iter(managers.flat_map(|node| node.public_addresses()));
        wanted.retain(|it| theirs.contains(it));
    }
    let wanted = Vec::from_iter(wanted.iter().filter_map(|it| it.parse().ok()));
    let others = present
        .iter()
        .map(|it| it.address)
        .filter(|it| !wanted.is_empty() && !wanted.contains(it));
    let (removed, foreign) = others.partition(|it| zone.owned.contains(&it.to_string()));
    Changes {
        wanted,
        removed,
        foreign,
    }
}

/// Returns the challenges of a zone that no order waits for.
pub fn stale_challenges(state: &State, zone: &DnsZone) -> Vec<DnsChallenge> {
    if zone.challenges.is_empty() {
        return Vec::new();
    }
    let hosts = state.https_hosts();
    let attempts = hosts
        .keys()
        .filter_map(|host| state.record::<Certificate>(host)?.content.attempt.as_ref());
    let open = BTreeSet::from_iter(attempts.map(|it| (&it.dns_name, &it.answer)));
    let stale = zone
        .challenges
        .iter()
        .filter(|it| !open.contains(&(&it.name, &it.value)));
    stale.cloned().collect()
}

/// An A or AAAA record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    pub address: IpAddr,
    pub ttl_s: u32,
    /// Cloudflare answers with addresses of its own.
    pub is_proxied: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, state_of};
    use api::model::LEVEL;
    use api::state::Op;

    const NOW: Timestamp = Timestamp(100_000);

    /// Each letter is a node: ready, newly ready, down, or taken out.
    fn cluster(letters: &str) -> State {
        let nodes = letters.chars().zip(1..).map(|(letter, number)| {
            let mut node = node(number, &format!("node{number}"));
            node.description.level = LEVEL;
            node.spec.public_addresses = vec![format!("192.0.2.{number}")];
            node.status.state = if letter == 'd' {
                NodeState::Down
            } else {
                NodeState::Ready
            };
            node.status.since = if letter == 'n' { NOW } else { Timestamp(0) };
            node.spec
                .labels
                .extend((letter == 'o').then(|| (OUT_OF_DNS_LABEL.into(), String::new())));
            Op::CreateNode(Box::new(node))
        });
        state_of(nodes.collect())
    }

    fn addresses(digits: &str) -> Vec<String> {
        digits
            .chars()
            .map(|digit| format!("192.0.2.{digit}"))
            .collect()
    }

    #[test]
    fn addresses_follow_the_nodes_without_flapping_and_never_end() {
        for (nodes, listed, silent, expected) in [
            ("nnn", "", &[][..], "123"),
            ("rrd", "123", &[], "123"),
            ("rrd", "123", &[NodeId(3)], "12"),
            ("rrd", "12", &[], "12"),
            ("rrn", "12", &[], "12"),
            ("rrr", "12", &[], "123"),
            ("ddn", "1", &[NodeId(1)], "3"),
            ("ddd", "12", &[NodeId(1), NodeId(2)], "12"),
            ("ror", "123", &[], "13"),
            ("o", "1", &[], "1"),
            ("rr", "123", &[], "12"),
        ] {
            let zone = DnsZone {
                wanted: addresses(listed),
                ..DnsZone::default()
            };
            assert_eq!(
                decided(&cluster(nodes), &zone, silent, NOW).wanted,
                addresses(expected),
                "{nodes} {listed}"
            );
        }
        assert_eq!(
            next_return(&cluster("rn"), NOW),
            Some(NOW.plus_ms(STEADY_MS))
        );
    }

    #[test]
    fn only_addresses_that_nodes_have_had_are_removed() {
        let before = decided(&cluster("rr"), &DnsZone::default(), &[], NOW);
        let state = cluster("r");
        let ip = |last| IpAddr::from([192, 0, 2, last]);
        let present = [2, 9].map(|last| Address {
            address: ip(last),
            ttl_s: 60,
            is_proxied: false,
        });
        let Changes {
            wanted,
            removed,
            foreign,
        } = changes(
            &state,
            &decided(&state, &before, &[], NOW),
            "a.test",
            &present,
        );
        assert_eq!([wanted, removed, foreign], [[ip(1)], [ip(2)], [ip(9)]]);
    }
}
