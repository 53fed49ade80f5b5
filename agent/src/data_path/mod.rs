//! Tests the data path: this node sends probes to the VXLAN port of the other nodes, and reports whose probes it misses.
//!
//! ```text
//! sender: UDP socket ─ VXLAN packet, small or full-size ─► receiver: VXLAN port ─► link of the probes ─► tracker
//! ```
//!
//! Probes have the addresses, the port and the sizes of containers' packets, so firewalls treat both alike. Nothing
//! answers a probe, so each finding has a direction. A node without peers sends nothing and opens no port.
//!
//! `on_demand` tests all ports at once for `clusterctl doctor`.

mod on_demand;
mod packet;
mod sockets;
mod tracker;

use api::wire::Marked;
pub use on_demand::PathTester;

use crate::members::Members;
use api::model::Message;
use api::proto::NodeDescription;
use packet::{Probe, Size};
use sockets::{OpenError, Receiver};
use std::net::Ipv4Addr;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracker::Tracker;

/// This node's end of the data path.
#[derive(Debug, Clone, Copy)]
pub struct DataPathEnd {
    /// Advertise address.
    pub addr: Ipv4Addr,
    /// Address of the interface, which differs from `addr` behind 1:1 NAT.
    pub local: Ipv4Addr,
    /// UDP port of VXLAN.
    pub port: u16,
}

/// Results of the probes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// Nodes of which no probe arrives.
    lost: Vec<Ipv4Addr>,
    /// Nodes of which only small probes arrive.
    large_lost: Vec<Ipv4Addr>,
    /// Warning about this node, with its cure.
    problem: Option<Message>,
}

impl Findings {
    /// Adds the findings to the node's description.
    pub fn add_to(&self, description: &mut NodeDescription) {
        let numbers = |addrs: &[Ipv4Addr]| addrs.iter().copied().map(u32::from).collect();
        description.packets_lost_from = numbers(&self.lost);
        description.large_packets_lost_from = numbers(&self.large_lost);
        let problems = Vec::from_iter(self.problem.clone());
        description.network_problems.extend(problems.wire_text());
        description
            .network_problems_marks
            .extend(problems.wire_marks());
    }
}

/// State of the probes while this node has peers.
struct Prober {
    end: DataPathEnd,
    tracker: Tracker,
    receiver: Option<Receiver>,
    /// Reason that there is no receiver.
    failure: Option<OpenError>,
}

/// Sends and receives probes until `members` closes. Cancel-safe: the link of the probes ends with its socket.
pub(crate) async fn run(
    end: DataPathEnd,
    mut members: watch::Receiver<Members>,
    findings: watch::Sender<Findings>,
) {
    let mut prober = Prober {
        end,
        tracker: Tracker::default(),
        receiver: None,
        failure: None,
    };
    let mut due = Instant::now();
    loop {
        // Each branch is cancel-safe. The timer comes before the socket, so that a flood of packets can't stop the probes.
        tokio::select! {
            biased;
            changed = members.changed() => {
                if changed.is_err() {
                    return;
                }
                prober.tracker.set_peers(&members.borrow_and_update().probing, end.addr);
                if prober.tracker.is_empty() {
                    (prober.receiver, prober.failure) = (None, None);
                }
            }
            () = sleep_until(due), if !prober.tracker.is_empty() => {
                let mtu = members.borrow().mtu;
                prober.step(mtu).await;
                due = Instant::now() + prober.tracker.interval();
            }
            probe = receive(prober.receiver.as_ref()) => {
                if !probe.is_some_and(|probe| prober.tracker.received(probe)) {
                    continue;
                }
            }
        }
        let now = prober.findings();
        if *findings.borrow() != now {
            findings.send_replace(now);
        }
    }
}

/// Waits for the next packet. Never returns without a receiver.
async fn receive(receiver: Option<&Receiver>) -> Option<Probe> {
    match receiver {
        Some(receiver) => receiver.next().await,
        None => std::future::pending().await,
    }
}

impl Prober {
    /// Sends probes to the next peer. `mtu` is the size of the large one, bytes.
    async fn step(&mut self, mtu: Option<u32>) {
        if self.receiver.is_none() && (self.failure.is_none() || self.tracker.begins_round()) {
            self.open().await;
        }
        let Some(peer) = self.tracker.next_peer() else {
            return;
        };
        let sender = self.end.addr;
        let packets = [Size::Small, Size::Full].map(|size| Probe { sender, size }.encode(mtu));
        if let Err(error) = sockets::send(self.end, peer, &packets) {
            // The peer reports the missing probes.
            tracing::debug!(%peer, %error, "can't send a probe");
        }
    }

    async fn open(&mut self) {
        match Receiver::open(self.end.port).await {
            Ok(receiver) => {
                (self.receiver, self.failure) = (Some(receiver), None);
                self.tracker.forget_losses();
            }
            Err(error) => {
                if self.failure.is_none() && !matches!(error, OpenError::LinkExists) {
                    tracing::warn!(%error, "can't receive the probes of other nodes");
                }
                self.failure = Some(error);
            }
        }
    }

    fn findings(&self) -> Findings {
        match &self.failure {
            None => self.tracker.findings(),
            Some(error) => Findings {
                problem: match error {
                    OpenError::PortTaken(port) => Some(sockets::port_taken(port.to_owned())),
                    _ => None,
                },
                ..Findings::default()
            },
        }
    }
}
