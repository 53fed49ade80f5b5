//! `clusterctl top`

use super::find::NodeArg;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

/// List the processes of a container or task
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  clusterctl top web\n  clusterctl top shop_redis.1 aux")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name, id or id prefix
    container: String,
    /// Options of the node's `ps` [default: -ef]
    #[arg(allow_hyphen_values = true)]
    ps_options: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Table {
    titles: Vec<String>,
    processes: Vec<Vec<String>>,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let container = args.node.find(client, &args.container).await?;
    let options = (!args.ps_options.is_empty()).then(|| args.ps_options.join(" "));
    let table: Table = container
        .get("top")
        .query_each("ps_args", options)
        .send()
        .await?
        .json()
        .await?;
    let header: Vec<&str> = table.titles.iter().map(String::as_str).collect();
    if args.format.format == Format::Table {
        return output::list(Format::Table, &table.processes, &header, Vec::clone);
    }
    let object = |row: Vec<String>| {
        header
            .iter()
            .map(|title| title.to_lowercase())
            .zip(row)
            .collect::<Value>()
    };
    output::json(&table.processes.into_iter().map(object).collect::<Value>())
}
