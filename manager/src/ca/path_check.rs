//! The cluster's side of the test of the encrypted path to a machine that is about to join.

use api::model::{Node, PROBE_GROUP_MAX};
use api::proto::machine_client::MachineClient;
use api::proto::{ProbeJoinReply, ProbeJoinRequest, ProbePeer, ProbeRequest};
use api::state::State;
use futures_util::future::join_all;
use rpc::dialer::Dialer;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Number of a node's rounds after which the machine's probes count as lost.
const ROUNDS_MAX: usize = 15;
/// Number of rounds that a node sends in any case. A firewall that tracks connections may drop the first ones.
const ROUNDS_MIN: usize = 4;
/// Time after which a node that has not finished its rounds is left out.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Returns the nodes that take part in the test.
pub(super) fn peers(state: &State) -> Vec<Arc<Node>> {
    let ready = state.nodes().values().filter(|node| node.sends_probes());
    ready.take(PROBE_GROUP_MAX).cloned().collect()
}

/// Lets each peer exchange probes with the machine.
pub(super) async fn exchange(
    dialer: &Dialer,
    peers: &[Arc<Node>],
    request: &ProbeJoinRequest,
) -> ProbeJoinReply {
    let tests = peers
        .iter()
        .map(|node| timeout(TIMEOUT, is_reached(dialer, node, request)));
    let mut reply = ProbeJoinReply::default();
    for (node, result) in peers.iter().zip(join_all(tests).await) {
        let Ok(Some(is_reached)) = result else {
            continue;
        };
        reply.senders.push(node.addr.into());
        if !is_reached {
            reply.unreached.push(node.addr.into());
        }
    }
    reply
}

/// Returns true if a node receives the machine's probes on the encrypted port. `None` if the node can't run the test.
async fn is_reached(dialer: &Dialer, node: &Node, request: &ProbeJoinRequest) -> Option<bool> {
    let probe = ProbeRequest {
        run: request.run,
        mtu: 0,
        peers: vec![ProbePeer {
            addr: request.addr,
            port: request.port,
            exchanges_probes: true,
        }],
    };
    let channel = dialer.unshared(&format!("{}:{}", node.addr, node.port), node.id);
    let mut client = MachineClient::new(channel);
    let mut reports = client.probe(probe).await.ok()?.into_inner();
    for round in 1..=ROUNDS_MAX {
        let report = reports.message().await.ok()??;
        if round >= ROUNDS_MIN && report.peers.iter().any(|peer| peer.encrypted_bytes > 0) {
            return Some(true);
        }
    }
    Some(false)
}
