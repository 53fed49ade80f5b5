//! `clusterctl machine install`

use super::grow::{self, Growth};
use super::parse_host;
use super::payload::PackagesArg;
use super::roles::Wanted;
use crate::output;
use crate::ssh::Destination;
use anyhow::Result;

/// Install clusterd on machines without making them nodes, as `clusterctl restore` needs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
`machine init` and `machine add` include this step. Machines that belong to a cluster are refused.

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
        format!(
            "{} belongs to a cluster; for a new release, use `clusterctl machine upgrade`",
            node.facts.name
        )
    }))?;
    let growth = Growth {
        machines: &machines,
        addresses: vec![None; machines.len()],
        wanted: Wanted::Default,
        is_whole_cluster: false,
    };
    growth.install(&offer, None, &[]).await?;
    drop(machines);
    output::line(format!(
        "clusterd runs on {}, without a cluster.",
        output::join(&args.hosts)
    ))
}
