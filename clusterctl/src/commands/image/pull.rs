//! `clusterctl pull`

use super::node::NodeArg;
use super::transfer::{TransferArgs, with_tag};
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use docker_types::{ImageOp, image::Details};
use serde::Serialize;

/// Download an image from a registry or from other nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl pull redis:7
  clusterctl image pull --username me --password-stdin registry.example.com/app:1 < password")]
pub struct Args {
    #[command(flatten)]
    transfer: TransferArgs,
    /// Platform of the image, such as linux/arm64 [default: the node's]
    #[arg(long)]
    platform: Option<String>,
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name of the image
    image: String,
}

/// Output of `--format json`.
#[derive(Serialize)]
struct Pulled<'a> {
    digest: Option<&'a str>,
    id: &'a str,
    name: &'a str,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let (engine, name) = (args.node.engine(client), with_tag(&args.image));
    let request = engine
        .request(ImageOp::Create)
        .query("fromImage", &name)
        .query_each("platform", args.platform);
    args.transfer.send(request, &name).await?;
    let image: Details = engine
        .request_for(ImageOp::Inspect, &name)
        .send()
        .await?
        .json()
        .await?;
    let published = image.repo_digests.iter().map(String::as_str);
    let mut digests = [name.as_str()]
        .into_iter()
        .chain(published)
        .filter_map(|text| text.split_once('@'));
    let digest =
        digests.find_map(|(repository, digest)| name.contains(repository).then_some(digest));
    match args.format.format {
        Format::Json => output::json(&Pulled {
            digest,
            id: &image.id,
            name: &name,
        }),
        Format::Table => output::line(format!("pulled {name} ({})", digest.unwrap_or(&image.id))),
    }
}
