//! `clusterctl volume create`

use crate::client::Client;
use crate::{names, output};
use anyhow::Result;
use api::model::Feature;
use api::proto::CreateVolumeRequest;

/// Create an empty volume, unless it exists
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Services that mount the volume run on its node.

Examples:
  clusterctl volume create shop_data
  clusterctl volume create --node node2 --label tier=db shop_data
  clusterctl volume create -d rclone -o remote=storage:shop shop_files")]
pub struct Args {
    /// Node for the volume [default: the one that has it, or else this one]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Add a label
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Volume plugin of the node that keeps the files
    #[arg(short, long, value_name = "DRIVER", default_value = "local")]
    driver: String,
    /// Set an option of the driver; those of local are type, o and device
    #[arg(short, long, value_name = "KEY=VALUE")]
    opt: Vec<String>,
    /// Name; a stack calls its volumes STACK_NAME
    #[arg(value_name = "VOLUME")]
    volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let pairs = |texts: &[String]| {
        texts
            .iter()
            .map(|text| names::parse_label(text))
            .collect::<Result<_>>()
    };
    let driver = api::model::plugin_driver(&args.driver);
    if !driver.is_empty() {
        crate::commands::level::require(client, Feature::VOLUME_PLUGINS).await?;
    }
    let request = CreateVolumeRequest {
        driver,
        labels: pairs(&args.label)?,
        driver_opts: pairs(&args.opt)?,
        place: Some(super::place(client, args.volume, args.node).await?),
    };
    output::line(
        client
            .control()
            .create_volume(request)
            .await?
            .into_inner()
            .name,
    )
}
