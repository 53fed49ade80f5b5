//! `clusterctl volume forget`

use crate::client::Client;
use crate::output;
use anyhow::Result;
use api::model::data_title;

/// Let the tasks that wait for a volume's data start without it
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The tasks take another node's volume of that name if there is one, and start empty otherwise. No file is deleted. If the volume has a \
backup or a standby, the command names it and asks. Without a terminal, it then needs --yes.

Examples:
  clusterctl volume forget shop_data
  clusterctl volume forget --node node2 /srv/shop/data")]
pub struct Args {
    /// Node of the volume, if several nodes use a volume of this name
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Don't ask, although the volume has a backup or a standby
    #[arg(short, long)]
    yes: bool,

    /// Name of a volume, or full path of a folder that a service writes
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let place = super::place(
        client,
        args.volume.trim_end_matches('/').to_owned(),
        args.node,
    )
    .await?;
    let (name, question) = (place.name.clone(), ("Start without that data?", args.yes));
    let forget = async |it| client.control().forget_volume(it).await;
    let done = super::doubt::confirm((&name, place), question, forget).await?;
    output::line(format!(
        "Tasks no longer wait for {} on node {}. No file was deleted: a task that returns to that node uses what is still there.",
        data_title(&done.name),
        done.node
    ))
}
