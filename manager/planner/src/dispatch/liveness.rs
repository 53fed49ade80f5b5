//! Liveness of nodes. Pure.
//!
//! A node is dead when no message arrived for the whole limit ([`api::model::ClusterSpec::silence_max_ms`]). Only time
//! in which this manager itself ran counts: when its own ticks are late, the limit is extended by as much. A new leader
//! has no messages from any node yet, and gives each node twice the limit to find it. A manager whose Raft doesn't
//! answer either gets the limit only once: that is the typical loss of a leader with its machine.
//!
//! A leader that hasn't been able to confirm its lead for a while declares no node dead: without its acknowledgements,
//! nodes leave it for another manager. After it has confirmed the lead again, it starts like a new leader.

use api::model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Time of the last message of each node.
#[derive(Debug)]
pub struct Liveness {
    heard: BTreeMap<NodeId, Instant>,
    /// Managers whose Raft doesn't answer, and since when.
    mute: BTreeMap<NodeId, Instant>,
    began: Instant,
    ticked: Instant,
    /// Last time at which this manager certainly led.
    led: Instant,
    /// Total time for which this manager was stalled since it began to lead.
    lost: Duration,
}

/// Maximum interval between calls of [`Liveness::tick`].
pub const TICK: Duration = Duration::from_millis(200);

