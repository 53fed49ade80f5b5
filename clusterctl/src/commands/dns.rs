//! `clusterctl dns`

use super::{Errors, level, payload};
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use api::model::{DnsProvider, Feature};
use api::proto::{self, AddDnsZoneRequest, DnsZoneName, DnsZoneRow, ListDnsZonesRequest};
use api::warning;
use serde::Serialize;
use std::path::PathBuf;

/// Let the cluster change DNS: for wildcard certificates, and for names that follow the nodes
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Add a zone, or change one
    #[command(after_help = "\
Tries the credentials by writing and removing a TXT record. For a zone that exists, options that you leave out keep their values.

Examples:
  clusterctl dns add example.com --provider cloudflare --credentials token.txt
  clusterctl dns add example.com --provider rfc2136 --server 192.0.2.53 --credentials cluster.key
  clusterctl dns add example.com --follow example.com --follow '*.example.com'")]
    Add {
        /// Way in which records are changed
        #[arg(long, value_enum, value_name = "PROVIDER")]
        provider: Option<Provider>,
        /// HOST[:PORT] of the primary name server for rfc2136, or the URL for http
        #[arg(long, value_name = "SERVER")]
        server: Option<String>,
        /// File with the TSIG key, the API token or USER:PASSWORD, or "-" for standard input
        #[arg(long, value_name = "FILE")]
        credentials: Option<PathBuf>,
        /// Keep the addresses of this name at the nodes that answer routes; replaces the list, and "none" clears it
        #[arg(long, value_name = "NAME")]
        follow: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
        /// Name of the zone
        #[arg(value_name = "ZONE")]
        zone: String,
    },
    /// List the zones, with the addresses to which their names lead
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl dns ls"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Remove zones and their credentials from the cluster; the records of their names stay as they are
    #[command(
        visible_alias = "remove",
        after_help = "\
Examples:
  clusterctl dns rm example.com"
    )]
    Rm {
        /// Names of the zones
        #[arg(required = true, value_name = "ZONE")]
        zones: Vec<String>,
    },
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Provider {
    Rfc2136,
    Cloudflare,
    Hetzner,
    Http,
}

/// A zone in `--format json`.
#[derive(Serialize)]
struct Row {
    zone: String,
    provider: DnsProvider,
    server: String,
    names: Vec<String>,
    addresses: Vec<String>,
    problem: Option<String>,
}

impl TryFrom<DnsZoneRow> for Row {
    type Error = anyhow::Error;

    fn try_from(row: DnsZoneRow) -> Result<Self> {
        Ok(Self {
            provider: api::wire::read("DnsZoneRow", "provider", row.provider)?,
            zone: row.zone,
            server: row.server,
            names: row.names,
            addresses: row.addresses,
            problem: Some(row.problem).filter(|text| !text.is_empty()),
        })
    }
}

/// Returns the zones. A leader of an earlier release has none.
pub async fn zones(client: &Client) -> Result<Vec<DnsZoneRow>> {
    match client
        .control()
        .list_dns_zones(ListDnsZonesRequest {})
        .await
    {
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Vec::new()),
        reply => Ok(reply?.into_inner().zones),
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Add {
            provider,
            server,
            credentials,
            follow,
            format,
            zone,
        } => {
            level::require(client, Feature::DNS).await?;
            let provider = provider.map(|provider| match provider {
                Provider::Rfc2136 => proto::DnsProvider::Rfc2136,
                Provider::Cloudflare => proto::DnsProvider::Cloudflare,
                Provider::Hetzner => proto::DnsProvider::Hetzner,
                Provider::Http => proto::DnsProvider::Http,
            });
            let request = AddDnsZoneRequest {
                zone,
                provider: provider.map(Into::into),
                server,
                credentials: credentials
                    .map(|file| payload::read_token(&file))
                    .transpose()?,
                sets_names: !follow.is_empty(),
                names: follow.into_iter().filter(|name| name != "none").collect(),
            };
            let row = Row::try_from(client.uploads().add_dns_zone(request).await?.into_inner())?;
            if format.format == Format::Json {
                return output::json(&row);
            }
            row.problem
                .iter()
                .for_each(|text| crate::screen::remark(warning!("{text}")));
            output::line(format!("The cluster can change the zone {}.", row.zone))?;
            match output::join(&row.names).as_str() {
                "" => Ok(()),
                names => output::line(format!(
                    "The records of {names} follow the nodes; {} shows the addresses.",
                    api::model::Command::dns_ls()
                )),
            }
        }
        Command::Ls { format } => {
            let rows: Vec<Row> = super::rows::convert_rows(zones(client).await?)?;
            output::list(
                format.format,
                &rows,
                &["ZONE", "PROVIDER", "NAMES", "ADDRESSES", "PROBLEM"],
                |row| {
                    let problem = row.problem.clone().unwrap_or_default();
                    vec![
                        row.zone.clone(),
                        row.provider.as_str().into(),
                        output::join(&row.names),
                        output::join(&row.addresses),
                        problem,
                    ]
                },
            )
        }
        Command::Rm { zones } => {
            let mut errors = Errors::default();
            for zone in zones {
                let removed = client
                    .uploads()
                    .remove_dns_zone(DnsZoneName { zone: zone.clone() })
                    .await;
                errors.add(removed.map_err(Into::into).and_then(|_| output::line(zone)));
            }
            errors.into_result()
        }
    }
}
