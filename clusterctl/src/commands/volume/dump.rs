//! `clusterctl volume dump`

use crate::client::Client;
use crate::commands::image::save;
use crate::commands::level;
use crate::output;
use anyhow::{Context, Result, ensure};
use api::model::Feature;
use api::proto::RestoreVolumeRequest;
use std::io::{self, IsTerminal};

/// Write a dump from a volume's backups to standard output
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A dump is the output of the command `dump` in the volume's x-backup. The exit code is 0 only if all of it was written. Load it \
into an empty database: tables that exist may get their rows twice.

Examples:
  clusterctl volume dump shop_db | clusterctl exec -i shop_db psql -U postgres
  clusterctl volume dump --snapshot 4f1c9a2e shop_db > shop.sql")]
pub struct Args {
    /// Backup repository [default: that of x-backup or of the last backup, or the only one]
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Id of the snapshot, or its beginning [default: the latest; asks if that may be the wrong one]
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Name
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    pub volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    ensure!(
        !io::stdout().is_terminal(),
        "standard output is a terminal; redirect it, or pipe it into the database's client"
    );
    level::require(client, Feature::DUMPS).await?;
    let request = RestoreVolumeRequest {
        name: args.volume,
        repository: args.from.unwrap_or_default(),
        snapshot: args.snapshot.unwrap_or_default(),
        ..RestoreVolumeRequest::default()
    };
    let mut dump =
        super::doubt::choose(request, async |it| client.uploads().read_dump(it).await).await?;
    let header = dump.message().await?.and_then(|first| first.place);
    output::note(format_args!(
        "reading {}",
        header.context("clusterd sent no dump")?.name
    ));
    let copied = save::copy(super::export::reader(dump), io::stdout()).await;
    copied.context("the dump is incomplete")
}
