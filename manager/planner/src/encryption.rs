//! The switch between plain and encrypted traffic of containers. Pure.
//!
//! ```text
//! settled ─ `spec.encrypt` changes ─► switching ─ each node gets the probes of all others ─► `encrypted` changes
//!    ▲                                    │                                on the new path
//!    └──── `spec.encrypt` changes back ───┘
//! ```
//!
//! Traffic stays on the old path until the new one works, so a closed port takes no site down. The probes also complete
//! WireGuard's handshakes. Nothing but a change of `spec.encrypt` starts a switch.
//!
//! No node joins with plain traffic to or from a public address, unless a user has turned the encryption off: see [`join_path`].

use api::model::{
    Cluster, DataPath, LEVEL_0_5, LEVEL_0_8, Message, Node, NodeState, is_public_address,
};
use api::state::{Op, State};
use api::{advice, message};
use std::net::Ipv4Addr;

/// Returns true if all traffic goes through the tunnel.
pub fn is_on(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| cluster.encrypted)
}

/// Returns true while nodes test the other path. A single node has nothing to test.
pub fn is_switching(state: &State) -> bool {
    let wanted = state.cluster().and_then(|cluster| cluster.spec.encrypt);
    wanted == Some(!is_on(state)) && state.nodes().len() > 1
}

/// Returns true if any traffic needs the tunnel.
pub fn uses_tunnel(state: &State) -> bool {
    let mut networks = state.networks().values();
    is_on(state) || networks.any(|network| network.spec.encrypted)
}

/// Returns the UDP port of encrypted or of plain traffic.
pub fn port(state: &State, encrypted: bool) -> u16 {
    let path = state
        .cluster()
        .map_or_else(DataPath::default, |cluster| cluster.spec.data_path());
    if encrypted {
        path.encrypted_port()
    } else {
        path.port
    }
}

/// Returns the reason why a node might be cut off by the encryption, or go on without it.
pub fn obstacle(state: &State) -> Option<Message> {
    state.nodes().values().find_map(|node| {
        let known = &node.description;
        let (name, problem) = (&known.hostname, &known.encryption_problem);
        // A node that has never connected has no version.
        if known.feature_level() < LEVEL_0_5 && !known.version.is_empty() {
            return Some(message!(
                "node {name} runs an earlier version, which can't encrypt all traffic";
                "bring all nodes to one version: {command}" => machine_upgrade()
            ));
        }
if node.status.state == NodeState::Down {
return Some(message!("node {name} is down, so the encrypted path to it can't be tested"; "to start or remove it, see {command}" => status()));
}
        (!problem.is_empty()).then(|| message!("node {name} can't encrypt: {problem}"))
    })
}

/// Returns true if a user has turned the encryption off. Below [`LEVEL_0_8`], a switch that has failed counts as that too.
pub fn is_declined(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| {
        cluster.spec.encrypt == Some(false)
            && (cluster.spec.allows_plain || state.level() < LEVEL_0_8)
    })
}

/// The path of a joining node's traffic.
#[derive(Debug, PartialEq)]
pub enum JoinPath {
    Plain,
    /// Holds the change that turns the encryption on, unless it is on already.
    Encrypted(Option<Op>),
}

/// Returns the path for a node that joins at `addr`. A single node has no traffic to move, so its encryption starts with the join.
///
/// # Errors
/// If plain traffic would use a public address, and no user has allowed that.
pub fn join_path(state: &State, addr: Ipv4Addr) -> Result<JoinPath, Message> {
    if is_on(state) {
        return Ok(JoinPath::Encrypted(None));
    }
    let mut addrs = state.nodes().values().map(|node| node.addr).chain([addr]);
    let public = addrs.find(|addr| is_public_address((*addr).into()));
    let (Some(old), Some(public)) = (state.cluster(), public) else {
        return Ok(JoinPath::Plain);
    };
    if is_declined(state) {
        return Ok(JoinPath::Plain);
    }
    // An interrupted join leaves a node that has never connected.
    let members = state.nodes().values().filter(|node| {
        node.status.state != NodeState::Unknown || !node.description.version.is_empty()
    });
    if members.count() > 1 || obstacle(state).is_some() {
        return Err(plain_refusal(state, public));
    }
    let mut cluster = Cluster::clone(old);
    cluster.spec.encrypt = Some(true);
    cluster.encrypted = true;
    Ok(JoinPath::Encrypted(Some(Op::UpdateCluster {
        at_revision: old.meta.revision,
        cluster: Box::new(cluster),
    })))
}

