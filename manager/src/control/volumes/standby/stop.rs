//! The orderly stop of a node that has volumes with automatic failover.

use crate::control::Control;
use crate::control::volumes::{caller, moves};
use api::model::LEVEL_0_3;
use api::proto::{AnnounceStopRequest, Done, VolumePlace};
use api::state::State;
use scheduler::volumes::observe;
use scheduler::volumes::standby::work;
use std::time::Duration;
use tonic::{Request, Status};

const POLL: Duration = Duration::from_millis(100);

/// Returns once the state has the caller's report that it stops. Before a shutdown, also moves its volumes to their
/// standbys: the services stop, the last changes follow, and the services continue there. A volume that can't move stays.
pub async fn announce(
    control: &Control,
    request: Request<AnnounceStopRequest>,
) -> Result<Done, Status> {
    let node = caller(control, &request)?;
    if control.local.handle.read(State::level) < LEVEL_0_3 {
        return Err(Status::unimplemented("a manager runs an earlier version"));
    }
    if !control
        .wait_for_report(node, |known| known.is_stopping)
        .await
    {
        return Err(Status::unavailable("the node's report has not arrived"));
    }
    if !request.get_ref().is_shutdown {
        return Ok(Done {});
    }
    let due = |state: &State| work::hand_overs(state, &observe(state), node);
    for (name, to) in control.read(due).await? {
        let place = VolumePlace {
            name,
            node: to.to_string(),
            from: node.to_string(),
        };
        if let Err(status) = moves::start(control, place).await {
            tracing::warn!(
                reason = status.message(),
                "a volume stays on a node that shuts down"
            );
        }
    }
    // A read with a quorum, which ends the wait if the other managers shut down too.
    while control
        .read(|state| work::is_handing_over(state, node))
        .await?
    {
        tokio::time::sleep(POLL).await;
    }
    Ok(Done {})
}
