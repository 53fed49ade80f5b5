//! `clusterctl alert`

use super::Errors;
use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use crate::passphrase;
use crate::time::{ago, format_interval_ms, format_timestamp, parse_interval_ms};
use anyhow::{Context, Result, bail};
use api::model::{AlertDelivery, AlertSettings, AlertType, Severity};
use api::proto::{self, AddAlertRequest, AlertName, AlertRow, ListAlertsRequest};
use serde::Serialize;
use std::io::{IsTerminal, Read};

/// Most bytes that are read from standard input.
const INPUT_MAX: u64 = 8 << 10;

/// Send the cluster's problems to Slack, Discord, ntfy or a webhook
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Add a receiver of alerts
    #[command(after_help = "\
The receiver gets one message when a problem of `clusterctl status` has lasted, and one when it has ended. A ping is a regular \
request while the cluster has a leader, for a service that raises an alarm when it stays away.

The URL is a secret, and no command shows it again. Leave it out to keep it out of the shell's history.

Examples:
  clusterctl alert add
  clusterctl alert add --name oncall --severity fault --after 5m < slack-url.txt
  clusterctl alert add --type ntfy https://push.example.com/cluster
  clusterctl alert add --type ping --every 1m https://monitor.example.com/ping/KEY")]
    Add(AddArgs),
    /// List the receivers, with the result of the last delivery
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl alert ls
  clusterctl alert ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        /// Only display names
        #[arg(short, long)]
        quiet: bool,
    },
    /// Send a test message from the leader
    #[command(after_help = "\
