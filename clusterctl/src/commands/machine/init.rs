//! `clusterctl machine init`

use super::address::{self, AdvertiseArg};
use super::encryption::{self, EncryptArg};
use super::facts::{self, Daemon, Machine};
use super::grow::{self, Growth};
use super::payload::PackagesArg;
use super::report::Report;
use super::roles::Wanted;
use super::{board, checks, cluster, parse_host};
use crate::client::Client;
use crate::commands::cluster::Workers;
use crate::commands::rows::NodeRow;
use crate::commands::unlock_key;
use crate::contexts::{Contexts, Reach};
use crate::output::{self, FormatArg};
use crate::ssh::Destination;
use anyhow::{Context, Result, ensure};
use api::model::{ClusterId, Command, Diagnosis};
use api::proto::{GetUnlockKeyRequest, InitRequest, InspectClusterRequest, UpdateClusterRequest};
use api::{message, warning};
use ipnet::Ipv4Net;

/// Install clusterd on machines, and make them a cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Logs in with your ssh, as root or as a user whose sudo needs no password. Checks all machines before it changes one, \
saves a context and makes it the current one, and ends with `clusterctl doctor`, whose faults give the exit code 1. \
If it fails or is interrupted, run it again.

Examples:
  clusterctl machine init root@203.0.113.10 root@203.0.113.11
  clusterctl machine init --name production admin@web1 admin@web2 admin@web3
  clusterctl machine init --advertise-addr eth1 --packages target/packages web1 web2 web3")]
pub struct Args {
    /// Name of the cluster and of its context [default: the first machine's host name]
    #[arg(long)]
    name: Option<String>,
    /// Number of managers, which are the first machines [default: 3, or 1 with fewer than three machines]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..))]
    managers: Option<u8>,
    /// Rights of workers [default: strict]
    #[arg(long, value_name = "MODE")]
    workers: Option<Workers>,
    /// Lock managers at each start until `clusterctl unlock` gets the unlock key, which this command prints
    #[arg(long)]
    autolock: bool,
    #[command(flatten)]
    advertise: AdvertiseArg,
    #[command(flatten)]
    encrypt: EncryptArg,
    /// Address range for networks; must not overlap with other networks that your machines reach [default: 10.0.0.0/8]
    #[arg(long, value_name = "CIDR")]
    address_pool: Option<Ipv4Net>,
    /// UDP port on which nodes exchange the packets of containers [default: 4789]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..=49151))]
    data_path_port: Option<u16>,
    /// Subnet for the link between each node and its tasks [default: one that the node has no route to]
    #[arg(long, value_name = "CIDR")]
    gateway_pool: Option<Ipv4Net>,
    #[command(flatten)]
    packages: PackagesArg,
    #[command(flatten)]
    format: FormatArg,
    /// SSH destinations of the machines: [USER@]HOST[:PORT]
    #[arg(required = true, value_name = "HOST", value_parser = parse_host)]
    hosts: Vec<Destination>,
}

pub async fn run(args: Args) -> Result<u8> {
    let managers = args.managers.map(usize::from);
    ensure!(
        managers <= Some(args.hosts.len()),
        "--managers is larger than the number of machines, {}",
        args.hosts.len()
    );
    let offer = args.packages.offer()?;
    let machines = grow::connect(&args.hosts).await?;
    let (first, facts) = (&machines[0], grow::facts_of(&machines));
    let urls: Vec<String> = args.hosts.iter().map(Destination::url).collect();
    let context = Contexts::load()?.name_for(args.name.as_deref(), &first.facts.hostname, &urls)?;
    let growth = Growth {
        machines: &machines,
        addresses: args.advertise.of_each(&args.hosts, &facts)?,
        wanted: managers.map_or(Wanted::Default, Wanted::Managers),
        is_whole_cluster: true,
    };
    let existing = first.facts.member().map(|member| member.cluster);
    let nodes = match existing {
        Some(_) => resume(&args, &machines).await?,
        None => Vec::new(),
    };
    growth.install(&offer, existing, &nodes).await?;

    let manager = first.session.client().await?;
    let cluster = match existing {
        Some(cluster) => cluster,
        None => {
            let private =
                || address::private_address(facts[0], &facts[1..]).map(|addr| addr.to_string());
            create(
                &args,
                first,
                &manager,
                growth.addresses[0].clone().or_else(private),
            )
            .await?
        }
    };
    Contexts::change(|contexts| {
        contexts.set(&context, &urls[0], Vec::new());
        contexts.select(&context)
    })?;
    let mut report = Report::default();
    if args.autolock {
        let reply = manager
            .control()
            .get_unlock_key(GetUnlockKeyRequest::default())
            .await?;
        // Printed at once: the remaining steps may fail.
        board::print(unlock_key::advice(&reply.get_ref().key));
        report.unlock_key = Some(reply.into_inner().key);
    }
    args.encrypt.before_join(&manager).await?;
    report.nodes = growth.join(&manager, cluster).await?;
    encryption::after_join(&manager, machines.len()).await?;
    report.context = Some(context.clone());
    give_name(&manager, &context, args.name.is_some()).await;
    Contexts::load()?
        .target(&context, Reach::Any)?
        .learn(&manager)
        .await;

    let format = args.format.format;
    report.doctor = Some(doctor(first).await?);
    drop(machines);
    report.print(format)?;
    let is_healthy = report.is_healthy();
    note_overridden_context();
    if !is_healthy {
        output::note(
            message!("the cluster is set up, but has a fault"; "correct it, then run {command}" => doctor()),
        );
    }
    Ok(u8::from(!is_healthy))
}

