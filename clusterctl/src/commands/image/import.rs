//! `clusterctl image import`

use super::archive;
use super::node::NodeArg;
use crate::client::Client;
use crate::output;
use anyhow::{Context, Result};
use docker_types::ImageOp;
use std::path::PathBuf;

/// Make an image from a tar archive of a file system
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image import rootfs.tar.gz base:1
  tar -C rootfs -c . | clusterctl image import -c 'CMD /app' - app:1")]
pub struct Args {
    /// Archive, or - for standard input
    file: PathBuf,
    /// Name of the new image
    name: Option<String>,
    /// Apply a Dockerfile instruction, such as ENV or CMD
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Comment in the image's history
    #[arg(short, long)]
    message: Option<String>,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = args
        .node
        .engine(client)
        .request(ImageOp::Create)
        .query("fromSrc", "-")
        .query_each("repo", args.name)
        .query_each("changes", args.change)
        .query_each("message", args.message);
    let messages = archive::upload(request, Some(&args.file)).await?;
    let id = messages.last().and_then(|message| message.status.as_ref());
    output::line(id.context("the node returned no image id")?)
}
