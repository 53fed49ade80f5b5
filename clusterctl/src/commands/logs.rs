//! `clusterctl service logs` and `clusterctl stack logs`

use super::folder::StackArg;
use super::level;
use super::reconnect::reconnect;
use crate::client::Client;
use crate::time::{parse_end, parse_time};
use anyhow::{Result, bail};
use api::log_filter::{FILTERED_HEADER, LateFilter, Pattern, PatternError};
use api::model::Feature;
use api::proto::{LogPosition, LogRecord, LogsRequest};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tonic::Status;

/// Fetch the logs of services or tasks from all nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If a node's logs can't be fetched, a message names the node and the exit code is 1.
The logs of ended tasks stay for a week. --tail without --since, --until or --grep covers only the tasks of `service ps`.

Examples:
  clusterctl service logs shop_web
  clusterctl service logs -f --tail 20 -t shop_web.1
  clusterctl service logs --since 10m shop_web shop_redis
  clusterctl service logs --since 2026-01-02 --until 2026-01-03 shop_redis
  clusterctl service logs --grep '(?i)error|timeout' --tail 5 shop_web")]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Omit the task and node in front of each line
    #[arg(long)]
    raw: bool,
    /// Names, ids or id prefixes of services or tasks
    #[arg(required = true, value_name = "SERVICE|TASK")]
    pub targets: Vec<String>,
}

/// Fetch the logs of all services of a stack
#[derive(Debug, clap::Args)]
#[command(after_help = "\
With --follow, services and tasks that appear later are included. Otherwise the same as `service logs`.

Examples:
  clusterctl stack logs -f --tail 20 shop
  clusterctl stack logs --since 2026-01-02 --grep Traceback shop")]
pub struct StackArgs {
    #[command(flatten)]
    selection: Selection,
    /// Omit the task and node in front of each line
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    stack: StackArg,
}

// Options that `logs`, `service logs` and `stack logs` share.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Number of lines to show from the end of the log of each replica or container
    #[arg(short = 'n', long, value_name = "LINES")]
    pub tail: Option<u64>,
    /// Show logs since a time of day (14:30), a date (2026-01-02), a timestamp from a log or a duration before now (10m)
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Show logs before a time of day, a date, a timestamp or a duration before now
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    pub timestamps: bool,
    /// Show only lines that match a regular expression; --tail then counts these. (?i) at its start ignores case
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, value_parser = checked_pattern)]
    pub grep: Option<String>,
}

fn checked_pattern(text: &str) -> Result<String, PatternError> {
    Pattern::new(text).map(|_| text.to_owned())
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    print(client, &args.targets, &args.selection, args.raw).await
}

pub async fn run_stack(client: &Client, args: StackArgs) -> Result<()> {
    level::require(client, Feature::STACK_LOGS).await?;
    let name = args.stack.name()?;
    if let Some(service) = super::folder::service_in_place_of_stack(client, &name).await? {
        return print(client, &[service], &args.selection, args.raw).await;
    }
    let target = LogsRequest {
        target: name,
        is_stack: true,
        ..LogsRequest::default()
    };
    print_target(client, target, &args.selection, args.raw).await
}

/// Prints the logs of services or tasks. `raw` omits the task and node in front of each line.
pub async fn print(client: &Client, targets: &[String], args: &Selection, raw: bool) -> Result<()> {
    let Some((first, more)) = targets.split_first() else {
        return Ok(());
    };
    if !more.is_empty() {
        level::require(client, Feature::SEVERAL_LOGS).await?;
    }
    let mut request = LogsRequest {
        target: first.clone(),
        more_targets: more.to_vec(),
        ..LogsRequest::default()
    };
    if args.tail.is_some() {
        for target in targets {
            request.with_past_tasks |= has_no_tasks(client, target).await;
        }
    }
    print_target(client, request, args, raw).await
}

/// Returns true for a service that was scaled to 0.
async fn has_no_tasks(client: &Client, service: &str) -> bool {
    let request = api::proto::ListTasksRequest {
        service: Some(service.to_owned()),
        ..Default::default()
    };
    super::tasks::fetch(client, request)
        .await
        .is_ok_and(|rows| rows.is_empty())
}

impl Selection {
    /// Returns `--since` and `--until` in milliseconds since the epoch.
    pub fn period(&self, now: jiff::Timestamp) -> Result<[Option<i64>; 2]> {
        let since = self
            .since
            .as_deref()
            .map(|text| parse_time(text, now))
            .transpose()?;
        let until = self
            .until
            .as_deref()
            .map(|text| parse_end(text, since, now))
            .transpose()?;
        Ok([since, until])
    }
}

