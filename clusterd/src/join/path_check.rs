//! Tests the encrypted path to the cluster's nodes before this machine joins.

use super::{Joiner, within};
use agent::DataPathEnd;
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{DataPath, JoinToken, data_path_port};
use api::proto::ca_client::CaClient;
use api::proto::{CheckJoinReply, ProbeJoinRequest, ProbePeer, ProbeRequest};
use api::text::few;
use futures_util::StreamExt;

/// Fails unless probes pass the encrypted port in both directions, between this machine and each peer that takes part.
pub(super) async fn check(
    manager: &str,
    client: &mut CaClient,
    token: &JoinToken,
    joiner: &Joiner,
    checked: &CheckJoinReply,
) -> Result<()> {
    let peers = &checked.encrypted_peers;
    if peers.is_empty() {
        return Ok(());
    }
    let path = DataPath {
        port: data_path_port(checked.data_path_port)
            .with_context(|| format!("{manager} sent an invalid port for the data path"))?,
        gateway_pool: None,
    };
    let end = DataPathEnd {
        addr: joiner.place.addr,
        local: joiner.place.local_addr(),
        port: path.port,
    };
    let receivers = peers.iter().map(|peer| ProbePeer {
        addr: peer.addr,
        port: peer.port,
        exchanges_probes: true,
    });
    let own = ProbeRequest {
        run: rand::random(),
        mtu: 0,
        peers: receivers.collect(),
    };
    let request = ProbeJoinRequest {
        secret: token.secret.clone(),
        addr: joiner.place.addr.into(),
        port: joiner.port.into(),
        run: own.run,
    };

    let mut reports = end.probe(&own)?.fuse();
    let send = async {
        while reports.next().await.is_some() {}
        std::future::pending().await
    };
    let reply = tokio::select! {
        reply = within(manager, client.probe_join(request)) => reply?,
        never = send => never,
    };
    // Each report has all probes that have arrived so far.
    let report = reports.next().await.context("the probes ended early")??;

    let mut cut_off = reply.unreached;
    for result in report.peers {
        if result.encrypted_bytes == 0 && reply.senders.contains(&result.addr) {
            cut_off.push(result.addr);
        }
    }
    let cut_off = peers.iter().filter(|peer| cut_off.contains(&peer.addr));
    let names = few(cut_off.map(|peer| peer.hostname.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    let port = path.encrypted_port();
    bail!(message!(
        "traffic between nodes has to be encrypted, but test packets on {port}/udp don't pass between this machine and {names}";
        "open {port}/udp between all nodes, in their firewalls and in those of the provider, then join again";
        "if nobody else can read that traffic, allow plain traffic with {command} on a manager" => set_no_encryption()
    ))
}
