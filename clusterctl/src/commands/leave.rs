//! `clusterctl leave`

use crate::client::Client;
use crate::output;
use crate::progress::Progress;
use crate::slow_reply::notify_after;
use anyhow::{Result, bail};
use api::proto::LeaveRequest;
use std::time::Duration;

/// Time after which the progress message appears: a refusal comes faster.
const PROGRESS_AFTER: Duration = Duration::from_millis(300);

/// Leave the cluster and remove its containers, networks and certificate from this machine
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Volumes and images are kept.

Examples:
  clusterctl leave
  clusterctl leave --force   # on the last manager: deletes the cluster's state")]
pub struct Args {
    /// Leave even if this destroys the cluster, or if no manager can be reached
    #[arg(short, long)]
    force: bool,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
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
    if left.problems.is_empty() {
        return output::line("This machine has left its cluster.");
    }
    bail!(
        "this machine has left its cluster, but some parts were not removed: {}",
        left.problems.join("; ")
    )
}
