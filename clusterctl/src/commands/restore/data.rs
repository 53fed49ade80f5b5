//! Restores the volumes of a cluster that was restored from a repository.

use crate::client::Client;
use crate::commands::volume::restore::{outcome, until_ended};
use crate::consent;
use crate::follow;
use crate::output;
use anyhow::{Result, bail};
use api::message;
use api::model::Command;
use api::model::data_title;
use api::proto::{RestoreStep, ResumeRestoreRequest, VolumePlace};

/// Restores all data for which the cluster has a node.
///
/// # Errors
/// If data is left; the error lists it.
pub async fn restore(client: &Client, start_empty: Vec<String>) -> Result<()> {
    let resume = async {
        Ok(format!(
            "The running restores continue, and {} starts the others",
            Command::restore_resume()
        ))
    };
    let left = follow::interruptible("", rounds(client, start_empty)).await;
    let left = follow::or_undo(left, resume).await?;
    if left.is_empty() {
        return output::line(format!(
            "No service waits for data. To watch them start, run {}.",
            Command::service_ls()
        ));
    }
    output::line("Not restored:")?;
    left.iter()
        .try_for_each(|line| output::line(format!("  {line}")))?;
    bail!(message!(
        "the cluster runs, but some services wait for their data.";
        "Remove the obstacles and run {command}" => restore_resume();
        "with --start-empty VOLUME, the services of that volume start without its data"
    ))
}

/// Returns a line for each copy that is left.
async fn rounds(client: &Client, start_empty: Vec<String>) -> Result<Vec<String>> {
    let mut request = ResumeRestoreRequest {
        start_empty,
        failed: Vec::new(),
    };
    let mut left = Vec::new();
    loop {
        let remaining =
            consent::ask(async || client.uploads().resume_restore(request.clone()).await).await?;
        let remaining = remaining.into_inner();
        request.start_empty.clear();
        if remaining.running.is_empty() {
            left.extend(remaining.obstacles);
            return Ok(left);
        }
        for name in remaining.running {
            let place = VolumePlace {
                name: name.clone(),
                ..VolumePlace::default()
            };
            let first = client.control().get_restore(place.clone()).await?;
            let status = until_ended(client, &place, first.into_inner()).await?;
            match &status.state {
                Some(state) if state.step() == RestoreStep::Undone => {
                    left.push(format!("{}: {}", data_title(&name), state.message));
                    request.failed.push(name);
                }
                _ => output::line(outcome(&status))?,
            }
        }
    }
}
