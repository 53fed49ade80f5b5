//! `clusterctl push`

use super::node::NodeArg;
use super::transfer::{TransferArgs, with_tag};
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::{Context, Result};
use docker_types::ImageOp;
use serde::Serialize;

/// Upload an image to the registry in its name
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl tag app:1 registry.example.com/app:1
  clusterctl image push registry.example.com/app:1")]
pub struct Args {
    #[command(flatten)]
    transfer: TransferArgs,
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name of the image
    image: String,
}

/// Output of `--format json`.
#[derive(Serialize)]
struct Pushed {
    digest: String,
    name: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let name = with_tag(&args.image);
    let request = args.node.engine(client).request_for(ImageOp::Push, &name);
    let results = args.transfer.send(request, &name).await?;
    let digest = results.into_iter().find_map(|result| result.digest);
    let digest =
        digest.with_context(|| format!("the push of {name} was interrupted; repeat it"))?;
    match args.format.format {
        Format::Json => output::json(&Pushed { digest, name }),
        Format::Table => output::line(format!("pushed {name} ({digest})")),
    }
}
