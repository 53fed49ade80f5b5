//! Addresses of the cluster's nodes, their smallest MTU and the connections that they refuse, as all nodes receive them. Pure.

use api::model::{Node, Service};
use api::proto::{self, GuardedPort, Guards, Members};
use api::state::{Event, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Members as the sessions were sent them.
#[derive(Debug, Default)]
pub struct MemberList {
    sent: Table,
    /// Addresses that differ in full messages, because the state was ahead of its events. The next message repeats them.
    unsettled: BTreeSet<Ipv4Addr>,
    /// True if a full message was sent that differs from `sent`.
    is_unsettled: bool,
}

#[derive(Debug, Default, PartialEq)]
struct Table {
    guards: Option<Guards>,
    /// True for the nodes that send probes.
    nodes: BTreeMap<Ipv4Addr, bool>,
    mtu: u32,
    encrypted: bool,
    switching: bool,
}

/// Returns the smallest MTU of all nodes in bytes. Nodes that are down count, so that a failure changes no link. `None` while
/// a node runs an earlier release: it would keep sending packets that the others no longer accept.
pub fn smallest_mtu(state: &State) -> Option<u32> {
    let is_old = |node: &Node| node.description.mtu == 0 && !node.description.version.is_empty();
    if state.nodes().values().any(|node| is_old(node)) {
        return None;
    }
    let mtus = state.nodes().values().map(|node| node.description.mtu);
    mtus.filter(|mtu| *mtu >= MTU_MIN).min()
}

/// Smallest MTU with which a node starts, bytes. A lower one is not passed on to the other nodes.
pub const MTU_MIN: u32 = 626;

fn guards(state: &State) -> Option<Guards> {
    let mut ports = Vec::new();
    for service in state.services().values() {
        // The tasks of the last revision keep their ports until they are replaced.
        let earlier = service.previous.iter().filter(|_| service.proven.is_some());
        let mut seen = BTreeSet::new();
        for spec in std::iter::once(&service.spec).chain(earlier.map(|it| &**it)) {
            for (index, (port, allow)) in spec.published().enumerate() {
                let is_of_tasks = index < spec.ports.len();
                if seen.insert((port.protocol, port.published, is_of_tasks))
                    && (is_of_tasks || allow.is_some())
                {
                    ports.push(GuardedPort {
                        protocol: proto::Protocol::from(port.protocol).into(),
                        published: port.published.into(),
                        allow: allow.unwrap_or_default().to_vec(),
                        service: String::from(if is_of_tasks && allow.is_some() {
                            &*spec.name
                        } else {
                            ""
                        }),
                        is_open: allow.is_none(),
                    });
                }
            }
        }
    }
    let closed = state
        .cluster()
        .into_iter()
        .flat_map(|it| &it.spec.closed_subnets);
    let closed_subnets = closed.map(ToString::to_string).collect();
    Some(Guards {
        closed_subnets,
        ports,
        is_isolated: state
            .cluster()
            .is_some_and(|cluster| cluster.recovery.is_rehearsal),
    })
    .filter(|it| *it != Guards::default())
}

impl Table {
    fn of(state: &State) -> Self {
        let mut nodes = BTreeMap::new();
        for node in state.nodes().values() {
            *nodes.entry(node.addr).or_default() |= node.sends_probes();
        }
        let mtu = smallest_mtu(state).unwrap_or_default();
        Self {
            guards: guards(state),
            encrypted: crate::encryption::is_on(state),
            switching: crate::encryption::is_switching(state),
            nodes,
            mtu,
        }
    }

    fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Ipv4Addr> {
        let addrs = self.nodes.keys().chain(other.nodes.keys()).copied();
        addrs.filter(|addr| self.nodes.get(addr) != other.nodes.get(addr))
    }

    fn message(&self, addrs: impl IntoIterator<Item = Ipv4Addr>) -> Members {
        let mut message = Members {
            mtu: self.mtu,
            encrypted: self.encrypted,
            switching: self.switching,
            guards: self.guards.clone(),
            ..Members::default()
        };
        for addr in addrs {
            let list = match self.nodes.get(&addr) {
                Some(true) => &mut message.probing,
                Some(false) => &mut message.others,
                None => &mut message.removed,
            };
            list.push(addr.into());
        }
        message
    }
}

impl MemberList {
    /// Returns all members, for a session that opens. `is_first` is true if there is no other session.
    pub fn open(&mut self, state: &State, is_first: bool) -> Members {
        let now = Table::of(state);
        let message = now.message(now.nodes.keys().copied());
        if is_first {
            *self = Self {
                sent: now,
                ..Self::default()
            };
        } else {
            self.is_unsettled |= now != self.sent;
            self.unsettled.extend(now.differences(&self.sent));
        }
        message
    }

    /// Returns true if an event may change the members.
    pub fn concerns(event: &Event) -> bool {
        let key = |node: &Node| (node.addr, node.sends_probes(), node.description.mtu);
        let is_guarded = |service: &Service| {
            service
                .specs()
                .any(|it| !it.port_access.is_empty() || !it.ports.is_empty())
        };
        match event {
            Event::Node(_, old, new) => old.as_deref().map(key) != new.as_deref().map(key),
            Event::Service(_, old, new) => old.iter().chain(new).any(|it| is_guarded(it)),
            Event::Cluster(..) => true,
            _ => false,
        }
    }

    /// Returns the changes for all sessions, if there are any.
    pub fn advance(&mut self, state: &State) -> Option<Members> {
        let (before, now) = (std::mem::take(self), Table::of(state));
        let is_changed = before.is_unsettled || now != before.sent;
        let mut addrs = before.unsettled;
        addrs.extend(now.differences(&before.sent));
        self.sent = now;
        is_changed.then(|| self.sent.message(addrs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, state_of};
    use api::model::{LEVEL, NodeId, NodeState};
    use api::state::Op;

    fn create(id: u128, level: u32, state: NodeState, mtu: u32) -> Op {
        let mut node = node(id, &format!("node{id}"));
        node.description.level = level;
        node.description.mtu = mtu;
        node.status.state = state;
        Op::CreateNode(Box::new(node))
    }

    fn addr(id: u128) -> u32 {
        node(id, "").addr.into()
    }

    #[test]
    fn only_ready_nodes_of_this_level_probe_and_all_count_for_the_mtu() {
        let state = state_of(vec![
            create(1, LEVEL, NodeState::Ready, 1_500),
            create(2, LEVEL, NodeState::Down, 1_400),
            create(3, 3, NodeState::Ready, 0),
            create(4, LEVEL, NodeState::Ready, 68),
        ]);
        let expected = Members {
            probing: vec![addr(1), addr(4)],
            others: vec![addr(2), addr(3)],
            removed: vec![],
            mtu: 1_400,
            ..Members::default()
        };
        assert_eq!(MemberList::default().open(&state, true), expected);
    }

    #[test]
    fn only_changes_are_sent_also_those_that_a_full_message_has_anticipated() {
        let mut state = state_of(vec![create(1, LEVEL, NodeState::Ready, 1_500)]);
        let mut list = MemberList::default();
        list.open(&state, true);
        assert_eq!(list.advance(&state), None);
        apply(&mut state, vec![create(2, LEVEL, NodeState::Ready, 1_500)]);
        assert_eq!(list.advance(&state).unwrap().probing, [addr(2)]);

        apply(&mut state, vec![create(3, LEVEL, NodeState::Down, 1_280)]);
        assert_eq!(list.open(&state, false).others, [addr(3)]);
        apply(&mut state, vec![Op::RemoveNode(NodeId(3))]);
        let undone = list.advance(&state).unwrap();
        assert_eq!((undone.removed, undone.mtu), (vec![addr(3)], 1_500));
        assert_eq!(list.advance(&state), None);
    }
}
