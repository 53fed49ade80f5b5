//! Changes of a node's address. The node itself checks whether it has the address, and is asked at its known and at its
//! new address.

use super::Control;
use crate::dispatch::managers;
use crate::statuses::reason;
use api::model::{Node, NodeState};
use api::proto::machine_client::MachineClient;
use api::proto::{
    NoteManagersRequest, SetAddressRequest, SetNodeAddressReply, SetNodeAddressRequest,
};
use api::state::State;
use api::{convert, message};
use planner::lookup;
use planner::refusal::Refusal;
use rpc::messages::refusal;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Timeout of the call to the node.
const BOUND: Duration = Duration::from_secs(4);

/// Reads an address that a node could have.
fn read(text: &str) -> Result<Ipv4Addr, Refusal> {
    let addr: Ipv4Addr = text.trim().parse().map_err(|_| {
        Refusal::invalid(format!(
            "{text:?} is not an IPv4 address; give one that the machine has, such as 192.168.205.10"
        ))
    })?;
    let what = match addr {
        _ if addr.is_unspecified() => "stands for any address",
        _ if addr.is_loopback() => "is every machine's own loopback",
        _ if addr.is_multicast() => "is a multicast address",
        _ if addr.is_broadcast() => "is the broadcast address",
        _ => return Ok(addr),
    };
    Err(Refusal::invalid(format!(
        "{addr} {what}: other nodes can't reach a node there"
    )))
}

/// Returns another ready node that has this address.
fn holder<'a>(state: &'a State, node: &Node, addr: Ipv4Addr) -> Option<&'a Node> {
    state.nodes().values().map(|other| &**other).find(|other| {
        other.id != node.id && other.addr == addr && other.status.state == NodeState::Ready
    })
}

pub async fn set(
    control: &Control,
    request: SetNodeAddressRequest,
) -> Result<SetNodeAddressReply, Status> {
    let addr = read(&request.addr)?;
    let node = control
        .read(|state| {
            let node = lookup::node(state, &request.node)?;
            if let Some(refusal) = planner::encryption::refuse_address(state, &node, addr) {
                return Err(Refusal::first(refusal));
            }
            match holder(state, &node, addr) {
                Some(other) => Err(Refusal::taken(format!(
                    "node {} is at {addr}: two nodes can't have one address",
                    lookup::name(other)
                ))),
                None => Ok(node),
            }
        })
        .await??;
    let mut silent = Vec::new();
    let mut refused = None;
    let mut places = vec![node.addr, addr];
    places.dedup();
    for place in places {
        let at = format!("{place}:{}", node.port);
        let asks = SetAddressRequest {
            addr: addr.into(),
            is_reached: place == addr,
        };
        let mut client = MachineClient::new(control.local.dialer.node(&at, node.id));
        match timeout(BOUND, client.set_address(asks)).await {
            Ok(Ok(_)) => {
                let managers = managers(&control.local.handle);
                // A node with a session knows the managers already.
                let told = client.note_managers(NoteManagersRequest { managers });
                let _ = timeout(BOUND, told).await;
                return Ok(SetNodeAddressReply {
                    node_id: convert::id_bytes(node.id.0),
                });
            }
            Ok(Err(status)) if status.code() == Code::Unavailable => silent.push(reason(&status)),
            // The node refuses an address that it doesn't have, unless the call reaches it there through NAT.
            Ok(Err(status)) => {
                let text = format!("node {}: {}", lookup::name(&node), status.message());
                refused = Some(Status::new(status.code(), text));
            }
            Err(_) => silent.push(format!("{at} does not answer")),
        }
    }
    if let Some(status) = refused {
        return Err(status);
    }
    Err(refusal(
        Code::Unavailable,
        message!(
            "node {} can't be reached ({})", lookup::name(&node), silent.join("; ");
            "run {command} on it" => node_own_address(&addr.to_string())
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, state_of};
    use api::model::{NodeId, NodeStatus};
    use api::state::Op;

    #[test]
    fn an_invalid_node_address_is_refused() {
        for (text, why) in [
            ("nonsense", "not an IPv4 address"),
            ("10.0.0.1:2377", "not an IPv4 address"),
            ("fe80::1", "not an IPv4 address"),
            ("0.0.0.0", "any address"),
            ("127.0.0.1", "loopback"),
            ("224.0.0.5", "multicast"),
            ("255.255.255.255", "broadcast"),
        ] {
            let refused = read(text).unwrap_err();
            assert!(
                refused.text.contains(why) && refused.text.contains(text),
                "{refused}"
            );
        }
        assert_eq!(read(" 10.1.2.3 ").unwrap(), Ipv4Addr::new(10, 1, 2, 3));
    }

    #[test]
    fn an_address_of_a_ready_node_can_not_be_taken() {
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "node1"))),
            Op::CreateNode(Box::new(node(2, "node2"))),
        ]);
        let mut set = |to| {
            let status = NodeStatus {
                state: to,
                ..NodeStatus::default()
            };
            apply(
                &mut state,
                vec![Op::SetNodeStatus {
                    id: NodeId(2),
                    status,
                    description: None,
                    addr: Some((Ipv4Addr::new(10, 7, 7, 7), 2377)),
                }],
            );
            let first = state.nodes()[&NodeId(1)].clone();
            let held = |addr| holder(&state, &first, addr).map(|node| node.id);
            (held([10, 7, 7, 7].into()), held([10, 7, 7, 8].into()))
        };
        assert_eq!(set(NodeState::Ready), (Some(NodeId(2)), None));
        assert_eq!(set(NodeState::Down), (None, None));
    }
}
