//! `clusterctl leave`

use crate::client::Client;
use crate::commands::node::drain;
use crate::output;
use crate::progress::Progress;
use crate::slow_reply::notify_after;
use anyhow::{Result, bail};
use api::consent::question;
use api::proto::{GetInfoRequest, LeaveRequest, ListVolumesRequest, PlanDrainRequest};
use api::warning;
use std::time::Duration;
use tonic::Code;

/// Time after which the progress message appears: a refusal comes faster.
const PROGRESS_AFTER: Duration = Duration::from_millis(300);

/// Time for which the command waits for the list of volumes. It also has to work without a manager.
const VOLUMES_BOUND: Duration = Duration::from_secs(1);

/// Leave the cluster and remove its containers, networks and certificate from this machine
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Volumes and images stay on the machine, and tasks that need such a volume wait until it joins again. To avoid that, \
first run `clusterctl node drain NODE --move-volumes` on a manager.

Examples:
  clusterctl leave
  clusterctl leave --force   # on the last manager: deletes the cluster's state")]
pub struct Args {
    /// Leave even if this destroys the cluster, or if no manager can be reached
    #[arg(short, long)]
    force: bool,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let volumes = tokio::time::timeout(VOLUMES_BOUND, used_volumes(client)).await;
    // Only a manager can name the effects, and this command also has to work without one.
    if matches!(volumes, Ok(Ok(_))) {
        get_consent(client).await?;
    }
    let mut progress = Progress::start();
    let request = LeaveRequest { force: args.force };
    let mut daemon = client.daemon();
    let left = notify_after(PROGRESS_AFTER, daemon.leave(request), || {
        progress.show(
            "leaving the cluster: notifying its managers and stopping the tasks on this machine",
        );
    })
    .await?
    .into_inner();
    progress.finish();
    if !left.advice.is_empty() {
        progress.print(&left.advice);
    }
    if let Ok(Ok(volumes)) = volumes
        && !volumes.is_empty()
    {
        progress.print(warning!(
            "services use the volumes {}, which stay on this machine", output::join(volumes);
            "see {command} on a manager" => status()
        ));
    }
    if left.problems.is_empty() {
        return output::line("This machine has left its cluster.");
    }
    bail!(
        "this machine has left its cluster, but some parts were not removed: {}",
        left.problems.join("; ")
    )
}

/// Returns the volumes of this node that services use.
async fn used_volumes(client: &Client) -> Result<Vec<String>> {
    let own = client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner()
        .node_id;
    let rows = client
        .control()
        .list_volumes(ListVolumesRequest::default())
        .await?
        .into_inner()
        .volumes;
    let used = rows
        .into_iter()
        .filter(|row| row.node_id == own && !row.users.is_empty());
    Ok(used.filter_map(|row| Some(row.volume?.name)).collect())
}

/// Gets the consent for what the cluster loses with this node.
async fn get_consent(client: &Client) -> Result<()> {
    let own = client.daemon().get_info(GetInfoRequest {}).await?;
    let Ok(node) = api::convert::node_id(&own.get_ref().node_id) else {
        return Ok(());
    };
    let steps = PlanDrainRequest {
        node: node.to_string(),
        with_removal: true,
        ..PlanDrainRequest::default()
    };
    match drain::get_consent(client, &steps, |_| false).await {
        Err(status) if status.code() == Code::Cancelled || question(&status).is_some() => {
            Err(status.into())
        }
        _ => Ok(()),
    }
}
