//! `clusterctl image tag`

use super::node::NodeArg;
use crate::client::Client;
use anyhow::Result;
use docker_types::ImageOp;

/// Give an image another name
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image tag app registry.example.com/app:1")]
pub struct Args {
    /// Name or id of the image
    source: String,
    /// New name; an image that has it loses it
    target: String,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = args
        .node
        .engine(client)
        .request_for(ImageOp::Tag, &args.source);
    request.query("repo", args.target).send().await.map(drop)
}
