//! `clusterctl image ls`

use super::node::NodeArg;
use crate::client::Client;
use crate::engine::Engine;
use crate::output::{self, FormatArg, bytes};
use crate::time::ago;
use anyhow::Result;
use api::proto::ListImagesRequest;
use docker_types::{ImageOp, image::Summary};
use serde::Serialize;

/// List images
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image ls
  clusterctl image ls --node node2 --format json")]
pub struct Args {
    #[command(flatten)]
    format: FormatArg,
    /// Only display ids
    #[arg(short, long)]
    quiet: bool,
    /// Include the steps of builds
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let Args {
        format,
        quiet,
        all,
        node,
    } = args;
    let mut rows = match all || node.is_set() {
        true => from_engine(&node.engine(client), all).await?,
        false => from_daemon(client).await?,
    };
    rows.sort_by(|a, b| (&a.references, &a.id).cmp(&(&b.references, &b.id)));
    if quiet {
        return rows.iter().try_for_each(|row| output::line(&row.id));
    }
    let now = jiff::Timestamp::now();
    output::list(
        format.format,
        &rows,
        &["IMAGE", "ID", "CREATED", "LAYERS", "SIZE"],
        |row| {
            let name = if row.references.is_empty() {
                "<none>".into()
            } else {
                output::join(&row.references)
            };
            let id = row.id.strip_prefix("sha256:").unwrap_or(&row.id);
            // Reproducible builds set the epoch as the creation time.
            let created = if row.created_at == 0 {
                "-".into()
            } else {
                ago(row.created_at, now)
            };
            vec![
                name,
                output::short_id(id),
                created,
                row.layers.to_string(),
                bytes(row.size),
            ]
        },
    )
}

/// An image as `image ls --format json` prints it.
#[derive(Serialize)]
struct ImageRow {
    id: String,
    references: Vec<String>,
    digest: String,
    size: u64,
    created_at: i64,
    layers: u32,
}

async fn from_daemon(client: &Client) -> Result<Vec<ImageRow>> {
    let reply = client
        .daemon()
        .list_images(ListImagesRequest {})
        .await?
        .into_inner();
    let rows: Vec<ImageRow> = reply
        .images
        .into_iter()
        .map(|i| ImageRow {
            id: i.id,
            references: i.references,
            digest: i.digest,
            size: i.size,
            created_at: i.created_at,
            layers: i.layers,
        })
        .collect();
    Ok(rows)
}

async fn from_engine(engine: &Engine, all: bool) -> Result<Vec<ImageRow>> {
    let images: Vec<Summary> = engine
        .request(ImageOp::List)
        .query("all", all)
        .send()
        .await?
        .json()
        .await?;
    let rows = images.into_iter().map(|image| ImageRow {
        id: image.id,
        references: image.repo_tags,
        digest: image.manifest_digest,
        size: image.size,
        created_at: image.created.saturating_mul(1000),
        layers: image.layer_count.try_into().unwrap_or(u32::MAX),
    });
    Ok(rows.collect())
}
