//! `clusterctl volume prune`

use super::{FILTERS, fetch};
use crate::client::Client;
use crate::commands::Errors;
use crate::commands::filter::Filters;
use crate::output::{self, bytes, plural};
use crate::screen;
use anyhow::Result;
use api::proto::RemoveVolumeRequest;
use api::warning;
use std::io::{self, Write};

/// Remove unused volumes from all nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Anonymous volumes need no pruning: they are removed with their service, or set aside if a deploy leaves them behind. Named volumes are removed only with --all, \
unless a service uses them, even one without running tasks. Those that a service has used stay in the bin for two days.

Examples:
  clusterctl volume prune --all
  clusterctl volume prune --all --force --filter label=env=test")]
pub struct Args {
    /// Remove named volumes that no service uses
    #[arg(short, long)]
    all: bool,
    /// Don't ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Delete the files at once, instead of moving them to the bin (the trash)
    #[arg(long)]
    permanent: bool,
    /// Only remove volumes that match, such as label=KEY=VALUE
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
}

/// A volume on a node.
struct Unused {
    name: String,
    node_id: String,
    hostname: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let filters = Filters::read(&args.filter, &FILTERS)?;
    let (mut rows, silent) = fetch(client, Vec::new()).await?;
    rows.retain(|row| row.matches(&filters));
    for node in silent {
        screen::remark(warning!(
            "the volumes of node {} are kept: {}",
            node.hostname,
            node.trouble
        ));
    }
    let unused: Vec<Unused> = rows
        .into_iter()
        .flat_map(|row| {
            let name = row.name;
            let nodes = row.nodes.into_iter();
            let unused =
                nodes.filter(|on| on.is_dangling() && on.trouble.is_none() && on.plugin.is_none());
            unused.map(move |on| Unused {
                name: name.clone(),
                node_id: on.id,
                hostname: on.hostname,
            })
        })
        .collect();
    if unused.is_empty() || !args.all {
        if !unused.is_empty() {
            let (count, are) = (
                unused.len(),
                plural(unused.len(), "volume is", "volumes are"),
            );
            output::line(format!(
                "{count} unused named {are} kept; --all removes such volumes"
            ))?;
        }
        return output::line("Total reclaimed space: 0 B");
    }
    if !args.force && !confirm(&unused)? {
        return output::line("Nothing was removed.");
    }
    let (mut freed, mut errors) = (0, Errors::default());
    output::line("Deleted volumes:")?;
    for volume in unused {
        let request = RemoveVolumeRequest {
            name: volume.name.clone(),
            node: volume.node_id,
            is_permanent: args.permanent,
        };
        match client.control().remove_volume(request).await {
            Ok(reply) => {
                freed += reply.get_ref().size.unwrap_or_default();
                output::line(format!("{} ({})", volume.name, volume.hostname))?;
                super::bin::explain(&volume.name, reply.get_ref());
            }
            Err(status) => errors.add(Err(status.into())),
        }
    }
    output::line(format!("\nTotal reclaimed space: {}", bytes(freed)))?;
    errors.into_result()
}

/// Lists the volumes and asks whether to remove them.
fn confirm(unused: &[Unused]) -> Result<bool> {
    output::line("These volumes will be removed with their files, because no service uses them:")?;
    for volume in unused {
        output::line(format!("  {} on node {}", volume.name, volume.hostname))?;
    }
    let mut out = io::stdout().lock();
    write!(out, "Are you sure you want to continue? [y/N] ")?;
    out.flush()?;
    crate::terminal::read_yes()
}
