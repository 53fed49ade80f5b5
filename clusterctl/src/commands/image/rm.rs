//! `clusterctl image rm`

use super::node::NodeArg;
use crate::client::Client;
use crate::commands::Errors;
use crate::engine::{Engine, has_status};
use crate::output;
use anyhow::{Result, bail};
use api::message;
use docker_types::{ImageOp, models::ImageDeleteResponseItem};
use http::StatusCode;

/// Remove images that no container uses
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image rm redis:7
  clusterctl image rm --node node2 3f57d9401f8d")]
pub struct Args {
    /// Remove the name even if a container uses the image
    #[arg(short, long)]
    force: bool,
    /// Names or ids
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let (engine, mut errors) = (args.node.engine(client), Errors::default());
    for name in &args.images {
        errors.add(remove(&engine, name, args.force).await);
    }
    errors.into_result()
}

async fn remove(engine: &Engine, name: &str, force: bool) -> Result<()> {
    match engine
        .request_for(ImageOp::Remove, name)
        .query("force", force)
        .send()
        .await
    {
        Err(error) if has_status(&error, StatusCode::NOT_FOUND) => {
            bail!(
                message!("no image `{name}` on the node"; "list its images with {command}" => image_ls())
            )
        }
        response => print_removed(&response?.json::<Vec<_>>().await?),
    }
}

/// Prints the Docker API's list of removed names and images.
pub(super) fn print_removed(rows: &[ImageDeleteResponseItem]) -> Result<()> {
    for row in rows {
        for (action, name) in [("untagged", &row.untagged), ("deleted", &row.deleted)] {
            if let Some(name) = name {
                output::line(format!("{action} {name}"))?;
            }
        }
    }
    Ok(())
}
