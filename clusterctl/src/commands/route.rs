//! `clusterctl route`

pub mod convert;
mod logs;
mod ls;
mod stats;

use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use crate::screen::remark;
use anyhow::{Result, anyhow};
use api::model::{Message, no_route_node_note, route_ca_note};
use api::proto::{GetRouteCaRequest, ListRoutesRequest, RetryCertificateRequest};
use api::warning;
use api::wire::Marked;
use serde::Serialize;
use std::collections::BTreeSet;
use tonic::{Code, Status};

/// Manage the URLs of services, and their certificates
#[derive(Debug, clap::Args)]
#[command(
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
A service gets a route by x-routes in its Compose file, or by --route:
  clusterctl service create --name web --route 'https://shop.test -> 80' nginx"
)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    Logs(logs::Args),
    Stats(stats::Args),
    Convert(convert::Args),
    /// Print the certificate of the CA for private names, such as *.test and *.internal
    #[command(after_help = "\
Examples:
  clusterctl route ca > ca.crt
  curl --cacert ca.crt https://shop.test")]
    Ca {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Repeat a failed order of a certificate as soon as the CA's limits allow
    #[command(after_help = "\
Examples:
  clusterctl route retry shop.example.com")]
    Retry {
        /// Order even if the leader's own request for the name fails or reaches another server, as with split DNS
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        format: FormatArg,
        /// Host name or URL of a route
        #[arg(id = "route_host", value_name = "HOST")]
        host: String,
    },
}

#[derive(Serialize)]
struct Ca {
    certificate: String,
}

#[derive(Serialize)]
struct Retried {
    host: String,
    #[serde(flatten)]
    certificate: ls::Certificate,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Ls(args) => ls::run(client, args).await,
        Command::Logs(args) => logs::run(client, args).await,
        Command::Stats(args) => stats::run(client, args).await,
        Command::Convert(args) => convert::run(args),
        Command::Ca { format } => {
            let reply = client.control().get_route_ca(GetRouteCaRequest {}).await;
            let certificate = reply.map_err(explained)?.into_inner().cert_pem;
            match format.format {
                Format::Json => output::json(&Ca { certificate }),
                Format::Table => output::line(certificate.trim_end()),
            }
        }
        Command::Retry {
            force,
            format,
            host,
        } => retry(client, &host, force, format.format).await,
    }
}

async fn retry(client: &Client, text: &str, force: bool, format: Format) -> Result<()> {
    let host = match text.contains("://") {
        true => api::syntax::route::url(text)?.host,
        false => text.trim_end_matches('.').to_ascii_lowercase(),
    };
    let request = RetryCertificateRequest {
        host: host.clone(),
        force,
    };
    let reply = client.control().retry_certificate(request).await;
    let certificate = ls::Certificate::from(reply.map_err(explained)?.into_inner());
    match (format, &certificate.problem) {
        (Format::Json, _) => output::json(&Retried { host, certificate }),
        (Format::Table, Some(problem)) => output::line(format!("{host}: {problem}")),
        (Format::Table, None) => output::line(format!(
            "The certificate of {host} is being ordered; {} shows the result.",
            api::model::Command::route_ls()
        )),
    }
}

/// Returns a URL in the form that routes have, or a host name or service as it is.
fn target(text: Option<String>) -> Result<String> {
    Ok(match text.unwrap_or_default() {
        url if url.contains("://") => api::syntax::route::url(&url)?.url(),
        name => name,
    })
}

/// Explains the refusal of a release without routes.
fn explained(status: Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow!(
            "routes: this node or the leader runs an earlier version; upgrade clusterd there first"
        ),
        _ => status.into(),
    }
}

/// Prints the URLs of a service on stderr, and the steps that are left to the user.
pub(super) async fn announce(client: &Client, service: &str) {
    // The service has been changed. Without an answer, there is only no remark.
    let reply = client
        .control()
        .list_routes(ListRoutesRequest::default())
        .await;
    let Ok(reply) = reply.map(tonic::Response::into_inner) else {
        return;
    };
    let mut notes = BTreeSet::new();
    for row in reply.routes.iter().filter(|row| row.service == service) {
        remark(format_args!("Route: {}", row.url));
        if reply.nodes.is_empty() {
            notes.insert(no_route_node_note());
        }
        match &row.certificate {
            Some(it) if it.source == "cluster" => notes.insert(route_ca_note()),
            Some(it) if !it.problem.is_empty() => notes.insert(warning!("{}", row.url).joined(
                ": ",
                Message::from_wire(it.problem.clone(), it.problem_marks.clone()),
            )),
            _ => false,
        };
    }
    notes.iter().for_each(remark);
}