impl Liveness {
    /// Starts with a new leader.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self {
            heard: BTreeMap::new(),
            mute: BTreeMap::new(),
            began: now,
            ticked: now,
            led: now,
            lost: Duration::ZERO,
        }
    }

    /// Records that this manager certainly led at that time. `silence_max` as in [`Liveness::is_dead`].
    pub fn led(&mut self, at: Instant, silence_max: Duration, now: Instant) {
        let was_sure = self.is_sure(silence_max, at);
        let led = self.led.max(at);
        if !was_sure {
            *self = Self::new(now);
        }
        self.led = led;
    }

    /// Returns whether the lead was confirmed recently enough to declare nodes dead. Nodes leave a leader that
    /// acknowledges nothing for `silence_max`, and the leader confirms its lead several times in that period.
    #[must_use]
    pub fn is_sure(&self, silence_max: Duration, now: Instant) -> bool {
        #[cfg(feature = "sabotage")]
        if api::sabotage::has(api::sabotage::Bug::SilenceAloneCounts) {
            return true;
        }
        now.saturating_duration_since(self.led) <= silence_max / 2
    }

    /// Records a message from a node.
    pub fn heard(&mut self, node: NodeId, now: Instant) {
        if now < self.began {
            return;
        }
        // Stored as running time, so that later stalls don't count against the node.
        let at = self.running(now);
        let entry = self.heard.entry(node).or_insert(at);
        *entry = (*entry).max(at);
    }

    /// Sets the managers whose Raft doesn't answer this one now.
    pub fn mute(&mut self, managers: &BTreeSet<NodeId>, now: Instant) {
        let at = self.running(now);
        self.mute.retain(|node, _| managers.contains(node));
        for node in managers {
            self.mute.entry(*node).or_insert(at);
        }
    }

    /// Forgets a node that was removed.
    pub fn forget(&mut self, node: NodeId) {
        self.heard.remove(&node);
    }

    /// Returns a time minus this manager's stalls.
    fn running(&self, now: Instant) -> Instant {
        now.checked_sub(self.lost).unwrap_or(self.began)
    }

    /// Detects stalls. Called regularly.
    pub fn tick(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.ticked);
        self.lost += passed.saturating_sub(2 * TICK);
        self.ticked = now;
    }

    /// Returns whether a node counts as dead.
    #[must_use]
    pub fn is_dead(&self, node: NodeId, silence_max: Duration, now: Instant) -> bool {
        if !self.is_sure(silence_max, now) {
            return false;
        }
        let now = self.running(now);
        match self.heard.get(&node) {
            #[cfg(feature = "sabotage")]
            None if api::sabotage::has(api::sabotage::Bug::NewLeaderImpatient) => true,
            Some(heard) => now.saturating_duration_since(*heard) > silence_max,
            None => {
                now.saturating_duration_since(self.began) > 2 * silence_max
                    || self.is_mute(node, silence_max, now)
            }
        }
    }

    fn is_mute(&self, node: NodeId, bound: Duration, running: Instant) -> bool {
        let since = self.mute.get(&node);
        since.is_some_and(|since| running.saturating_duration_since(*since) > bound)
    }

    /// Returns whether a node has been silent for longer than `bound`. A node that hasn't found this leader yet isn't
    /// suspect.
    #[must_use]
    pub fn is_suspect(&self, node: NodeId, bound: Duration, now: Instant) -> bool {
        match self.heard.contains_key(&node) {
            true => self.silence(node, now) > bound,
            false => self.is_mute(node, bound, self.running(now)),
        }
    }

    /// Restarts all limits after a change of the settings: nodes still send at the old interval.
    pub fn forgive(&mut self, now: Instant) {
        let at = self.running(now);
        for heard in self.heard.values_mut().chain(self.mute.values_mut()) {
            *heard = (*heard).max(at);
        }
    }

    /// Returns the time since a node's last message.
    #[must_use]
    pub fn silence(&self, node: NodeId, now: Instant) -> Duration {
        let now = self.running(now);
        now.saturating_duration_since(self.heard.get(&node).copied().unwrap_or(self.began))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);
    const BOUND: Duration = Duration::from_secs(3);

    /// Ticks on time between two points after `start`.
    fn run(liveness: &mut Liveness, start: Instant, from_ms: u64, until_ms: u64) {
        for ms in (from_ms..=until_ms).step_by(200) {
            let now = start + Duration::from_millis(ms);
            liveness.tick(now);
            liveness.led(now, BOUND, now);
        }
    }

    #[test]
    fn a_silent_node_is_dead_exactly_after_the_limit() {
        let start = crate::testing::any_instant();
        let mut liveness = Liveness::new(start);
        liveness.heard(NODE, start);
        run(&mut liveness, start, 0, 3_000);
        assert!(!liveness.is_dead(NODE, BOUND, start + BOUND));
        assert!(liveness.is_dead(NODE, BOUND, start + BOUND + Duration::from_millis(1)));
        liveness.heard(NODE, start + BOUND);
        assert!(!liveness.is_dead(NODE, BOUND, start + 2 * BOUND));
    }

    #[test]
    fn a_new_leader_gives_each_node_twice_the_limit() {
        let start = crate::testing::any_instant();
        let mut liveness = Liveness::new(start);
        run(&mut liveness, start, 0, 6_000);
        assert!(!liveness.is_dead(NODE, BOUND, start + 2 * BOUND));
        assert!(liveness.is_dead(NODE, BOUND, start + 2 * BOUND + Duration::from_millis(1)));
    }

    #[test]
    fn a_manager_whose_raft_is_silent_too_is_dead_after_one_limit() {
        let start = crate::testing::any_instant();
        let at = |ms| start + Duration::from_millis(ms);
        let (lost, healthy) = (BTreeSet::from([NODE]), BTreeSet::new());
        let mut liveness = Liveness::new(start);
        liveness.mute(&lost, start);
        run(&mut liveness, start, 0, 2_400);
        assert!(!liveness.is_suspect(NODE, Duration::from_secs(2), at(2_000)));
        assert!(liveness.is_suspect(NODE, Duration::from_secs(2), at(2_400)));
        run(&mut liveness, start, 2_600, 3_200);
        assert!(!liveness.is_dead(NODE, BOUND, at(3_000)));
        assert!(liveness.is_dead(NODE, BOUND, at(3_001)));
        // The manager's Raft answers again, so its agent is about to connect.
        liveness.mute(&healthy, at(3_200));
        assert!(!liveness.is_dead(NODE, BOUND, at(3_200)));
        assert!(!liveness.is_suspect(NODE, Duration::from_secs(2), at(3_200)));
        // Silent again, it has the whole limit again. A node with a session is judged by its messages.
        liveness.mute(&lost, at(3_200));
        run(&mut liveness, start, 3_400, 5_000);
        assert!(!liveness.is_dead(NODE, BOUND, at(5_000)));
        liveness.heard(NODE, at(5_000));
        run(&mut liveness, start, 5_200, 8_200);
        assert!(!liveness.is_dead(NODE, BOUND, at(8_000)));
        assert!(liveness.is_dead(NODE, BOUND, at(8_001)));
    }

    #[test]
    fn a_stall_of_the_manager_does_not_count_as_silence() {
        let start = crate::testing::any_instant();
        let mut liveness = Liveness::new(start);
        run(&mut liveness, start, 0, 1_000);
        liveness.heard(NODE, start + Duration::from_secs(1));
        // Stalled for a second, it still leads.
        let woken = start + Duration::from_secs(2);
        run(&mut liveness, start, 2_000, 4_600);
        assert!(!liveness.is_dead(NODE, BOUND, woken + BOUND - 2 * TICK));
        run(&mut liveness, start, 4_800, 5_000);
        assert!(liveness.is_dead(NODE, BOUND, woken + BOUND));
        liveness.heard(NODE, woken + BOUND);
        assert!(!liveness.is_dead(NODE, BOUND, woken + 2 * BOUND));
        // Stalled for a minute, it may have lost the lead. Once it leads again, it has no messages from any node.
        let woken = start + Duration::from_secs(65);
        liveness.tick(woken);
        assert!(!liveness.is_dead(NODE, BOUND, woken));
        run(&mut liveness, start, 65_200, 71_200);
        assert!(!liveness.is_dead(NODE, BOUND, start + Duration::from_millis(71_200)));
        run(&mut liveness, start, 71_400, 71_400);
        assert!(liveness.is_dead(NODE, BOUND, start + Duration::from_millis(71_400)));
    }

    #[test]
    fn silence_while_the_leader_had_no_majority_does_not_count() {
        let start = crate::testing::any_instant();
        let at = |ms| start + Duration::from_millis(ms);
        let mut liveness = Liveness::new(start);
        run(&mut liveness, start, 0, 1_000);
        liveness.heard(NODE, at(1_000));
        // It runs, but can't confirm its lead.
        for ms in (1_200..=20_000).step_by(200) {
            liveness.tick(at(ms));
            assert!(!liveness.is_dead(NODE, BOUND, at(ms)), "{ms} ms");
        }
        // A late answer to an old question doesn't confirm the lead now.
        liveness.led(at(1_200), BOUND, at(20_000));
        assert!(!liveness.is_sure(BOUND, at(20_000)));
        liveness.led(at(20_000), BOUND, at(20_100));
        assert!(liveness.is_sure(BOUND, at(20_100)) && !liveness.heard.contains_key(&NODE));
        // End of a session with earlier messages.
        liveness.heard(NODE, at(1_000));
        run(&mut liveness, start, 20_200, 26_000);
        assert!(!liveness.is_dead(NODE, BOUND, at(26_000)));
        run(&mut liveness, start, 26_200, 26_400);
        assert!(liveness.is_dead(NODE, BOUND, at(26_400)));
    }
}
