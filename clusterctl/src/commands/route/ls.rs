//! `clusterctl route ls`

use super::explained;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use crate::time::{ago, format_timestamp};
use anyhow::Result;
use api::proto::{CertificateRow, ListRoutesRequest, RouteRow};
use api::text::printable;
use serde::Serialize;

/// List routes with their ready tasks, certificates and last errors
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl route ls
  clusterctl route ls --stack shop --format json")]
pub struct Args {
    /// Only list the routes of this stack
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    /// Only display URLs
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    format: FormatArg,
}

/// A route in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    url: String,
    /// Empty for the dashboard.
    service: String,
    stack: String,
    port: u32,
    redirect: Option<String>,
    ready_tasks: u32,
    wanted_tasks: u32,
    certificate: Option<Certificate>,
    last_error: Option<LastError>,
    nodes: &'a [String],
}

#[derive(Serialize)]
pub(super) struct Certificate {
    source: String,
    not_after: Option<String>,
    pub problem: Option<String>,
    next_order_at: Option<String>,
}

#[derive(Serialize)]
struct LastError {
    at: String,
    #[serde(skip)]
    at_ms: i64,
    text: String,
}

impl From<CertificateRow> for Certificate {
    fn from(row: CertificateRow) -> Self {
        let time = |ms: i64| (ms > 0).then(|| format_timestamp(ms));
        Self {
            source: row.source,
            not_after: time(row.not_after),
            problem: Some(row.problem).filter(|problem| !problem.is_empty()),
            next_order_at: time(row.next_order_at),
        }
    }
}

impl<'a> Row<'a> {
    fn new(row: RouteRow, nodes: &'a [String]) -> Self {
        let route = row.route.unwrap_or_default();
        Self {
            url: row.url,
            service: row.service,
            stack: row.stack,
            port: route.port,
            redirect: route.redirect.map(|redirect| redirect.to),
            ready_tasks: row.ready_tasks,
            wanted_tasks: row.wanted_tasks,
            certificate: row.certificate.map(Certificate::from),
            last_error: row.last_error.map(|error| LastError {
                at: format_timestamp(error.at),
                at_ms: error.at,
                text: error.text,
            }),
            nodes,
        }
    }

    fn columns(&self, now: jiff::Timestamp) -> Vec<String> {
        let service = match self.service.as_str() {
            "" => "(dashboard)",
            name => name,
        };
        let (target, ready) = match &self.redirect {
            Some(to) => (to.clone(), String::new()),
            None if self.service.is_empty() => Default::default(),
            None => (
                self.port.to_string(),
                format!("{}/{}", self.ready_tasks, self.wanted_tasks),
            ),
        };
        let certificate = self.certificate.as_ref().map(|it| {
            let day = it
                .not_after
                .as_deref()
                .and_then(|time| time.split('T').next());
            format!("{} ({})", day.unwrap_or("none yet"), it.source)
        });
        let error = self.last_error.as_ref();
        let error =
            error.map(|error| format!("{}: {}", ago(error.at_ms, now), printable(&error.text)));
        vec![
            self.url.clone(),
            service.into(),
            target,
            ready,
            certificate.unwrap_or_default(),
            error.unwrap_or_default(),
        ]
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = ListRoutesRequest {
        stack: args.stack.unwrap_or_default(),
        ..ListRoutesRequest::default()
    };
    let reply = client.control().list_routes(request).await;
    let reply = reply.map_err(explained)?.into_inner();
    let rows = reply.routes.into_iter();
    let rows: Vec<Row<'_>> = rows.map(|row| Row::new(row, &reply.nodes)).collect();
    if args.quiet {
        return rows.iter().try_for_each(|row| output::line(&row.url));
    }
    let header = [
        "URL",
        "SERVICE",
        "TARGET",
        "READY",
        "CERTIFICATE ENDS",
        "LAST ERROR",
    ];
    let now = jiff::Timestamp::now();
    output::list(args.format.format, &rows, &header, |row| row.columns(now))?;
    if args.format.format == Format::Json || rows.is_empty() {
        return Ok(());
    }
    output::line("")?;
    match reply.nodes.is_empty() {
        true => output::line(api::model::no_route_node_note())?,
        false => output::line(format!("Served by: {}", output::join(&reply.nodes)))?,
    }
    // The routes of a host share its certificate.
    let mut problems: Vec<String> = rows.iter().filter_map(certificate_problem).collect();
    problems.dedup();
    output::lines(&problems)
}

fn certificate_problem(row: &Row<'_>) -> Option<String> {
    let problem = row.certificate.as_ref()?.problem.as_ref()?;
    let host = row.url.split('/').nth(2)?;
    Some(format!("Certificate of {host}: {}", printable(problem)))
}
