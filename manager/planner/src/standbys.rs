//! Results of the syncs of standbys, which only the leader has.

use api::model::{ClusterVolume, NodeId, Standby, StandbyState, Timestamp};
use api::proto::StandbyRow;
use std::collections::BTreeMap;

/// Rounds of one standby since this manager leads.
#[derive(Debug, Clone, Default)]
pub struct Rounds {
    /// Start of the first round.
    pub since: Timestamp,
    /// Start of the last round that has ended.
    pub tried_at: Option<Timestamp>,
    /// Time of the last instant.
    pub taken_at: Option<Timestamp>,
    /// Content of the current or last round.
    pub bytes: u64,
    /// Time for which the last round has paused the services.
    pub pause_ms: u64,
    /// Error of the last round; empty after a success.
    pub error: String,
}

#[derive(Clone, Default)]
pub struct Results {
    /// By the name of the volume and the standby's node.
    pub rounds: BTreeMap<(String, NodeId), Rounds>,
    /// Reasons why automatic failovers wait, by the name of the set.
    pub failovers: BTreeMap<String, String>,
    /// Reasons why nodes lack images that no registry has, by node and image.
    pub images: BTreeMap<(NodeId, String), String>,
}

impl Results {
    pub fn rounds(&self, volume: &str, node: NodeId) -> Option<Rounds> {
        self.rounds.get(&(volume.to_owned(), node)).cloned()
    }
}

/// Describes a standby of the copy on the node `home`.
pub fn row(
    progress: &Results,
    volume: &ClusterVolume,
    home: NodeId,
    standby: &Standby,
    now: Timestamp,
) -> StandbyRow {
    let rounds = progress
        .rounds(&volume.name, standby.node)
        .unwrap_or_default();
    let taken_at = rounds.taken_at.or(standby.taken_at);
    // The node's report may arrive after the end of the first round.
    let is_new = rounds.tried_at.is_some() && rounds.error.is_empty();
    let taken_at = taken_at.filter(|_| standby.source.is_some() || is_new);
    let state = match standby.state {
        StandbyState::Obsolete | StandbyState::Superseded => "obsolete",
        _ if standby.is_held(volume.copy_on(home).and_then(|copy| copy.id)) => "held",
        StandbyState::Spare => "spare",
        StandbyState::Active if standby.source.is_none() => "copying",
        StandbyState::Active => "ready",
    };
    StandbyRow {
        node: standby.hostname.clone(),
        state: state.into(),
        taken_at: taken_at.map(|at| at.0),
        age_ms: taken_at.map(|at| now.since_ms(at)),
        trouble: match rounds.tried_at {
            Some(_) => rounds.error,
            None => standby.trouble.clone(),
        },
        tried_at: rounds.tried_at.unwrap_or_default().0,
        bytes: rounds.bytes,
    }
}
