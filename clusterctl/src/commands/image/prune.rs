//! `clusterctl image prune`

use super::node::NodeArg;
use super::rm::print_removed;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::{Result, bail};
use docker_types::{ImageOp, models::ImagePruneResponse};
use std::collections::BTreeMap;

/// Remove unnamed images that no container uses
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image prune
  clusterctl image prune --all --force --filter until=168h --node node2")]
pub struct Args {
    /// Remove unused images with names too
    #[arg(short, long)]
    all: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Remove only matching images: until=TIME, label=KEY[=VALUE] or label!=KEY[=VALUE]
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: FormatArg,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let mut filters = BTreeMap::from([("dangling", vec![(!args.all).to_string()])]);
    for filter in &args.filter {
        match filter.split_once('=') {
            Some(("until", time)) => filters.entry("until").or_default().push(for_node(time)?),
            Some((key @ ("label" | "label!"), value)) => {
                filters.entry(key).or_default().push(value.to_owned())
            }
            _ => bail!("invalid filter `{filter}`; write until=24h, label=KEY or label!=KEY"),
        }
    }
    if !args.force && !confirm(args.all)? {
        bail!("nothing was removed; answer y, or pass --force");
    }
    let request = args
        .node
        .engine(client)
        .request(ImageOp::Prune)
        .query_json("filters", &filters);
    let pruned: ImagePruneResponse = request.send().await?.json().await?;
    if args.format.format == Format::Json {
        return output::json(&pruned);
    }
    print_removed(&pruned.images_deleted.unwrap_or_default())?;
    output::line(format!(
        "freed {}",
        output::bytes(pruned.space_reclaimed.unwrap_or(0).unsigned_abs())
    ))
}

/// Returns a time in a form that doesn't depend on the node's zone.
fn for_node(time: &str) -> Result<String> {
    // Docker's filter also takes any number of seconds since 1970, and a negative duration.
    if time.starts_with('-') || time.parse::<f64>().is_ok() {
        return Ok(time.to_owned());
    }
    let ms = crate::time::parse_time(time, jiff::Timestamp::now())?;
    Ok(jiff::Timestamp::from_millisecond(ms)?.to_string())
}

fn confirm(all: bool) -> Result<bool> {
    let kind = if all { "named and unnamed" } else { "unnamed" };
    eprint!("Remove the {kind} images that no container uses? [y/N] ");
    crate::terminal::read_yes()
}
