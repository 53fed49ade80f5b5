//! Tests the data path: this node sends probes to the VXLAN port of the other nodes, and reports whose probes it misses.
//!
//! ```text
//! sender: UDP socket ─ VXLAN packet, small or full-size ─► receiver: VXLAN port ─► link of the probes ─► tracker
//! ```
//!
//! Probes have the addresses, the port and the sizes of containers' packets, so firewalls treat both alike. Nothing
//! answers a probe, so each finding has a direction. Each one also repeats the time of the last one in the
//! other direction, which gives the round trip. A node without peers sends nothing and opens no port.
//!
//! While the cluster encrypts its traffic, the same packets go through the tunnel, to a UDP socket in its namespace. Before a
//! switch of the encryption, both paths are tested.
//!
//! `on_demand` tests all ports at once for `clusterctl doctor`. `nearest` turns the round trips into a preference for near tasks.

pub(crate) mod nearest;
mod on_demand;
mod packet;
mod round_trip;
mod sockets;
mod tracker;

use api::wire::Marked;
pub use on_demand::PathTester;

use crate::assignments::members::Members;
use crate::data_path::nearest::Distances;
use api::model::{Message, PROBE_STEP_MIN};
use api::proto::{NodeDescription, RoundTrip};
use packet::{Probe, Size};
use sockets::{OpenError, Received, Receiver};
use std::net::Ipv4Addr;
use std::path::PathBuf;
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

/// Path that probes test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    /// The one that containers use.
    Current,
    /// The one that they will use after a switch of the encryption.
    Next,
}

/// Results of the probes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// Nodes of which no probe arrives.
    lost: Vec<Ipv4Addr>,
    /// Nodes of which only small probes arrive.
    large_lost: Vec<Ipv4Addr>,
    pub distances: Distances,
    /// Warning about this node, with its cure.
    problem: Option<Message>,
    /// Number of nodes whose probes arrive on the next path.
    trial_peers: u32,
}

impl Findings {
    /// Adds the findings to the node's description.
    pub fn add_to(&self, description: &mut NodeDescription) {
        let numbers = |addrs: &[Ipv4Addr]| addrs.iter().copied().map(u32::from).collect();
        description.packets_lost_from = numbers(&self.lost);
        description.large_packets_lost_from = numbers(&self.large_lost);
        let far = self.distances.far.iter().take(tracker::REPORTED_MAX);
        description.round_trips = far
            .map(|(peer, ms)| RoundTrip {
                peer: (*peer).into(),
                ms: *ms,
            })
            .collect();
        description.trial_peers = self.trial_peers;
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
    /// Mount point of the tunnel's namespace, if the probes go through the tunnel.
    tunnel: Option<PathBuf>,
    tracker: Tracker,
    /// Start of the clock in the probes.
    began: Instant,
    receiver: Option<Receiver>,
    /// Reason that there is no receiver.
    failure: Option<OpenError>,
}

/// Sends and receives probes until `members` closes. Cancel-safe: the link of the probes ends with its socket.
pub(crate) async fn run(
    end: DataPathEnd,
    path: Path,
    tunnel: PathBuf,
    mut members: watch::Receiver<Members>,
    findings: watch::Sender<Findings>,
) {
    let mut prober = Prober::new(end, None);
    let mut due = Instant::now();
    loop {
        // Each branch is cancel-safe. The timer comes before the socket, so that a flood of packets can't stop the probes.
        tokio::select! {
            biased;
            changed = members.changed() => {
                if changed.is_err() {
                    return;
                }
                let members = members.borrow_and_update();
                let tunnel = (members.encrypted == (path == Path::Current)).then(|| tunnel.clone());
                let is_idle = path == Path::Next && !members.switching;
                if is_idle || tunnel != prober.tunnel {
                    prober = Prober::new(end, tunnel);
                }
                if !is_idle {
                    prober.tracker.set_peers(&members.probing, end.addr);
                    prober.tracker.keep_round_trips(&members.all);
                }
                if prober.tracker.is_empty() {
                    (prober.receiver, prober.failure) = (None, None);
                }
            }
            () = sleep_until(due), if !prober.tracker.is_empty() => {
                let mtu = members.borrow().mtu;
                prober.step(mtu).await;
                due = Instant::now() + match path {
                    Path::Current => prober.tracker.interval(),
                    Path::Next => PROBE_STEP_MIN,
                };
            }
            received = receive(prober.receiver.as_ref()) => {
                let Some(Received { probe, at }) = received else { continue };
                prober.tracker.measure(probe, prober.clock_ms(at));
                if !prober.tracker.received(probe) {
                    continue;
                }
            }
        }
        findings.send_if_modified(|known| {
            let now = match path {
                Path::Current => Findings {
                    trial_peers: known.trial_peers,
                    ..prober.findings()
                },
                Path::Next => Findings {
                    trial_peers: prober.tracker.confirmed(),
                    ..known.clone()
                },
            };
            std::mem::replace(known, now) != *known
        });
    }
}

/// Waits for the next packet. Never returns without a receiver.
async fn receive(receiver: Option<&Receiver>) -> Option<Received> {
    match receiver {
        Some(receiver) => receiver.next().await,
        None => std::future::pending().await,
    }
}

impl Prober {
    fn new(end: DataPathEnd, tunnel: Option<PathBuf>) -> Self {
        Self {
            end,
            tunnel,
            tracker: Tracker::default(),
            began: Instant::now(),
            receiver: None,
            failure: None,
        }
    }

    /// Returns a time on the clock for probes, which wraps around and is never 0.
    fn clock_ms(&self, at: Instant) -> u32 {
        (at.duration_since(self.began).as_millis() as u32).max(1)
    }

    /// Sends probes to the next peer. `mtu` is the size of the large one, bytes.
    async fn step(&mut self, mtu: Option<u32>) {
        self.receiver.take_if(|receiver| receiver.is_outdated());
        if self.receiver.is_none() && (self.failure.is_none() || self.tracker.begins_round()) {
            self.open().await;
        }
        let Some(peer) = self.tracker.next_peer() else {
            return;
        };
        let sender = self.end.addr;
        let overhead = self
            .tunnel
            .as_ref()
            .map_or(0, |_| overlay::plan::WIREGUARD_OVERHEAD);
        let mtu = mtu.map(|mtu| mtu.saturating_sub(overhead));
        let times = self.tracker.times(peer, self.clock_ms(Instant::now()));
        let packets = [Size::Small, Size::Full].map(|size| {
            Probe {
                sender,
                size,
                times,
            }
            .encode(mtu)
        });
        let sent = match (&self.tunnel, &self.receiver) {
            (None, _) => sockets::send(self.end, peer, &packets),
            (Some(_), Some(receiver)) => receiver.send(self.end, peer, &packets),
            (Some(_), None) => return,
        };
        if let Err(error) = sent {
            // The peer reports the missing probes.
            tracing::debug!(%peer, %error, "can't send a probe");
        }
    }

    async fn open(&mut self) {
        let opened = match &self.tunnel {
            Some(path) => Receiver::in_tunnel(path, self.end),
            None => Receiver::open(self.end.port).await,
        };
        match opened {
            Ok(receiver) => {
                (self.receiver, self.failure) = (Some(receiver), None);
                self.tracker.forget_losses();
            }
            Err(error) => {
                // The overlay reports a tunnel that doesn't open.
                if self.failure.is_none()
                    && self.tunnel.is_none()
                    && !matches!(error, OpenError::LinkExists)
                {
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
