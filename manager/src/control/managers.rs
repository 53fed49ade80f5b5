//! Health of all managers.

use super::Control;
use crate::raft_client::client;
use crate::raft_rpc;
use crate::statuses::reason;
use api::proto::{HealthReply, HealthRequest};
use futures_util::future::join_all;
use raft_store::{ManagerState, Peer};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

/// Timeout of a manager's answer.
const HEALTH_BOUND: Duration = Duration::from_millis(1_500);

/// Manager with its health, or the reason that it doesn't answer.
pub type Asked = (ManagerState, Result<HealthReply, String>);

/// Returns all managers. Those that don't answer are marked as unreachable. Without a majority, no manager is marked as
/// the leader: one that has lost the others believes for a while that it leads, and so do managers that have lost the
/// leader.
pub async fn ask(control: &Control) -> Vec<Asked> {
    let managers = control.local.handle.managers().into_iter();
    let asked = managers.map(async |mut manager| {
        let health = health(control, &manager.peer).await;
        // Raft may reach a manager that doesn't answer this call, or the other way round. Either is a problem.
        manager.reachable &= health.is_ok();
        (manager, health)
    });
    let mut asked = join_all(asked).await;
    if !is_majority(asked.iter().map(|(manager, _)| manager)) {
        for (manager, _) in &mut asked {
            manager.leader = false;
        }
    }
    asked
}

/// Returns whether a majority can be reached.
fn is_majority<'a>(managers: impl Iterator<Item = &'a ManagerState>) -> bool {
    let voters: Vec<_> = managers.filter(|manager| manager.voter).collect();
    2 * voters.iter().filter(|voter| voter.reachable).count() > voters.len()
}

async fn health(control: &Control, peer: &Peer) -> Result<HealthReply, String> {
    if peer.node_id == control.local.id {
        control.local.fence.log.check(|_| false)?;
        return Ok(raft_rpc::health(
            &control.local.handle,
            &control.local.boot_id,
        ));
    }
    let mut client = client(control.local.dialer.node(&peer.addr, peer.node_id));
    match timeout(HEALTH_BOUND, client.health(HealthRequest {})).await {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        // An older version without this call is up, too.
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(HealthReply::default()),
        Ok(Err(status)) => Err(reason(&status)),
        Err(_) => Err(format!("{} does not answer", peer.addr)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::NodeId;

    #[test]
    fn half_of_the_voters_are_no_majority() {
        let managers = |voters: &[(bool, bool)]| -> Vec<ManagerState> {
            let manager = |&(voter, reachable): &(bool, bool)| ManagerState {
                peer: Peer {
                    node_id: NodeId(1),
                    addr: String::new(),
                },
                voter,
                leader: false,
                lag: 0,
                reachable,
            };
            voters.iter().map(manager).collect()
        };
        let (up, down, learns) = ((true, true), (true, false), (false, true));
        assert!(is_majority(managers(&[up]).iter()));
        assert!(is_majority(managers(&[up, up, down]).iter()));
        assert!(!is_majority(managers(&[up, down]).iter()));
        assert!(!is_majority(managers(&[up, down, learns]).iter()));
    }
}