async fn print_target(
    client: &Client,
    target: LogsRequest,
    args: &Selection,
    raw: bool,
) -> Result<()> {
    let is_search = args.since.is_some() || args.until.is_some() || args.grep.is_some();
    let now = jiff::Timestamp::now();
    let [since, until] = args.period(now)?;
    let mut request = LogsRequest {
        follow: args.follow,
        tail: args.tail,
        tail_per_replica: true,
        since,
        until,
        grep: args.grep.clone().unwrap_or_default(),
        // The last lines of each task of a week would bury those of the current ones.
        with_past_tasks: target.with_past_tasks || is_search || args.tail.is_none(),
        ..target
    };
    let pattern = Pattern::new(&request.grep)?;
    let mut printer = Printer::new(args.timestamps, raw);
    let is_filtered = AtomicBool::new(true);
    let call = async |request: LogsRequest| {
        let response = client.control().logs(request).await?;
        is_filtered.store(response.metadata().contains_key(FILTERED_HEADER), Relaxed);
        Ok::<_, Status>(response)
    };
    let mut stream = call(request.clone()).await?.into_inner();
    loop {
        // A leader of an earlier release ignores the pattern.
        if let Some(pattern) = &pattern
            && !is_filtered.load(Relaxed)
            && printer.filter.is_none()
        {
            let mut filter = LateFilter::new(pattern.clone());
            if let Some(tail) = request.tail.take_if(|tail| *tail > 0) {
                let whole = LogsRequest {
                    follow: false,
                    ..request.clone()
                };
                stream = call(whole).await?.into_inner();
                while let Some(record) = stream.message().await? {
                    filter.scan(&record, tail);
                }
                stream = call(request.clone()).await?.into_inner();
            }
            printer.filter = Some(filter);
        }
        let read = async {
            while let Some(record) = stream.message().await? {
                printer.print(record)?;
            }
            anyhow::Ok(())
        };
        let ended = tokio::select! {
            ended = read => ended,
            // Ctrl-C is the normal way to stop following.
            _ = tokio::signal::ctrl_c(), if args.follow => return Ok(()),
        };
        match ended {
            Ok(()) if printer.is_complete => return Ok(()),
            Ok(()) => bail!("the log is incomplete: some nodes' logs are missing"),
            Err(error) if !args.follow || !error.is::<Status>() => return Err(error),
            Err(_) => {}
        }
        // clusterd was restarted, or another manager has become the leader.
        printer.resume(&mut request, now);
        let open = async || call(request.clone()).await;
        stream = tokio::select! {
            stream = reconnect("the log is", open) => stream?,
            _ = tokio::signal::ctrl_c() => return Ok(()),
        };
    }
}

/// Output of the log, and the places up to which it was printed.
struct Printer {
    timestamps: bool,
    raw: bool,
    /// Present once a leader has ignored the pattern.
    filter: Option<LateFilter>,
    /// Last position of each task.
    positions: BTreeMap<Bytes, Bytes>,
    notice: String,
    /// False once lines of a node are missing.
    is_complete: bool,
}

impl Printer {
    fn new(timestamps: bool, raw: bool) -> Self {
        Self {
            timestamps,
            raw,
            filter: None,
            positions: BTreeMap::new(),
            notice: String::new(),
            is_complete: true,
        }
    }

    fn print(&mut self, record: LogRecord) -> std::io::Result<()> {
        if record.notice.is_empty() {
            if self.filter.as_mut().is_none_or(|it| it.accepts(&record)) {
                write(&record, self.timestamps, self.raw)?;
            }
            if !record.position.is_empty() {
                self.positions.insert(record.task_id, record.position);
            }
            return Ok(());
        }
        self.is_complete &= record.delayed;
        // Several tasks on one node cause the same notice: print it once.
        if self.notice != record.notice {
            crate::output::note(&record.notice);
            self.notice = record.notice;
        }
        Ok(())
    }

    /// Makes a request continue after the printed lines. The log was followed since `begin`.
    fn resume(&self, request: &mut LogsRequest, begin: jiff::Timestamp) {
        let position = |(task, position): (&Bytes, &Bytes)| LogPosition {
            task: task.clone(),
            position: position.clone(),
        };
        request.resume = self.positions.iter().map(position).collect();
        // A task without a printed line had none, unless no earlier lines were wanted.
        if request.tail.take() == Some(0) {
            request.since = request.since.max(Some(begin.as_millisecond()));
        }
    }
}

/// Prints a log line on the stream (stdout or stderr) that the container wrote it to.
pub fn write(record: &LogRecord, timestamps: bool, raw: bool) -> std::io::Result<()> {
    let mut line = Vec::with_capacity(record.line.len() + 64);
    if !raw {
        write!(line, "{}@{} | ", record.task, record.node)?;
    }
    if timestamps {
        let at = jiff::Timestamp::from_nanosecond(record.at_ns.into())
            .unwrap_or(jiff::Timestamp::UNIX_EPOCH);
        write!(line, "{at:.9} ")?;
    }
    line.extend_from_slice(&record.line);
    line.push(b'\n');
    if record.stderr {
        std::io::stderr().lock().write_all(&line)
    } else {
        std::io::stdout().lock().write_all(&line)
    }
}
