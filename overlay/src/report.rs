//! A node's network as the managers have to know it.

use crate::Protocol;
use ipnet::Ipv4Net;
use message::Message;

/// Findings on this node that concern the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Published ports of the cluster that this node doesn't accept, because a program of the node uses them.
    pub taken_ports: Vec<TakenPort>,
    /// Warnings about settings of the node that keep packets from containers, each with its cure.
    pub problems: Vec<Message>,
    /// Reasons why the node doesn't serve some routes, each with its cure.
    pub route_problems: Vec<Message>,
    /// URLs of the routes whose requests keep failing at this node.
    pub failing_routes: Vec<(String, proxy::Symptom)>,
    /// Container that has lately lost DNS questions to the node's limit.
    pub lookups_at_limit: Option<String>,
    /// Public key of the node's encrypted link, in base64; empty if it can't encrypt.
    pub encryption_key: String,
    /// Reason why it can't.
    pub encryption_problem: String,
    /// No network or published port of this node uses plain VXLAN.
    pub encrypts_all: bool,
    /// The kernel has no WireGuard, so the tunnel stops with the daemon.
    pub encrypts_in_daemon: bool,
    /// Routes of the node to other networks. Overlay networks should not overlap them.
    pub routes: Vec<Ipv4Net>,
    /// MTU in bytes of the link that carries the packets to other nodes.
    pub uplink_mtu: u32,
}

/// A port that a program of the node uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakenPort {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Number of the port.
    pub port: u16,
    /// The program, as far as known, such as `nginx (pid 12)`.
    pub holder: String,
}
