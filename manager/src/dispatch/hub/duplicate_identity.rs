//! Detection of two machines with one identity (a cloned disk), and of two nodes with one address.

use super::Hub;
use api::message;
use api::model::NodeId;
use api::proto::ManagerMessage;
use api::proto::manager_message::Message as ToAgent;
use bytes::Bytes;
use rpc::messages::refusal;
use std::net::Ipv4Addr;
use std::time::Instant;
use tonic::{Code, Status};

impl Hub {
    /// Returns the refusal if another machine with this node's identity is connected.
    pub(super) fn twin(&self, node: NodeId, instance: &Bytes, addr: Ipv4Addr) -> Option<Status> {
        let first = self.sessions.get(&node)?;
        let at = Instant::now();
        let same = first.instance == *instance || first.instance.is_empty() || instance.is_empty();
        if same || at.saturating_duration_since(first.heard.at()) > self.silence_max() {
            return None;
        }
        let text = message!(
            "two machines have the identity of node {node}: the one at {} is connected, this one calls from {addr}", first.addr;
            "is this a cloned disk? run {command} on the copy, then join it again" => leave_force()
        );
        if self.overview.has_twin(node, addr, at) {
            tracing::error!(%node, first = %first.addr, second = %addr, "{text}");
            let notice = format!(
                "a second machine, at {addr}, has this node's identity and was refused; is it a copy of this one's disk?"
            );
            // Tells the connected machine. With a full queue, only the managers' log has it.
            let _ = first.out.try_send(Ok(ManagerMessage {
                message: Some(ToAgent::Notice(notice)),
            }));
        }
        Some(refusal(Code::AlreadyExists, text))
    }

    /// Returns the refusal if another connected node has this address. Traffic for either node could reach the other. A
    /// node that has moved away sends no heartbeats from there any more.
    pub(super) fn taken(&self, node: NodeId, addr: (Ipv4Addr, u16)) -> Option<Status> {
        let at = Instant::now();
        let (other, _) = self.sessions.iter().find(|(other, session)| {
            **other != node
                && (session.addr, session.port) == addr
                && at.saturating_duration_since(session.heard.at()) <= self.silence_max()
        })?;
        let name = self.handle.read(|state| {
            let known = state.nodes().get(other);
            known.map(|known| known.description.hostname.clone())
        });
        let text = message!(
            "node {} ({other}) already has the address {}", name.unwrap_or_default(), addr.0;
            "give this node another one with {command} on it" => node_own_address("ADDRESS")
        );
        tracing::error!(%node, "{text}");
        Some(refusal(Code::AlreadyExists, text))
    }
}
