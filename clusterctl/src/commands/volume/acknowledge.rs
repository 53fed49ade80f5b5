//! `clusterctl volume acknowledge`

use crate::client::Client;
use crate::commands::level;
use crate::output;
use anyhow::Result;
use api::model::{Feature, data_title};

/// End the warnings about an intended change of a volume
#[derive(Debug, clap::Args)]
#[command(after_help = "\
These are the warnings that a service has left the volume, that its backups or standbys have ended, or that an \
unused copy of it is kept. No file is deleted. A later change warns again.

Examples:
  clusterctl volume acknowledge shop_data")]
pub struct Args {
    /// Name of a volume, or full path of a folder
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    level::require(client, Feature::ACKNOWLEDGE).await?;
    let name = args.volume.trim_end_matches('/');
    let place = super::place(client, name.into(), None).await?;
    client.control().acknowledge_volume(place).await?;
    output::line(format!(
        "The changes of {} are acknowledged. No file was deleted.",
        data_title(name)
    ))
}
