//! `clusterctl machine add`

use super::address::AdvertiseArg;
use super::grow::{self, Growth};
use super::payload::PackagesArg;
use super::report::Report;
use super::roles::Wanted;
use super::{cluster, facts, parse_host};
use crate::client;
use crate::output::FormatArg;
use crate::ssh::Destination;
use anyhow::Result;
use api::model::Role;
use api::proto::GetJoinTokensRequest;

/// Install clusterd on machines, and join them to the cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Checks all machines before it changes one. If it fails or is interrupted, run it again.

Examples:
  clusterctl machine add root@203.0.113.12
  clusterctl machine add --role worker --packages target/packages admin@arm1 admin@arm2")]
pub struct Args {
    /// Role of the machines [default: worker; a cluster that grows to three machines gets three managers, by promoting a
    /// worker if necessary]
    #[arg(long)]
    role: Option<RoleArg>,
    #[command(flatten)]
    advertise: AdvertiseArg,
    #[command(flatten)]
    packages: PackagesArg,
    #[command(flatten)]
    format: FormatArg,
    /// SSH destinations of the machines: [USER@]HOST[:PORT]
    #[arg(required = true, value_name = "HOST", value_parser = parse_host)]
    hosts: Vec<Destination>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum RoleArg {
    Worker,
    Manager,
}

pub async fn run(host: &str, args: Args) -> Result<()> {
    let offer = args.packages.offer()?;
    let manager = client::connect(host, false).await?;
    // Fails on a worker and without a leader, before a machine is changed.
    manager
        .control()
        .get_join_tokens(GetJoinTokensRequest::default())
        .await?;
    let cluster = api::convert::cluster_id(&facts::daemon_info(&manager).await?.cluster_id)?;
    let machines = grow::connect(&args.hosts).await?;
    let growth = Growth {
        machines: &machines,
        is_whole_cluster: false,
        addresses: args
            .advertise
            .of_each(&args.hosts, &grow::facts_of(&machines))?,
        wanted: match args.role {
            None => Wanted::Default,
            Some(RoleArg::Worker) => Wanted::Role(Role::Worker),
            Some(RoleArg::Manager) => Wanted::Role(Role::Manager),
        },
    };
    growth
        .install(&offer, Some(cluster), &cluster::nodes(&manager).await?)
        .await?;
    let nodes = growth.join(&manager, cluster).await?;
    drop(machines);
    Report {
        nodes,
        ..Report::default()
    }
    .print(args.format.format)
}
