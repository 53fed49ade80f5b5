//! Calls to the nodes of standbys.

use crate::leader::{Leader, failed_on};
use api::model::{Node, Timestamp};
use api::proto::standby_change::Action;
use api::proto::{CopyName, PullProgress, StandbyChange, StandbyRound};
use tonic::Status;

/// Runs a round, and returns the time of its instant. `report` gets the totals so far.
pub async fn pull(
    leader: &Leader,
    to: &Node,
    round: StandbyRound,
    mut report: impl FnMut(&PullProgress),
) -> Result<Timestamp, Status> {
    let (mut client, failed) = (leader.data_client(to), failed_on(to));
    let mut reports = client.pull_standby(round).await.map_err(&failed)?;
    loop {
        let progress = reports.get_mut().message().await.map_err(&failed)?;
        let interrupted = || failed(Status::unavailable("the transfer was interrupted"));
        let progress = progress.ok_or_else(interrupted)?;
        report(&progress);
        if progress.is_done {
            return Ok(Timestamp(progress.taken_at));
        }
    }
}

pub async fn change(leader: &Leader, node: &Node, change: StandbyChange) -> Result<(), Status> {
    let changed = leader.data_client(node).change_standby(change).await;
    changed.map(drop).map_err(failed_on(node))
}

/// Makes a node's standbys the new copies of a move, if they have this instant.
pub async fn activate(
    leader: &Leader,
    node: &Node,
    copies: &[CopyName],
    taken_at: Timestamp,
) -> Result<(), Status> {
    for copy in copies {
        let request = StandbyChange {
            name: copy.name.clone(),
            action: Action::Activate.into(),
            id: Some(copy.id.clone()),
            taken_at: taken_at.0,
        };
        change(leader, node, request).await?;
    }
    Ok(())
}
