//! `clusterctl route stats`

use super::explained;
use crate::client::Client;
use crate::output::{self, Format, FormatArg, few};
use crate::screen::remark;
use anyhow::{Context, Result, ensure};
use api::proto::{Requests, RouteStats, RouteStatsRequest};
use api::requests::{format_latency, rounded};
use api::text::format_timestamp;
use api::warning;
use serde::Serialize;

const WEEK_S: i64 = 7 * 24 * 3_600;
/// Rows of the table of one target.
const ROWS: u32 = 15;
const COLUMNS: [&str; 5] = [
    "REQUESTS",
    "PER SECOND",
    "ERRORS",
    "MEDIAN",
    "95TH PERCENTILE",
];

/// Show the requests, errors and latency of routes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The figures are sums over all nodes, which keep them for a week. An error is a status from 500 on. MEDIAN and 95TH \
PERCENTILE are the time until a response begins, to within 9 %.

Examples:
  clusterctl route stats
  clusterctl route stats --since 24h
  clusterctl route stats --since 10:00 shop.example.com")]
pub struct Args {
    /// Start of the period, such as 10m, 10:00 or yesterday
    #[arg(long, value_name = "TIME", default_value = "1h")]
    since: String,
    #[command(flatten)]
    format: FormatArg,
    /// URL of a route, host name or service, whose figures are shown over time; without it, one row for each route
    #[arg(value_name = "TARGET")]
    target: Option<String>,
}

/// A route or a period in `--format json`. What was not measured is null.
#[derive(Serialize, Default)]
struct Row {
    #[serde(skip_serializing_if = "Option::is_none")]
    route: Option<String>,
    /// Start of the period.
    time: String,
    requests: Option<u64>,
    requests_per_s: Option<f64>,
    errors: Option<u64>,
    median_us: Option<u64>,
    p95_us: Option<u64>,
    /// Releases within the period, in the rows of a target.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    releases: Vec<String>,
    #[serde(skip)]
    at: i64,
}

impl Row {
    fn of(requests: &Requests, stats: &RouteStats, during: std::ops::Range<i64>) -> Self {
        let measured = |count| (requests.measured_s > 0).then_some(count);
        let releases = stats
            .releases
            .iter()
            .rev()
            .filter(|it| during.contains(&it.at));
        Self {
            route: None,
            time: format_timestamp(during.start),
            requests: measured(requests.count),
            requests_per_s: requests.per_second(requests.count),
            errors: measured(requests.errors),
            median_us: requests.latency_us(50),
            p95_us: requests.latency_us(95),
            releases: releases
                .map(|it| format!("{} {}", it.stack, it.number))
                .collect(),
            at: during.start,
        }
    }

    fn cells(&self, first: String) -> Vec<String> {
        let cells = [
            Some(first),
            self.requests.map(|it| it.to_string()),
            self.requests_per_s.map(rounded),
            self.errors.map(|it| it.to_string()),
            self.median_us.map(format_latency),
            self.p95_us.map(format_latency),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".into())).into()
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let now = jiff::Timestamp::now();
    let since = crate::time::parse_time(&args.since, now).context("--since")?;
    let span_s = (now.as_millisecond() - since) / 1_000;
    ensure!(
        span_s > 0,
        "--since {} isn't in the past; name a time such as 10m or yesterday",
        args.since
    );
    if span_s > WEEK_S {
        output::note("the nodes keep only the last week");
    }
    let request = RouteStatsRequest {
        span_s: span_s.min(WEEK_S).try_into()?,
        points_max: args.target.as_ref().map_or(0, |_| ROWS),
        target: super::target(args.target)?,
    };
    let is_over_time = !request.target.is_empty();
    let stats = client
        .control()
        .get_route_stats(request)
        .await
        .map_err(explained)?
        .into_inner();
    match is_over_time {
        true => over_time(&stats, args.format.format)?,
        false => by_route(&stats, since, args.format.format)?,
    }
    if !stats.missing.is_empty() {
        let names = few(stats.missing.iter().map(String::as_str));
        remark(warning!(
            "the requests of {names} are missing: a node sends none while it is down, runs an earlier version, or has --no-history"
        ));
    }
    Ok(())
}

fn by_route(stats: &RouteStats, since: i64, format: Format) -> Result<()> {
    let rows = stats.routes.iter().map(|route| {
        let row = Row::of(
            &route.requests.clone().unwrap_or_default(),
            stats,
            since..since,
        );
        Row {
            route: Some(route.url.clone()),
            ..row
        }
    });
    let header = [&["ROUTE"][..], &COLUMNS].concat();
    output::list(format, &Vec::from_iter(rows), &header, |row| {
        row.cells(row.route.clone().unwrap_or_default())
    })
}

fn over_time(stats: &RouteStats, format: Format) -> Result<()> {
    let step_ms = i64::from(stats.step_s) * 1_000;
    let rows = Vec::from_iter(
        stats
            .points
            .iter()
            .map(|it| Row::of(it, stats, it.at..it.at + step_ms)),
    );
    let pattern = if stats.step_s < 300 {
        "%H:%M:%S"
    } else {
        "%b %d %H:%M"
    };
    let header = [&["FROM"][..], &COLUMNS, &["RELEASE"]].concat();
    output::list(format, &rows, &header, |row| {
        let at = jiff::Timestamp::from_millisecond(row.at).unwrap_or_default();
        let mut cells = row.cells(
            at.to_zoned_datetime(jiff::tz::TimeZone::system())
                .strftime(pattern)
                .to_string(),
        );
        cells.push(few(row.releases.iter().map(String::as_str)));
        cells
    })
}
