//! `clusterctl init`

use super::ca::OwnCa;
use super::cluster::{TimingArgs, Workers, encryption};
use super::recovery;
use crate::client::Client;
use crate::output;
use anyhow::Result;
use api::model::Command;
use api::proto::{ForceNewClusterRequest, InitRequest};
use std::time::Duration;

/// Create a cluster with this machine as its first manager
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl init
  clusterctl init --advertise-addr 192.168.205.10
  clusterctl init --advertise-addr eth1 --data-path-port 7789
  clusterctl init --address-pool 10.64.0.0/12 --subnet-prefix 22
  clusterctl init --autolock
  clusterctl init --cert-expiry 720h --ca-cert ca.crt --ca-key ca.key
  clusterctl init --force-new-cluster   # if the other managers are lost for good")]
pub struct Args {
    /// Address or interface at which other nodes reach this machine; behind 1:1 NAT, the outer address [default: the default route's]
    #[arg(long, value_name = "IP|INTERFACE")]
    advertise_addr: Option<String>,
    /// Address range for networks; must not overlap with other networks that your machines reach
    #[arg(long, value_name = "CIDR", default_value = "10.0.0.0/8")]
    address_pool: String,
    /// Prefix length of each network's subnet
    #[arg(long, value_name = "BITS", default_value_t = 20)]
    subnet_prefix: u32,
    /// UDP port on which nodes exchange the packets of containers; encrypted traffic uses the next one [default: 4789]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    data_path_port: Option<u16>,
    /// Subnet for the link between each node and its tasks [default: one that the node has no route to]
    #[arg(long, value_name = "CIDR")]
    gateway_pool: Option<String>,
    /// Rights of workers
    #[arg(long, value_name = "MODE", default_value = "strict")]
    workers: Workers,
    /// Leave the traffic of containers between nodes plain, even on public addresses
    #[arg(long)]
    no_encrypt: bool,
    /// Refuse `exec` on workers
    #[arg(long)]
    no_worker_exec: bool,
    /// Lock managers at each start until `clusterctl unlock` gets the unlock key, which this command prints
    #[arg(long)]
    autolock: bool,
    /// Validity period of the nodes' certificates, which are renewed after about half of it
    #[arg(long, value_name = "DURATION", default_value = "2160h", value_parser = crate::time::parse_duration)]
    cert_expiry: Duration,
    #[command(flatten)]
    own: OwnCa,
    /// Recover a cluster that has lost its majority for good, with this manager as its only manager
    ///
    /// Keeps this manager's copy of the cluster's state, the cluster's id and CA, and all workers with their
    /// containers. Changes that had reached only the lost managers are lost. Refused while a majority is reachable.
    #[arg(
        long,
        conflicts_with_all = ["advertise_addr", "address_pool", "subnet_prefix", "no_worker_exec", "autolock", "heartbeat", "dead_after", "replace_after", "auto_rebalance", "workers", "no_encrypt", "data_path_port", "gateway_pool", "task_history", "cert_expiry", "ca_cert", "ca_key"]
    )]
    force_new_cluster: bool,
    #[command(flatten)]
    timing: TimingArgs,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    if args.force_new_cluster {
        let request = ForceNewClusterRequest {};
        let stream = client
            .daemon()
            .force_new_cluster(request)
            .await?
            .into_inner();
        return recovery::print_next_steps(&recovery::follow(stream).await?);
    }
    let (ca_cert_pem, ca_key_pem) = args.own.read()?;
    let request = InitRequest {
        advertise_addr: args.advertise_addr.unwrap_or_default(),
        address_pool: args.address_pool,
        subnet_prefix: args.subnet_prefix,
        no_worker_exec: args.no_worker_exec,
        heartbeat_ms: args.timing.heartbeat.unwrap_or(0),
        dead_after_ms: args.timing.dead_after.unwrap_or(0),
        task_history: args.timing.task_history,
        cert_expiry_ms: u64::try_from(args.cert_expiry.as_millis()).unwrap_or(u64::MAX),
        ca_cert_pem,
        ca_key_pem,
        autolock: args.autolock,
        replace_after_ms: args.timing.replace_after,
        auto_rebalance: args.timing.auto_rebalance.unwrap_or(false),
        strict_workers: args.workers == Workers::Strict,
        data_path_port: args.data_path_port.map_or(0, u32::from),
        gateway_pool: args.gateway_pool.unwrap_or_default(),
        listen_addr: String::new(),
        more_address_pools: Vec::new(),
        docker_tuning: String::new(),
        encrypt_if_public: true,
    };
    let made = client.daemon().init(request).await?.into_inner();
    let node = api::convert::node_id(&made.node_id)?;
    output::line(format!(
        "Cluster created: this machine (node {node}) is its first manager.\n\nTo add a worker, run on another machine:\n\n    \
         clusterctl join --token {} {}\n\nTo add a manager, run {} here and follow the instructions.",
        made.worker_token,
        made.addr,
        Command::join_manager_token()
    ))?;
    if !made.local_addr.is_empty() {
        output::line(format!("\n{}", super::join::nat_notice(&made.local_addr)))?;
    }
    if !made.unlock_key.is_empty() {
        output::line(format!("\n{}", super::unlock_key::advice(&made.unlock_key)))?;
    }
    if args.no_encrypt {
        encryption::choose(client, false).await?;
    }
    Ok(())
}