/// Returns the refusal of a new address that would send a node's plain traffic through the internet for the first time.
pub fn refuse_address(state: &State, node: &Node, addr: Ipv4Addr) -> Option<Message> {
    let becomes_public = is_public_address(addr.into()) && !is_public_address(node.addr.into());
    let is_exposed = becomes_public && state.nodes().len() > 1 && !is_on(state);
    (is_exposed && !is_declined(state)).then(|| plain_refusal(state, addr))
}

fn plain_refusal(state: &State, public: Ipv4Addr) -> Message {
    let cause = message!(
        "traffic between nodes isn't encrypted, and would use the public address {public}"
    );
    let refusal = match obstacle(state) {
        Some(obstacle) => cause.joined(": ", obstacle),
        None => cause.and(advice!(
            "open {}/udp between all nodes, and run {command} on a manager", port(state, true) => set_encryption()
        )),
    };
    refusal.and(plain_advice())
}

/// Returns the advice for a user who trusts the network between the nodes.
pub fn plain_advice() -> Message {
    advice!("if nobody else can read that traffic, allow it with {command} on a manager" => set_no_encryption())
}

/// Returns the nodes that take part in a switch. A node that is down doesn't prevent the way back to plain traffic.
pub fn participants(state: &State) -> impl Iterator<Item = &Node> {
    let nodes = state.nodes().values().map(|node| &**node);
    nodes.filter(|node| node.status.state != NodeState::Down)
}

/// Returns the nodes that miss the most probes on the new path, or none if all probes arrive.
pub fn unreached(state: &State) -> Vec<&Node> {
    // A count from before the last switch is about the other path.
    let peers = |node: &Node| match node.description.encrypts_all == is_on(state) {
        true => node.description.trial_peers as usize,
        false => 0,
    };
    let fewest = participants(state).map(peers).min();
    let fewest = fewest.filter(|fewest| fewest + 1 < participants(state).count());
    participants(state)
        .filter(|node| Some(peers(node)) == fewest)
        .collect()
}

