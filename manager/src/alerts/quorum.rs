//! Decides when a manager reports a lost quorum, and its return. Pure.
//!
//! Nothing can be written to the cluster's state meanwhile. So of the managers that reach each other, the one with the
//! lowest id reports, and it alone remembers that it has.

use super::Now;
use super::message::{Item, Message, Phase};
use super::tracker::settle_ms;
use api::model::{AlertSettings, Finding, FindingKind, NodeId, Severity, Subject, Timestamp};

/// Shortest loss that is reported, milliseconds. Managers that restart need some seconds.
const LOSS_MS_MIN: u64 = 5_000;

/// A manager that votes, as this one finds it.
#[derive(Debug, Clone)]
pub struct Voter {
    pub id: NodeId,
    pub name: String,
    pub answers: bool,
}

/// A lost quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    finding: Finding,
    /// No manager with a lower id answers.
    is_reporter: bool,
}

impl Loss {
    /// Returns the loss if no majority answers. `voters` includes this manager.
    pub fn of(me: NodeId, voters: &[Voter]) -> Option<Self> {
        let (up, down): (Vec<&Voter>, Vec<&Voter>) = voters.iter().partition(|v| v.answers);
        let needed = voters.len() / 2 + 1;
        let own = up.iter().find(|voter| voter.id == me)?;
        if up.len() >= needed {
            return None;
        }
        let peers: Vec<String> = down.iter().map(|voter| voter.name.clone()).collect();
        Some(Self {
            finding: api::findings::cures::quorum((voters.len(), voters.len()), peers, &own.name)?,
            is_reporter: up.iter().all(|voter| voter.id >= me),
        })
    }
}

#[derive(Debug)]
pub struct QuorumTracker {
    settings: AlertSettings,
    /// True if the quorum is lost, and the start of that state.
    state: Option<(bool, Now)>,
    /// Beginning of the loss that the receiver has got from this manager.
    pub reported: Option<Timestamp>,
}

impl QuorumTracker {
    pub fn new(settings: AlertSettings, reported: Option<Timestamp>) -> Self {
        Self {
            settings,
            state: None,
            reported,
        }
    }

    /// Takes the current loss, if there is one, and returns the message to send now. A loss that ends before its
    /// delivery is dropped: most likely only this manager was cut off, and the leader has reported that.
    pub fn observe(&mut self, loss: Option<&Loss>, now: Now) -> Option<Message> {
        let since = match self.state {
            Some((is_lost, since)) if is_lost == loss.is_some() => since,
            _ => now,
        };
        self.state = Some((loss.is_some(), since));
        let age = now.ms - since.ms;
        let (phase, finding, since, until) = match (loss, self.reported) {
            (Some(loss), None)
                if loss.is_reporter && age >= self.settings.after_ms.max(LOSS_MS_MIN) =>
            {
                (Phase::Firing, loss.finding.clone(), since.wall, None)
            }
            (None, Some(began)) if age >= settle_ms(&self.settings) => {
                let finding = Subject::cluster().finding(
                    Severity::Fault,
                    FindingKind::Quorum,
                    "the quorum is lost",
                    "",
                );
                (Phase::Resolved, finding, began, Some(since.wall))
            }
            _ => return None,
        };
        let item = Item {
            finding,
            since,
            until,
        };
        Some(Message::new(phase, vec![item]))
    }

    /// Records that the receiver has accepted a message.
    pub fn delivered(&mut self, message: &Message) {
        let item = message.items.first();
        let firing = item.filter(|_| message.phase == Phase::Firing);
        self.reported = firing.map(|item| item.since);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(me: u128, count: u128, up: &[u128]) -> Option<Loss> {
        let voter = |id| Voter {
            id: NodeId(id),
            name: format!("node{id}"),
            answers: up.contains(&id),
        };
        Loss::of(NodeId(me), &(1..=count).map(voter).collect::<Vec<_>>())
    }

    /// Returns the seconds and phases of the messages, for a loss during the first `lost` seconds.
    fn messages(reported: Option<Timestamp>, loss: Option<Loss>, lost: u64) -> Vec<(u64, Phase)> {
        let mut tracker = QuorumTracker::new(AlertSettings::default(), reported);
        let mut sent = Vec::new();
        for second in 0..100 {
            let now = Now {
                ms: second * 1_000,
                wall: Timestamp(1),
            };
            if let Some(message) = tracker.observe(loss.as_ref().filter(|_| second < lost), now) {
                tracker.delivered(&message);
                sent.push((second, message.phase));
            }
        }
        sent
    }

    #[test]
    fn one_of_the_survivors_reports_a_loss_that_lasts_and_its_end() {
        let both = [(5, Phase::Firing), (52, Phase::Resolved)];
        assert_eq!(messages(None, loss(2, 5, &[2, 4]), 50), both);
        assert_eq!(messages(None, loss(4, 5, &[2, 4]), 50), []);
        assert_eq!(messages(None, loss(2, 5, &[2, 4]), 4), []);
        // After a restart of the manager that has reported it.
        let again = messages(Some(Timestamp(1)), loss(2, 5, &[2]), 50);
        assert_eq!(again, both[1..]);
    }

    #[test]
    fn a_majority_is_no_loss() {
        assert_eq!((loss(1, 1, &[1]), loss(1, 3, &[1, 3])), (None, None));
        let cause = loss(1, 2, &[1]).unwrap().finding.cause;
        assert!(cause.contains("node1 reaches 1 of 2 managers, and 2 are needed"));
    }
}
