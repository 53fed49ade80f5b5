//! `clusterctl builder`

use super::image::node::NodeArg;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use docker_types::{BuildOp, models::BuildPruneResponse};

/// Manage the build cache
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl builder prune")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Prune(PruneArgs),
}

/// Remove the build cache of a node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
No image is lost, but the next build takes longer. A node does this by itself when its disk gets tight.

Examples:
  clusterctl builder prune
  clusterctl builder prune --all --node node2")]
struct PruneArgs {
    /// Also forget the steps that belong to an image, which frees no further space
    #[arg(short, long)]
    all: bool,
    /// Has no effect, because this command asks nothing
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    format: FormatArg,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let Command::Prune(args) = args.command;
    let request = args
        .node
        .engine(client)
        .request(BuildOp::Prune)
        .query("all", args.all);
    let pruned: BuildPruneResponse = request.send().await?.json().await?;
    if args.format.format == Format::Json {
        return output::json(&pruned);
    }
    let bytes = pruned.space_reclaimed.unwrap_or(0).unsigned_abs();
    output::line(format!("freed {}", output::bytes(bytes)))
}
