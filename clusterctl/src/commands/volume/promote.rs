//! `clusterctl volume promote`

use super::relocate;
use super::standby_rows::PromotionRow;
use crate::client::Client;
use crate::commands::wait;
use crate::output::{self, Format, FormatArg, plural};
use anyhow::{Context, Result};
use api::proto::PromoteVolumeRequest;
use serde::Serialize;

/// Fail over to a standby of a volume whose node is lost
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Waits until the tasks on the lost node have surely stopped, and starts them with the latest standby. Later changes \
are not in it. The services' other volumes fail over too. When the node returns, its data is set aside as \
VOLUME.aside-DATE-TIME. Ctrl-C before the switch undoes the promotion.

To leave a node that works, use `clusterctl volume move`, which loses nothing.

Examples:
  clusterctl volume promote shop_db
  clusterctl volume promote --node node3 --format json shop_db")]
pub struct Args {
    /// Node of the standby, instead of the newest one
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Fail over to the standby although the volume's node works, and set that node's data aside
    #[arg(long)]
    force: bool,

    /// Don't ask, although the standby is from before the volume was restored or replaced
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name
    #[arg(value_name = "VOLUME")]
    volume: String,
}

/// A promotion in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    volumes: &'a [String],
    services: &'a [String],
    #[serde(flatten)]
    promotion: PromotionRow,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let place = super::place(client, args.volume, args.node).await?;
    let request = PromoteVolumeRequest {
        name: place.name.clone(),
        node: place.node.clone(),
        force: args.force,
    };
    let promote = async |it| client.control().promote_volume(it).await;
    let question = ("Continue with the standby copy?", args.yes);
    let first = super::doubt::confirm((&place.name, request), question, promote).await?;
    let status = relocate::follow(client, &place, first, args.timeout).await?;
    let promotion = relocate::promotion(&status).context("clusterd sent no promotion")?;
    match args.format.format {
        Format::Table => output::line(format!(
            "{} {} {} on node {}, with the copy from {}. Later changes stay on node {}, which sets them aside.",
            plural(status.volumes.len(), "Volume", "Volumes"),
            output::join(&status.volumes),
            plural(status.volumes.len(), "continues", "continue"),
            status.to,
            promotion.instant(),
            promotion.from,
        )),
        Format::Json => output::json(&Row {
            volumes: &status.volumes,
            services: &status.services,
            promotion: PromotionRow::new(promotion, &status.to),
        }),
    }
}
