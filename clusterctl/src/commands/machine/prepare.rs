//! `clusterctl machine install`

use super::grow::{self, Growth};
use super::payload::PackagesArg;
use super::roles::Wanted;
use super::{init, parse_host};
use crate::contexts::Contexts;
use crate::output;
use crate::ssh::Destination;
use anyhow::Result;
use api::message;
use api::model::Command;

/// Install clusterd on machines without making them nodes, as `clusterctl restore` needs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Saves a context for the first machine and makes it the current one, so that `clusterctl restore` can follow. \
`machine init` and `machine add` install clusterd themselves. Machines that belong to a cluster are refused.

Examples:
  clusterctl machine install root@203.0.113.20")]
pub struct Args {
    #[command(flatten)]
    packages: PackagesArg,
    /// SSH destinations of the machines: [USER@]HOST[:PORT]
    #[arg(required = true, value_name = "HOST", value_parser = parse_host)]
    hosts: Vec<Destination>,
}

pub async fn run(args: Args) -> Result<()> {
    let offer = args.packages.offer()?;
    let machines = grow::connect(&args.hosts).await?;
    let nodes = machines.iter().filter(|it| it.facts.member().is_some());
    grow::refuse(nodes.map(|node| {
        message!("{} belongs to a cluster", node.facts.name; "for a new version, use {command}" => machine_upgrade())
    }))?;
    let before = Contexts::load()?;
    // A new name: an existing context of this address may still lead to the other managers of its cluster.
    let context = before.name_for(None, &machines[0].facts.hostname, &[])?;
    let growth = Growth {
        machines: &machines,
        addresses: vec![None; machines.len()],
        wanted: Wanted::Default,
        is_whole_cluster: false,
    };
    growth.install(&offer, None, &[]).await?;
    drop(machines);
    Contexts::change(|contexts| {
        contexts.set(&context, &args.hosts[0].url(), Vec::new());
        contexts.select(&context)
    })?;
    init::note_overridden_context();
    output::line(format!(
        "clusterd runs on {}, without a cluster.\nThe context {context} leads to {}, and is the current one. To return to the \
         previous one, run {}.",
        output::join(&args.hosts),
        args.hosts[0],
        Command::context_use(before.current())
    ))
}
