//! Standbys and promotions in the list of volumes.

use crate::leader::standbys::StandbyProgress;
use api::convert;
use api::model::{MoveStep, StandbyState, data_title};
use api::proto::VolumeRow;
use api::state::State;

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
            .map(|standby| planner::standbys::row(&progress.results(), volume, node, standby, now))
            .collect();
        let last = volume.last_move.as_ref();
        let last = last.filter(|last| last.step == MoveStep::Done && last.to == node);
        row.promotion = last.and_then(|last| Some(last.promotion.as_ref()?.into()));
    }
}
