//! Standbys and promotions in the list of volumes.

use super::{Results, StandbyProgress};
use api::convert;
use api::model::{
    ClusterVolume, MoveStep, NodeId, Ranking, Standby, StandbyState, Timestamp, VolumeCopy,
    data_title,
};
use api::proto::{StandbyRow, VolumeRow};
use api::state::State;
use scheduler::volumes::copies;

/// Adds the standbys and the best copies to the row of each copy that is in use.
pub fn add_to_rows(progress: &StandbyProgress, state: &State, rows: &mut [VolumeRow]) {
    let now = rpc::now();
    for row in rows {
        let name = row.volume.as_ref().map_or("", |volume| &volume.name);
        let (Some(volume), Ok(node)) = (state.volumes().get(name), convert::node_id(&row.node_id))
        else {
            continue;
        };
        let Some(copy) = volume
            .copy_on(node)
            .filter(|copy| copy.state.holds_data() && !volume.is_stale(node))
        else {
            continue;
        };
        row.candidates = Some(
            progress
                .ranked(state, volume, copy)
                .to_message(&data_title(name)),
        );
        let standbys = volume.standbys.iter();
        let standbys =
            standbys.filter(|own| own.source.is_some() || own.state == StandbyState::Active);
        row.standbys = standbys
            .map(|standby| self::row(&progress.results(), volume, node, standby, now))
            .collect();
        let last = volume.last_move.as_ref();
        let last = last.filter(|last| last.step == MoveStep::Done && last.to == node);
        row.promotion = last.and_then(|last| Some(last.promotion.as_ref()?.into()));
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
