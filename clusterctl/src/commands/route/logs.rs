//! `clusterctl route logs`

use super::explained;
use crate::client::Client;
use crate::commands::reconnect::reconnect;
use crate::output::{self, Format};
use anyhow::{Context, Result};
use api::proto::{RequestFilter, RouteLogsRequest, RouteRequest};
use api::text::printable;
use serde::Serialize;
use tonic::Status;

/// Show the latest requests that the nodes have received
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each node keeps its latest requests in memory, without their queries. It keeps slow and failed ones for longer.

Examples:
  clusterctl route logs -n 20
  clusterctl route logs -f shop.example.com
  clusterctl route logs --since 1h --status 5xx shop_web
  clusterctl route logs --since 10:00 --min-duration 2s")]
pub struct Args {
    /// Follow new requests
    #[arg(short, long)]
    follow: bool,
    /// Number of the latest requests to show
    #[arg(short = 'n', long, value_name = "COUNT")]
    tail: Option<u32>,
    /// Only requests since a time, such as 10m, 10:00 or 2026-01-02T03:04:05Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only requests with this status, such as 404, or of a class, such as 5xx
    #[arg(long, value_name = "STATUS", value_parser = parse_status)]
    status: Option<(u32, u32)>,
    /// Only requests that took at least this long, such as 500ms or 2s
    #[arg(long, value_name = "DURATION", value_parser = crate::time::parse_duration)]
    min_duration: Option<std::time::Duration>,
    /// Format of the output; json prints one object per line
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    format: Format,
    /// URL of a route, host name or service; without it, all requests
    #[arg(value_name = "TARGET")]
    target: Option<String>,
}

/// Returns the lowest and the highest status of `404` or `4xx`.
fn parse_status(text: &str) -> Result<(u32, u32)> {
    let status = |digit| {
        text.replace(['x', 'X'], digit)
            .parse()
            .ok()
            .filter(|it| (100..600).contains(it))
    };
    status("0")
        .zip(status("9"))
        .context("write a status such as 404, or a class such as 5xx")
}

/// A request in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    time: String,
    node: &'a str,
    client: &'a str,
    method: &'a str,
    host: &'a str,
    path: &'a str,
    route: &'a str,
    service: &'a str,
    task: &'a str,
    status: u32,
    error: &'a str,
    duration_us: u64,
    request_bytes: u64,
    response_bytes: u64,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let since = args
        .since
        .map(|text| crate::time::parse_time(&text, jiff::Timestamp::now()));
    let (status_min, status_max) = args.status.unwrap_or_default();
    let filter = RequestFilter {
        since: since.transpose().context("--since")?.unwrap_or(0),
        status_min,
        status_max,
        duration_min_us: args
            .min_duration
            .unwrap_or_default()
            .as_micros()
            .try_into()
            .unwrap_or(u64::MAX),
    };
    let request = RouteLogsRequest {
        target: super::target(args.target)?,
        filter: Some(filter),
        follow: args.follow,
        tail: args.tail,
    };
    tokio::select! {
        ended = print_all(client, request, args.format) => ended,
        // Ctrl-C is the normal way to stop following.
        _ = tokio::signal::ctrl_c(), if args.follow => Ok(()),
    }
}

async fn print_all(client: &Client, mut request: RouteLogsRequest, format: Format) -> Result<()> {
    let opened = client.control().route_logs(request.clone()).await;
    let mut stream = opened.map_err(explained)?.into_inner();
    request.tail = Some(0);
    loop {
        let batch = match stream.message().await {
            Ok(Some(batch)) => batch,
            Ok(None) => return Ok(()),
            Err(status) if !request.follow || is_final(&status) => return Err(status.into()),
            // clusterd was restarted, or another manager has become the leader.
            Err(_) => {
                let open = async || client.control().route_logs(request.clone()).await;
                stream = reconnect("the log is", open).await?;
                output::note("the log was interrupted; requests of that time are missing");
                continue;
            }
        };
        // Earlier releases ignore the filter.
        let filter = request.filter.unwrap_or_default();
        for request in batch.requests.iter().filter(|it| filter.accepts(it)) {
            output::line(match format {
                Format::Json => serde_json::to_string(&row(request))?,
                Format::Table => text(request),
            })?;
        }
        batch.notices.iter().for_each(output::note);
    }
}

fn is_final(status: &Status) -> bool {
    use tonic::Code::{NotFound, PermissionDenied, Unauthenticated};
    matches!(status.code(), NotFound | PermissionDenied | Unauthenticated)
}

fn time(at_ms: i64) -> String {
    format!(
        "{:.3}",
        jiff::Timestamp::from_millisecond(at_ms).unwrap_or_default()
    )
}

fn row(request: &RouteRequest) -> Row<'_> {
    Row {
        time: time(request.at),
        node: &request.node,
        client: &request.client,
        method: &request.method,
        host: &request.host,
        path: &request.path,
        route: &request.route,
        service: &request.service,
        task: &request.task,
        status: request.status,
        error: &request.error,
        duration_us: request.duration_us,
        request_bytes: request.request_bytes,
        response_bytes: request.response_bytes,
    }
}

fn text(request: &RouteRequest) -> String {
    let RouteRequest {
        node,
        client,
        method,
        host,
        path,
        status,
        ..
    } = request;
    let mut line = format!(
        "{} {node} {client} {method} {host}{path} {status} {}.{}ms {}B",
        time(request.at),
        request.duration_us / 1000,
        request.duration_us % 1000 / 100,
        request.response_bytes,
    );
    let task = output::short_id(&request.task);
    for part in [&request.service, &task, &request.error] {
        if !part.is_empty() {
            line = format!("{line} {part}");
        }
    }
    printable(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_one_line_without_control_characters() {
        let request = RouteRequest {
            at: 1_500,
            duration_us: 12_345,
            node: "node1".into(),
            client: "192.0.2.1".into(),
            method: "GET".into(),
            host: "a.test".into(),
            path: "/x\n\u{1b}".into(),
            status: 404,
            error: "no route".into(),
            ..RouteRequest::default()
        };
        assert_eq!(
            text(&request),
            "1970-01-01T00:00:01.500Z node1 192.0.2.1 GET a.test/x   404 12.3ms 0B no route"
        );
    }
}
