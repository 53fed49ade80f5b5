//! `clusterctl backup --to`

use crate::client::Client;
use crate::commands::repository::reports;
use crate::output;
use anyhow::{Result, bail};
use api::model::Command;
use api::model::short_snapshot;
use api::proto::BackUpStateRequest;

pub async fn run(client: &Client, repository: String) -> Result<()> {
    let request = BackUpStateRequest {
        repository: repository.clone(),
    };
    let reports = client.uploads().back_up_state(request).await?.into_inner();
    let saved = reports::follow(reports, "the backup").await?.saved;
    let saved = saved.unwrap_or_default();
    let snapshot = saved.snapshot.unwrap_or_default();
    output::line(format!(
        "Saved the state of cluster {} with its project files and images as snapshot {} in repository {repository} ({}, {} \
         added).\nVolumes have their own backups: see {}.",
        snapshot.cluster,
        short_snapshot(&snapshot.id),
        output::bytes(snapshot.bytes),
        output::bytes(snapshot.bytes_added),
        Command::volume_ls()
    ))?;
    if !saved.warnings.is_empty() {
        bail!("{}", saved.warnings.join("; "));
    }
    Ok(())
}