/// Returns the change that moves the traffic, once the new path works.
pub fn advance(state: &State) -> Option<Op> {
    let old = state.cluster()?;
    let is_possible = match (old.encrypted, old.spec.encrypt?) {
        (false, true) => is_switching(state) && obstacle(state).is_none(),
        (true, false) => true,
        (false, false) | (true, true) => false,
    };
    (is_possible && unreached(state).is_empty()).then(|| Op::UpdateCluster {
        at_revision: old.meta.revision,
        cluster: Box::new(Cluster {
            encrypted: !old.encrypted,
            ..Cluster::clone(old)
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_path::{refuse_session, refuse_unguarded};
    use crate::findings::encryption::{unfinished_switch, warning};
    use crate::testing::{apply, cluster_state, node};
    use api::model::{ClusterSpec, LEVEL, LEVEL_0_4, Severity};
    use std::sync::Arc;

    const PUBLIC: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
    const PRIVATE: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 1);

    /// Returns a cluster that is to leave the path `encrypted`, with nodes that get the probes of so many others.
    fn switching(encrypted: bool, peers: &[u32], change_last: fn(&mut Node)) -> State {
        let mut tables = cluster_state().tables();
        let cluster = Arc::make_mut(tables.cluster.as_mut().unwrap());
        (cluster.encrypted, cluster.spec.encrypt) = (encrypted, Some(!encrypted));
        tables.nodes = Vec::from_iter((1..).zip(peers).map(|(id, peers)| {
            let mut node = node(id, &format!("node{id}"));
            let known = &mut node.description;
            (known.level, known.version) = (LEVEL, "any".into());
            (known.encrypts_all, known.trial_peers) = (encrypted, *peers);
            Arc::new(node)
        }));
        change_last(Arc::make_mut(tables.nodes.last_mut().unwrap()));
        State::from_tables(tables)
    }

    #[track_caller]
    fn waits(state: &State, reason: &str) {
        assert_eq!(advance(state), None);
        let cause = unfinished_switch(state).unwrap().cause;
        assert!(cause.contains(reason), "{cause}");
    }

    #[test]
    fn traffic_moves_once_each_node_reaches_all_others() {
        for (encrypted, port) in [(false, 4790), (true, 4789)] {
            let reason = format!("{port}/udp don't reach node3");
            assert!(advance(&switching(encrypted, &[2, 2, 2], |_| {})).is_some());
            waits(&switching(encrypted, &[1, 1, 0], |_| {}), &reason);
            waits(
                &switching(encrypted, &[2, 2, 2], |late| {
                    late.description.encrypts_all ^= true
                }),
                &reason,
            );
            let one_down = switching(encrypted, &[1, 1, 0], |lost| {
                lost.status.state = NodeState::Down
            });
            assert_eq!(advance(&one_down).is_some(), encrypted);
        }
    }

    /// Returns a plain cluster whose nodes have these addresses.
    fn plain(addrs: &[Ipv4Addr], choose: fn(&mut ClusterSpec)) -> State {
        let mut tables = switching(false, &vec![0; addrs.len()], |_| {}).tables();
        let spec = &mut Arc::make_mut(tables.cluster.as_mut().unwrap()).spec;
        spec.encrypt = None;
        choose(spec);
        for (node, addr) in tables.nodes.iter_mut().zip(addrs) {
            Arc::make_mut(node).addr = *addr;
        }
        let mut state = State::from_tables(tables);
        apply(&mut state, vec![Op::RaiseLevel(LEVEL)]);
        state
    }

    fn decline(spec: &mut ClusterSpec) {
        spec.encrypt = Some(false);
        spec.allows_plain = true;
    }

    #[test]
    fn no_node_joins_with_plain_traffic_on_a_public_address() {
        for (own, joining) in [(PUBLIC, PRIVATE), (PRIVATE, PUBLIC)] {
            let mut single = plain(&[own], |_| {});
            let Ok(JoinPath::Encrypted(Some(start))) = join_path(&single, joining) else {
                panic!("{joining} joins {own} without the encryption");
            };
            apply(&mut single, vec![start]);
            assert_eq!(join_path(&single, joining), Ok(JoinPath::Encrypted(None)));

            let refusal = join_path(&plain(&[own, PRIVATE], |_| {}), joining).unwrap_err();
            assert!(refusal.contains("open 4790/udp"), "{refusal}");
            let declined = plain(&[own, PRIVATE], decline);
            assert_eq!(join_path(&declined, joining), Ok(JoinPath::Plain));
        }
        let private = plain(&[PRIVATE, PRIVATE], |_| {});
        assert_eq!(join_path(&private, PRIVATE), Ok(JoinPath::Plain));
        let node = private.nodes().values().next().unwrap();
        assert!(refuse_address(&private, node, PUBLIC).is_some());
    }

    #[test]
    fn plain_traffic_on_a_public_address_is_a_fault_unless_a_user_has_chosen_it() {
        let severity = |choose| {
            warning(&plain(&[PUBLIC, PRIVATE], choose))
                .unwrap()
                .severity
        };
        assert_eq!(severity(|_| {}), Severity::Fault);
        assert_eq!(severity(|spec| spec.encrypt = Some(true)), Severity::Fault);
        assert_eq!(severity(|spec| spec.encrypt = Some(false)), Severity::Fault);
        assert_eq!(severity(decline), Severity::Warning);
    }

    #[test]
    fn a_single_node_waits_for_a_second_one_without_a_warning() {
        let state = switching(false, &[0], |_| {});
        assert_eq!((advance(&state), unfinished_switch(&state)), (None, None));
    }

    #[test]
    fn no_node_is_left_that_would_send_plain_traffic() {
        let old = |node: &mut Node| {
            (node.description.level, node.status.state) = (LEVEL_0_4, NodeState::Down)
        };
        waits(
            &switching(false, &[1, 1, 0], old),
            "node3 runs an earlier version",
        );
        let unable = |node: &mut Node| node.description.encryption_problem = "no TUN".into();
        waits(
            &switching(false, &[1, 1], unable),
            "node2 can't encrypt: no TUN",
        );
        for encrypted in [false, true] {
            let state = switching(encrypted, &[0], old);
            let downgraded = &state.nodes().values().next().unwrap().description;
            assert_eq!(refuse_session(&state, downgraded).is_some(), encrypted);
            assert_eq!(refuse_unguarded(&state, LEVEL_0_4).is_some(), encrypted);
            assert!(refuse_unguarded(&state, LEVEL).is_none());
        }
    }
}
