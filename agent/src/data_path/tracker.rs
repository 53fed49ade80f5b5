//! Schedule of the probes, and the peers whose probes are missing. Pure.
//!
//! Losses are counted in this node's own rounds and not in time, so a node that was paused reports none.

use super::Findings;
use super::packet::{Probe, Size};
use api::model::probe_round;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::Bound;
use std::time::Duration;

/// Number of rounds without a probe after which a peer is reported.
const ROUNDS_MAX: u8 = 5;
/// Number of rounds for which a full-size probe confirms a path. Rounds before a switch are up to ten times as frequent.
const CONFIRMED_ROUNDS: u8 = 10 * ROUNDS_MAX;
/// Maximum number of peers in each list of the findings.
const REPORTED_MAX: usize = 64;

/// Numbers of rounds since the last probes of a peer.
#[derive(Debug, Clone, Copy, Default)]
struct Missed {
    any: u8,
    full: u8,
    /// True once a full-size probe has arrived.
    has_arrived: bool,
}

/// Peers of this node.
#[derive(Debug, Default)]
pub struct Tracker {
    peers: BTreeMap<Ipv4Addr, Missed>,
    /// Peer that was sent the last probes.
    last: Option<Ipv4Addr>,
}

impl Tracker {
    /// Sets the nodes that exchange probes. This node has the address `own`, and has no peers unless it is one of them.
    pub fn set_peers(&mut self, probing: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) {
        let takes_part = probing.contains(&own);
        let peers = probing.iter().filter(|peer| takes_part && **peer != own);
        self.peers = peers
            .map(|peer| (*peer, self.peers.get(peer).copied().unwrap_or_default()))
            .collect();
    }

    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the time between the probes to two peers.
    pub fn interval(&self) -> Duration {
        let peers = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
        probe_round(self.peers.len()) / peers.max(1)
    }

    /// Returns true if the next peer is the first one.
    pub fn begins_round(&self) -> bool {
        self.following().is_none()
    }

    fn following(&self) -> Option<Ipv4Addr> {
        let after = (Bound::Excluded(self.last?), Bound::Unbounded);
        self.peers.range(after).next().map(|(peer, _)| *peer)
    }

    /// Returns the peer to send probes to, and counts a round for it.
    pub fn next_peer(&mut self) -> Option<Ipv4Addr> {
        let first = self.peers.keys().next().copied();
        self.last = self.following().or(first);
        let missed = self.peers.get_mut(&self.last?)?;
        missed.any = missed.any.saturating_add(1);
        missed.full = missed.full.saturating_add(1);
        self.last
    }

    /// Records a probe. Returns true if the findings may have changed.
    pub fn received(&mut self, probe: Probe) -> bool {
        let Some(missed) = self.peers.get_mut(&probe.sender) else {
            return false;
        };
        let was_reported = missed.full >= ROUNDS_MAX;
        // After the loss of all probes, the small one arrives first. That tells nothing about large ones.
        if probe.size == Size::Full || missed.any >= ROUNDS_MAX {
            missed.full = 0;
        }
        missed.has_arrived |= probe.size == Size::Full;
        missed.any = 0;
        was_reported
    }

    /// Restarts the counts, after a time in which this node couldn't receive.
    pub fn forget_losses(&mut self) {
        for missed in self.peers.values_mut() {
            *missed = Missed::default();
        }
    }

    /// Returns the number of peers whose full-size probes arrive.
    pub fn confirmed(&self) -> u32 {
        let confirms = |missed: &Missed| missed.has_arrived && missed.full < CONFIRMED_ROUNDS;
        self.peers.values().map(confirms).map(u32::from).sum()
    }

    /// Returns the peers whose probes are missing.
    pub fn findings(&self) -> Findings {
        let peers = |is_reported: fn(&Missed) -> bool| {
            let reported = self.peers.iter().filter(|(_, missed)| is_reported(missed));
            reported.map(|(peer, _)| *peer).take(REPORTED_MAX).collect()
        };
        Findings {
            lost: peers(|missed| missed.any >= ROUNDS_MAX),
            large_lost: peers(|missed| missed.any < ROUNDS_MAX && missed.full >= ROUNDS_MAX),
            ..Findings::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: &[Size] = &[Size::Small, Size::Full];

    fn addr(number: u32) -> Ipv4Addr {
        number.into()
    }

    /// Returns the tracker of the first of `nodes` nodes.
    fn tracker(nodes: u32) -> Tracker {
        let mut tracker = Tracker::default();
        tracker.set_peers(&(1..=nodes).map(addr).collect(), addr(1));
        tracker
    }

    /// Runs rounds in which these probes of each peer arrive.
    fn run(tracker: &mut Tracker, rounds: u8, arriving: impl Fn(u32) -> &'static [Size]) {
        for _ in 0..usize::from(rounds) * tracker.peers.len() {
            let sender = tracker.next_peer().unwrap();
            for &size in arriving(sender.into()) {
                tracker.received(Probe { sender, size });
            }
        }
    }

    #[test]
    fn only_lasting_losses_are_reported_and_the_first_probe_ends_them() {
        let mut tracker = tracker(4);
        let faults = |peer| match peer {
            2 => &[][..],
            3 => &[Size::Small],
            _ => BOTH,
        };
        run(&mut tracker, ROUNDS_MAX - 1, faults);
        assert_eq!(tracker.findings(), Findings::default());
        run(&mut tracker, 1, faults);
        let found = tracker.findings();
        assert_eq!(
            (found.lost, found.large_lost),
            (vec![addr(2)], vec![addr(3)])
        );
        for (peer, size) in [(2, Size::Small), (3, Size::Full)] {
            let sender = addr(peer);
            assert!(tracker.received(Probe { sender, size }));
        }
        assert_eq!(tracker.findings(), Findings::default());
    }

    #[test]
    fn a_peer_that_was_down_starts_without_losses() {
        let mut tracker = tracker(2);
        run(&mut tracker, ROUNDS_MAX, |_| &[]);
        tracker.set_peers(&[addr(1)].into(), addr(1));
        assert_eq!(tracker.next_peer(), None);
        tracker.set_peers(&[addr(1), addr(2)].into(), addr(1));
        assert_eq!(tracker.findings(), Findings::default());
        // No peer sends probes to a node that isn't listed.
        tracker.set_peers(&[addr(2)].into(), addr(1));
        assert!(tracker.is_empty());
    }

    #[test]
    fn traffic_and_findings_are_bounded_in_large_clusters() {
        for nodes in [2, 50, 1_000] {
            let mut tracker = tracker(nodes);
            assert!(tracker.interval() >= Duration::from_millis(200));
            run(&mut tracker, ROUNDS_MAX, |_| &[]);
            let expected = tracker.peers.len().min(REPORTED_MAX);
            assert_eq!(tracker.findings().lost.len(), expected);
        }
    }
}
