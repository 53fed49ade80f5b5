//! Results of rounds and failovers. Only the leader has them, so that a round writes nothing to the log.

use api::model::{ClusterVolume, NodeId, Ranking, Standby, Timestamp, VolumeCopy};
use api::state::State;
use planner::standbys::{Results, Rounds};
use scheduler::volumes::copies;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The leader's knowledge of standbys.
#[derive(Default)]
pub(crate) struct StandbyProgress {
    results: Mutex<Results>,
    /// Sets for which a user waits for a round.
    requests: watch::Sender<BTreeSet<String>>,
}

impl StandbyProgress {
    pub fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn rounds(&self, volume: &str, node: NodeId) -> Option<Rounds> {
        self.results().rounds(volume, node)
    }

    /// Returns the time of a standby's last instant, if its node reports one.
    pub(crate) fn taken_at(&self, volume: &str, standby: &Standby) -> Option<Timestamp> {
        let rounds = self.rounds(volume, standby.node).unwrap_or_default();
        let taken_at = rounds.taken_at.or(standby.taken_at);
        taken_at.filter(|_| standby.source.is_some())
    }

    /// Changes the rounds of these volumes on a node.
    pub fn update(&self, volumes: &[String], node: NodeId, change: impl Fn(&mut Rounds)) {
        let mut results = self.results();
        for name in volumes {
            let rounds = results.rounds.entry((name.clone(), node));
            change(rounds.or_insert_with(|| Rounds {
                since: rpc::now(),
                ..Rounds::default()
            }));
        }
    }

    /// Drops the rounds of standbys that no longer exist.
    pub fn prune(&self, state: &State) {
        self.results().rounds.retain(|(name, node), _| {
            let volume = state.volumes().get(name.as_str());
            volume.is_some_and(|volume| volume.standby_on(*node).is_some())
        });
    }

    pub fn request(&self, set: &str) {
        self.requests
            .send_if_modified(|sets| sets.insert(set.to_owned()));
    }

    /// Waits until a user asks for a round of a set.
    pub async fn requested(&self, set: &str) {
        let mut requests = self.requests.subscribe();
        // Never fails: `self` has the sender.
        drop(requests.wait_for(|sets| sets.contains(set)).await);
    }

    /// Returns true if a user has asked for a round of a set since the last call.
    pub fn take_request(&self, set: &str) -> bool {
        self.requests.send_if_modified(|sets| sets.remove(set))
    }
}

impl StandbyProgress {
    /// Ranks the copies of a volume, with the times of this leader's rounds.
    pub(crate) fn ranked(&self, state: &State, volume: &ClusterVolume, of: &VolumeCopy) -> Ranking {
        copies::ranked(state, volume, of, |standby| {
            self.rounds(&volume.name, standby.node)?.taken_at
        })
    }
}
