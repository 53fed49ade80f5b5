//! `clusterctl repository prune`

use super::reports;
use crate::client::Client;
use crate::commands::level;
use crate::output::{self, Format, FormatArg, plural};
use anyhow::{Context, Result};
use api::model::{Feature, short_snapshot};
use api::proto::PruneRepositoryRequest;
use serde::Serialize;

/// Free space in a backup repository, and remove snapshots
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deletes the data that no snapshot uses, also in a repository that is full. Backups wait meanwhile. A removed snapshot is gone \
for good, with all its volumes.

Examples:
  clusterctl repository prune offsite
  clusterctl repository prune --snapshot 4f1c9a2e --snapshot 77d0b3c1 offsite
  clusterctl repository prune --damaged offsite")]
pub struct Args {
    /// Remove the snapshot with this id, or this beginning of an id; see `clusterctl volume snapshots`
    #[arg(long, value_name = "ID")]
    snapshot: Vec<String>,
    /// Read all data, and remove the snapshots that can't be restored
    #[arg(long)]
    damaged: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Name
    #[arg(value_name = "NAME")]
    name: String,
}

/// A prune in `--format json`.
#[derive(Serialize)]
struct Row {
    name: String,
    /// Ids of the snapshots.
    removed: Vec<String>,
    bytes_before: u64,
    bytes: u64,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    level::require(client, Feature::REPOSITORY_PRUNE).await?;
    let request = PruneRepositoryRequest {
        name: args.name.clone(),
        snapshots: args.snapshot,
        damaged: args.damaged,
    };
    let reports = client.control().prune_repository(request).await?;
    let last = reports::follow(reports.into_inner(), "the prune").await?;
    let pruned = last.pruned.context("clusterd sent no result")?;
    if args.format.format == Format::Json {
        return output::json(&Row {
            name: args.name,
            removed: pruned.removed,
            bytes_before: pruned.bytes_before,
            bytes: pruned.bytes_after,
        });
    }
    if !pruned.removed.is_empty() {
        output::line(format!(
            "Removed {} {}.",
            plural(pruned.removed.len(), "snapshot", "snapshots"),
            output::join(pruned.removed.iter().map(|id| short_snapshot(id)))
        ))?;
    }
    output::line(format!(
        "Repository {} has {}; it had {}.",
        args.name,
        output::bytes(pruned.bytes_after),
        output::bytes(pruned.bytes_before)
    ))
}
