//! Reads the repositories for the data of a time. [`planner::restore::point_in_time`] chooses among their snapshots.

use super::snapshots;
use crate::control::Control;
use crate::jobs::archives::refresh;
use api::model::{Release, ReleaseData, Repository};
use api::proto::VolumeSnapshot;
use api::state::State;
use planner::repositories::{cluster_of, repository_for};
use planner::restore::point_in_time::{Found, data_at, reaches};
use planner::restore::rollback;
use scheduler::releases::restore_point;
use tonic::Status;

/// Returns a volume's snapshots in its usual repository, or in another one whose archive has a time.
pub(super) async fn read(
    control: &Control,
    usual: Option<&Repository>,
    name: &str,
    at: i64,
) -> Result<Vec<VolumeSnapshot>, Status> {
    let own = match usual {
        Some(usual) => snapshots::read(control, usual, name).await?,
        None => Vec::new(),
    };
    if own.iter().any(|base| reaches(base, name, at)) {
        return Ok(own);
    }
    let (cluster, mut others) = control
        .read(|state| {
            (
                cluster_of(state),
                Vec::from_iter(state.repositories().values().cloned()),
            )
        })
        .await?;
    others.retain(|other| usual.is_none_or(|usual| usual.name != other.name));
    for other in others {
        let all = snapshots::read(control, &other, name)
            .await
            .unwrap_or_default();
        if all
            .iter()
            .any(|base| base.cluster == cluster && reaches(base, name, at))
        {
            return Ok(all);
        }
    }
    Ok(own)
}

/// Returns a volume's data of a time, with its size: that second of a database, or else the last snapshot before it.
pub(in crate::control) async fn of_volume(
    control: &Control,
    state: &State,
    name: &str,
    at: i64,
) -> Result<Option<Found>, Status> {
    let usual = repository_for(state, "", name, "").ok();
    refresh(control, name).await;
    let snapshots = read(control, usual.as_deref(), name, at).await?;
    Ok(data_at(state, name, snapshots, at)?)
}

/// Returns the release that a stack ran at a time, unless `to` names one, and its data: that second of each database, and the
/// last snapshot before it of each other volume.
pub(in crate::control) async fn of_stack(
    control: &Control,
    state: &State,
    stack: &str,
    to: Option<u32>,
    at: i64,
) -> Result<(Release, Vec<ReleaseData>), Status> {
    let release = rollback::release_at(state, stack, to, at)?;
    let mut data = Vec::new();
    for name in restore_point::written_by(&release) {
        if let Some(found) = of_volume(control, state, &name, at).await? {
            data.push(found.data.into());
        }
    }
    let time = rollback::time_of_data(stack, &data, at)?;
    Ok((rollback::release_at(state, stack, to, time)?, data))
}
