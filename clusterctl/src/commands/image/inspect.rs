//! `clusterctl image inspect`

use super::node::NodeArg;
use crate::client::Client;
use crate::commands::Errors;
use crate::output::{self, JsonArg};
use anyhow::Result;
use docker_types::ImageOp;

/// Show the details of images as JSON, in Docker's format
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image inspect redis:7")]
pub struct Args {
    /// Names or ids
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    #[command(flatten)]
    _format: JsonArg,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let engine = args.node.engine(client);
    let (mut found, mut errors) = (Vec::new(), Errors::default());
    for name in &args.images {
        match engine.request_for(ImageOp::Inspect, name).send().await {
            Ok(response) => found.push(response.value().await?),
            Err(error) => errors.add(Err(error)),
        }
    }
    output::json(&found)?;
    errors.into_result()
}
