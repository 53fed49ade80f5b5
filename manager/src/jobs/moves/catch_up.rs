//! Gives a standby the rest of its database's WAL archive, just before its promotion. PostgreSQL replays that at its start.

use crate::leader::Leader;
use crate::leader::repositories::Session;
use api::model::{CATCH_UP_MS, ClusterVolume, LEVEL_0_6, LogArchive, Timestamp, VolumeMove};
use api::proto::CatchUpRequest;
use api::state::{Op, State};
use planner::repositories::find;
use scheduler::volumes::{archives, put};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Longer than the node's own limit, so that the node has stopped writing when the promotion goes on.
const BOUND: Duration = Duration::from_millis(CATCH_UP_MS + 10_000);

/// Never fails, because the standby is usable as it is. A finding then says how to get the missing commits.
pub(super) async fn run(leader: &Leader, moving: &VolumeMove, name: &str) {
    let Some(archive) = leader.read_own(|state| archive_of(state, moving, name)) else {
        return;
    };
    let result = timeout(BOUND, fetch(leader, moving, name, archive)).await;
    if let Err(status) = result.unwrap_or_else(|_| Err(Status::unavailable("no answer"))) {
        tracing::warn!(
            volume = name,
            reason = status.message(),
            "the standby is promoted without the rest of its WAL archive"
        );
    }
}

fn archive_of(state: &State, moving: &VolumeMove, name: &str) -> Option<LogArchive> {
    if state.level() < LEVEL_0_6 {
        return None;
    }
    let volume = state.volumes().get(name)?;
    archives::of(state, volume, volume.copy_on(moving.from)?)
        .filter(|archive| !archive.id.is_empty())
        .cloned()
}

async fn fetch(
    leader: &Leader,
    moving: &VolumeMove,
    name: &str,
    archive: LogArchive,
) -> Result<(), Status> {
    let repository = leader.read_own(|state| find(state, &archive.repository))?;
    let mut session = Session::on(leader, &repository, moving.to).await?;
    let request = CatchUpRequest {
        access: session.access.take(),
        name: name.to_owned(),
        archive: archive.id,
    };
    let until = Timestamp(
        session
            .client
            .catch_up_standby(request)
            .await?
            .into_inner()
            .at,
    );
    leader
        .commit(|state, _| note(state, moving, name, until).into_iter().collect())
        .await
}

fn note(state: &State, moving: &VolumeMove, name: &str, until: Timestamp) -> Option<Op> {
    let mut volume = ClusterVolume::clone(state.volumes().get(name)?);
    let own = volume
        .last_move
        .as_mut()
        .filter(|own| own.id == moving.id)?;
    own.promotion.as_mut()?.replayed_until = Some(until);
    Some(put(volume))
}
