//! `clusterctl top`

use super::find::NodeArg;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use docker_types::{ContainerOp, models::ContainerTopResponse};
use std::collections::BTreeMap;

/// List the processes of a container or task
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  clusterctl top web\n  clusterctl top shop_redis.1 aux")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name, id or id prefix
    pub container: String,
    /// Options of the node's `ps` [default: -ef]
    #[arg(allow_hyphen_values = true)]
    ps_options: Vec<String>,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let container = args.node.find(client, &args.container).await?;
    let options = (!args.ps_options.is_empty()).then(|| args.ps_options.join(" "));
    let table: ContainerTopResponse = container
        .request(ContainerOp::Top)
        .query_each("ps_args", options)
        .send()
        .await?
        .json()
        .await?;
    let processes = table.processes.unwrap_or_default();
    let header: Vec<&str> = table.titles.iter().flatten().map(String::as_str).collect();
    if args.format.format == Format::Table {
        return output::list(Format::Table, &processes, &header, Vec::clone);
    }
    let object = |row: Vec<String>| {
        header
            .iter()
            .map(|title| title.to_lowercase())
            .zip(row)
            .collect::<BTreeMap<_, _>>()
    };
    output::json(&processes.into_iter().map(object).collect::<Vec<_>>())
}
