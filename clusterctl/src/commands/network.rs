//! `clusterctl network`

use super::Errors;
use super::rows::{NetworkRow, convert_rows};
use crate::client::Client;
use crate::names;
use crate::output::{self, Format, FormatArg, JsonArg, short_id};
use anyhow::{Context as _, Result, bail};
use api::model::{Labels, NetworkSpec};
use api::proto::{CreateNetworkRequest, ListNetworksRequest, RemoveNetworkRequest};
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Manage networks
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List networks
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl network ls
  clusterctl network ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        /// Only display ids
        #[arg(short, long)]
        quiet: bool,
    },
    /// Create an overlay network, which spans all nodes
    #[command(after_help = "\
Examples:
  clusterctl network create -d overlay demo
  clusterctl network create --opt encrypted private
  clusterctl network create --subnet 10.7.0.0/22 --internal back
  clusterctl network create --subnet 10.7.0.0/22 --ip-range 10.7.2.0/23 -o com.docker.network.driver.mtu=1400 back")]
    Create(Create),
    /// Display detailed information on networks, as JSON
    #[command(after_help = "\
Examples:
  clusterctl network inspect demo")]
    Inspect {
        #[command(flatten)]
        json: JsonArg,
        /// Names, ids or id prefixes
        #[arg(required = true, value_name = "NETWORK")]
        networks: Vec<String>,
    },
    /// Remove networks that no service or task uses
    #[command(
        visible_alias = "remove",
        after_help = "\
Examples:
  clusterctl network rm demo back"
    )]
    Rm {
        /// Names, ids or id prefixes
        #[arg(required = true, value_name = "NETWORK")]
        networks: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Create {
    /// Driver of the network; overlay is the only one
    #[arg(short, long, default_value = "overlay", value_parser = ["overlay"])]
    driver: String,
    /// Subnet of the network [default: chosen from the cluster's address pool]; with --ipv6, a second one for IPv6
    #[arg(long, value_name = "CIDR")]
    subnet: Vec<IpNet>,
    /// Give containers IPv6 addresses too
    #[arg(long)]
    ipv6: bool,
    /// Part of the subnet that tasks and services get their addresses from
    #[arg(long, value_name = "CIDR", requires = "subnet")]
    ip_range: Option<Ipv4Net>,
    /// Address that no task or service gets
    #[arg(long, value_name = "ADDRESS", requires = "subnet")]
    gateway: Option<Ipv4Addr>,
    /// More addresses that no task or service gets
    #[arg(long, value_name = "NAME=ADDRESS", requires = "subnet")]
    aux_address: Vec<String>,
    /// Set an option of the driver: encrypted, or com.docker.network.driver.mtu=BYTES
    #[arg(short, long, value_name = "KEY=VALUE")]
    opt: Vec<String>,
    /// Block access from the network to the outside
    #[arg(long)]
    internal: bool,
    /// Let single containers join the network, besides services
    #[arg(long)]
    attachable: bool,
    /// Set a label on the network
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Name of the network
    #[arg(value_name = "NAME")]
    name: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Ls { format, quiet } => ls(client, format.format, quiet).await,
        Command::Create(create) => run_create(client, create).await,
        Command::Inspect { networks, json: _ } => output::json(&fetch(client, networks).await?),
        Command::Rm { networks } => {
            let mut errors = Errors::default();
            for network in networks {
                let request = RemoveNetworkRequest {
                    network: network.clone(),
                };
                let removed = client.control().remove_network(request).await;
                errors.add(
                    removed
                        .map_err(Into::into)
                        .and_then(|_| output::line(network)),
                );
            }
            errors.into_result()
        }
    }
}

async fn fetch(client: &Client, networks: Vec<String>) -> Result<Vec<NetworkRow>> {
    convert_rows(
        client
            .control()
            .list_networks(ListNetworksRequest { networks })
            .await?
            .into_inner()
            .networks,
    )
}

async fn ls(client: &Client, format: Format, quiet: bool) -> Result<()> {
    let mut rows = fetch(client, vec![]).await?;
    rows.sort_by(|a, b| a.network.spec.name.cmp(&b.network.spec.name));
    if quiet {
        return rows.iter().try_for_each(|row| output::line(row.network.id));
    }
    let header = [
        "ID",
        "NAME",
        "DRIVER",
        "SUBNET",
        "VNI",
        "ADDRESSES",
        "SERVICES",
    ];
    output::list(format, &rows, &header, |row| {
        let network = &row.network;
        vec![
            short_id(network.id),
            network.spec.name.clone(),
            "overlay".into(),
            network.subnet.to_string(),
            network.vni.to_string(),
            row.addresses.to_string(),
            output::join(&row.services),
        ]
    })
}

async fn run_create(client: &Client, create: Create) -> Result<()> {
    let labels: Labels = create
        .label
        .iter()
        .map(|text| names::parse_label(text))
        .collect::<Result<_>>()?;
    let mut reserved: BTreeSet<Ipv4Addr> = create.gateway.into_iter().collect();
    for text in &create.aux_address {
        let address = text
            .rsplit_once('=')
            .map_or(text.as_str(), |(_, address)| address);
        let address = address.parse();
        reserved
            .insert(address.with_context(|| format!("--aux-address {text}: write NAME=ADDRESS"))?);
    }
    let (mut subnet, mut subnet6) = (None, None);
    for net in create.subnet {
        let is_first = match net.trunc() {
            IpNet::V4(net) => subnet.replace(net).is_none(),
            IpNet::V6(net) => create.ipv6 && subnet6.replace(net).is_none(),
        };
        if !is_first {
            bail!("--subnet {net}: a network has one IPv4 subnet, and with --ipv6 one for IPv6");
        }
    }
    let spec = NetworkSpec {
        name: create.name,
        stack: None,
        labels,
        subnet,
        subnet6,
        ipv6: create.ipv6,
        internal: create.internal,
        attachable: create.attachable,
        ip_range: create.ip_range.map(|net| net.trunc()),
        reserved,
        ..driver_options(&create.opt)?
    };
    let made = client
        .control()
        .create_network(CreateNetworkRequest {
            spec: Some((&spec).into()),
        })
        .await?
        .into_inner();
    output::line(api::convert::network_id(&made.id)?)
}

/// Returns a network with only the settings that the driver's options make.
fn driver_options(options: &[String]) -> Result<NetworkSpec> {
    let mut spec = NetworkSpec::default();
    for option in options {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        match key.strip_prefix("com.docker.network.").unwrap_or(key) {
            "driver.mtu" | "mtu" => {
                let number = value.parse();
                let hint = || format!("--opt {option}: write a number of bytes");
                spec.mtu = Some(number.with_context(hint)?);
            }
            "encrypted" => spec.encrypted = !["false", "0"].contains(&value),
            _ => bail!(
                "--opt {key} is not supported; remove it, or use encrypted or com.docker.network.driver.mtu"
            ),
        }
    }
    Ok(spec)
}