/// Names the cluster, unless it has a name and the user has chosen none. The cluster works without one.
async fn give_name(manager: &Client, name: &str, is_chosen: bool) {
    let give = async {
        let info = manager
            .control()
            .inspect_cluster(InspectClusterRequest {})
            .await?;
        if is_chosen || info.into_inner().spec.is_some_and(|it| it.name.is_empty()) {
            let request = UpdateClusterRequest {
                name: Some(name.into()),
                ..UpdateClusterRequest::default()
            };
            manager.control().update_cluster(request).await?;
        }
        Ok(())
    };
    if let Err(error) = give.await {
        let reason = crate::exit::one_line(&error);
        board::print(
            warning!("the cluster has no name: {reason}"; "give it one with {command}" => set_name()),
        );
    }
}

/// Warns if later commands won't use the current context.
pub fn note_overridden_context() {
    if std::env::var_os("CLUSTERCTL_HOST").is_some() {
        output::note("CLUSTERCTL_HOST overrides the context; unset it");
    }
}

/// Checks that the first machine's cluster is the one that this command creates, and returns its nodes.
async fn resume(args: &Args, machines: &[Machine]) -> Result<Vec<NodeRow>> {
    let (name, client) = (&machines[0].facts.name, machines[0].session.client().await?);
    let info = facts::daemon_info(&client).await?;
    ensure!(
        info.role == "manager",
        message!(
            "{name} is already a worker of a cluster";
            "take it out with {command}," => any_machine_rm();
            "or {command} on it" => leave()
        )
    );
    let nodes = cluster::nodes(&client)
        .await
        .with_context(|| format!("{name} already belongs to a cluster"))?;
    grow::refuse(checks::resuming(&grow::facts_of(machines), &nodes))?;
    let cluster = client
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await?
        .into_inner();
    let spec: api::model::ClusterSpec = cluster
        .spec
        .context("clusterd sent a cluster without its settings")?
        .try_into()?;
    let differing = [
        (
            "--workers",
            args.workers
                .is_some_and(|mode| (mode == Workers::Strict) != spec.strict_workers),
        ),
        ("--autolock", args.autolock && !cluster.autolock),
        (
            "--address-pool",
            args.address_pool
                .is_some_and(|pool| pool.trunc() != spec.address_pool),
        ),
        (
            "--data-path-port",
            args.data_path_port
                .is_some_and(|port| port != spec.data_path_port),
        ),
        (
            "--gateway-pool",
            args.gateway_pool
                .is_some_and(|pool| Some(pool.trunc()) != spec.gateway_pool),
        ),
    ];
    grow::refuse(
        differing
            .iter()
            .filter(|(_, differs)| *differs)
            .map(|(option, _)| {
                message!(
                    "{name} already has a cluster with another {option}";
                    "leave the option out, and see {command}" => cluster_help()
                )
            }),
    )?;
    Ok(nodes)
}

async fn create(
    args: &Args,
    first: &Machine,
    client: &Client,
    address: Option<String>,
) -> Result<ClusterId> {
    first.session.line.show("creating the cluster");
    let text = |pool: Option<Ipv4Net>| pool.map(|pool| pool.to_string()).unwrap_or_default();
    let request = InitRequest {
        advertise_addr: address.unwrap_or_default(),
        address_pool: text(args.address_pool),
        gateway_pool: text(args.gateway_pool),
        data_path_port: args.data_path_port.map_or(0, u32::from),
        autolock: args.autolock,
        strict_workers: args.workers != Some(Workers::Open),
        ..InitRequest::default()
    };
    let failed = || format!("can't create the cluster on {}", first.facts.name);
    let outcome = client.daemon().init(request).await;
    // The call of an interrupted run may have been in progress.
    match Daemon::try_from(facts::daemon_info(client).await?)?.member {
        Some(member) => Ok(member.cluster),
        None => Ok(api::convert::cluster_id(
            &outcome.with_context(failed)?.get_ref().cluster_id,
        )?),
    }
}

/// Runs the manager's `clusterctl doctor`, which is of the cluster's release.
pub async fn doctor(manager: &Machine) -> Result<Diagnosis> {
    let session = &manager.session;
    session.line.show("checking the cluster");
    // A fault gives the exit code 1.
    let script = format!(
        r#"out=$({} doctor --format json) || [ -n "$out" ]; printf %s "$out""#,
        session.clusterctl()
    );
    let read = async { anyhow::Ok(serde_json::from_str(&session.run(&script).await?)?) };
    read.await
        .context(format!("all is done, but {} has failed", Command::doctor()))
}