Examples:
  clusterctl alert test slack")]
    Test {
        #[command(flatten)]
        format: FormatArg,
        /// Name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Remove receivers
    #[command(
        visible_alias = "remove",
        after_help = "\
Examples:
  clusterctl alert rm slack"
    )]
    Rm {
        #[command(flatten)]
        format: FormatArg,
        /// Names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct AddArgs {
    /// Name [default: the type]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Format of the messages [default: slack, discord or ntfy by the URL's host, otherwise json]
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    kind: Option<Type>,
    /// Time for which a problem has to last [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    after: Option<u64>,
    /// Lowest severity to report [default: warning]
    #[arg(long, value_enum, value_name = "SEVERITY")]
    severity: Option<Threshold>,
    /// Interval of a ping [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    every: Option<u64>,
    #[command(flatten)]
    format: FormatArg,
    /// URL of the webhook [default: read from standard input]
    #[arg(value_name = "URL")]
    url: Option<String>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Type {
    Json,
    Slack,
    Discord,
    Ntfy,
    Ping,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Threshold {
    Fault,
    Warning,
    Note,
}

/// An alert in `--format json`.
#[derive(Serialize)]
struct Row {
    name: String,
    r#type: AlertType,
    /// Scheme, host and port of the URL.
    origin: String,
    after_ms: Option<u64>,
    severity: Option<Severity>,
    every_ms: Option<u64>,
    /// Number of the findings that were reported and haven't ended.
    open: u32,
    last_delivery: Option<String>,
    failing_since: Option<String>,
    failures: u32,
    error: Option<String>,
    created_at: String,
    #[serde(skip)]
    delivery: AlertDelivery,
}

impl TryFrom<AlertRow> for Row {
    type Error = anyhow::Error;

    fn try_from(row: AlertRow) -> Result<Self> {
        let settings = AlertSettings::try_from(row.settings.unwrap_or_default())?;
        let delivery = AlertDelivery::try_from(row.delivery.unwrap_or_default())?;
        let is_ping = settings.kind == AlertType::Ping;
        Ok(Self {
            name: row.name,
            r#type: settings.kind,
            origin: row.origin,
            after_ms: (!is_ping).then_some(settings.after_ms),
            severity: (!is_ping).then_some(settings.severity),
            every_ms: is_ping.then_some(settings.every_ms),
            open: row.open,
            last_delivery: delivery.delivered_at.map(|at| format_timestamp(at.0)),
            failing_since: delivery.failing_since.map(|at| format_timestamp(at.0)),
            failures: delivery.failures,
            error: Some(delivery.error.clone()).filter(|error| !error.is_empty()),
            created_at: format_timestamp(row.created_at),
            delivery,
        })
    }
}

impl Row {
    /// Returns what the receiver gets.
    fn sends(&self) -> String {
        let what = match self.severity {
            None => return format!("a ping every {}", interval(self.every_ms)),
            Some(Severity::Fault) => "faults",
            Some(Severity::Warning) => "faults and warnings",
            Some(Severity::Note) => "all findings",
        };
        format!("{what} after {}", interval(self.after_ms))
    }

    fn cells(&self) -> Vec<String> {
        let delivered = self.delivery.delivered_at;
        vec![
            self.name.clone(),
            self.r#type.as_str().into(),
            format!("{}/...", self.origin),
            self.sends(),
            self.open.to_string(),
            delivered.map_or_else(|| "never".into(), |at| ago(at.0, jiff::Timestamp::now())),
            self.error.clone().unwrap_or_default(),
        ]
    }
}

fn interval(ms: Option<u64>) -> String {
    format_interval_ms(ms.unwrap_or_default())
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Add(args) => add(client, args).await,
        Command::Ls { format, quiet } => {
            let reply = client.control().list_alerts(ListAlertsRequest {}).await?;
            let rows = reply.into_inner().alerts.into_iter().map(Row::try_from);
            let rows = rows.collect::<Result<Vec<_>>>()?;
            if quiet {
                return rows.iter().try_for_each(|row| output::line(&row.name));
            }
            let header = [
                "NAME",
                "TYPE",
                "URL",
                "SENDS",
                "OPEN",
                "LAST DELIVERY",
                "ERROR",
            ];
            output::list(format.format, &rows, &header, Row::cells)
        }
        Command::Test { format, name } => {
            // The wait for a slow receiver is no sign of a slow cluster.
            let reply = client.uploads().test_alert(AlertName { name }).await?;
            let row = Row::try_from(reply.into_inner())?;
            match format.format {
                Format::Json => output::json(&row),
                Format::Table => output::line(format!("{} has accepted the test.", row.origin)),
            }
        }
        Command::Rm { format, names } => {
            let (mut errors, mut removed) = (Errors::default(), Vec::new());
            for name in names {
                let request = AlertName { name: name.clone() };
                let result = client.control().remove_alert(request).await;
                errors.add(result.map(|_| removed.push(name)).map_err(Into::into));
            }
            match format.format {
                Format::Json => output::json(&removed)?,
                Format::Table => output::lines(&removed)?,
            }
            errors.into_result()
        }
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<()> {
    let text = match args.url {
        Some(url) if url != "-" => url,
        _ => read_url()?,
    };
    let kind = args.kind.map(|kind| match kind {
        Type::Json => proto::AlertType::Json,
        Type::Slack => proto::AlertType::Slack,
        Type::Discord => proto::AlertType::Discord,
        Type::Ntfy => proto::AlertType::Ntfy,
        Type::Ping => proto::AlertType::Ping,
    });
    let severity = args.severity.map(|severity| match severity {
        Threshold::Fault => proto::Severity::Fault,
        Threshold::Warning => proto::Severity::Warning,
        Threshold::Note => proto::Severity::Note,
    });
    let request = AddAlertRequest {
        url: Some(proto::Confidential { text }),
        name: args.name.unwrap_or_default(),
        kind: kind.map(Into::into),
        after_ms: args.after,
        severity: severity.map(Into::into),
        every_ms: args.every,
    };
    let row = Row::try_from(client.control().add_alert(request).await?.into_inner())?;
    match args.format.format {
        Format::Json => output::json(&row),
        Format::Table => output::line(format!(
            "Alert {name} sends {} to {}. Try it: clusterctl alert test {name}",
            row.sends(),
            row.origin,
            name = row.name,
        )),
    }
}

fn read_url() -> Result<String> {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        return Ok(passphrase::prompt("URL (not shown): ")?.to_string());
    }
    let mut text = String::new();
    let read = stdin.take(INPUT_MAX).read_to_string(&mut text);
    read.context("can't read the URL from standard input")?;
    if text.trim().is_empty() {
        bail!("no URL: give it as an argument or on standard input");
    }
    Ok(text)
}
