//! `clusterctl events`

use super::filter::Filters;
use super::reconnect::reconnect;
use crate::client::Client;
use crate::output::{self, Format, FormatArg, short_id};
use crate::time::parse_time;
use anyhow::Result;
use api::model::TaskId;
use api::proto::{ClusterEvent, EventsRequest};
use serde::Serialize;
use std::io::Write;
use tonic::Status;

/// Keys of `--filter`.
const KEYS: [&str; 6] = ["type", "event", "name", "node", "stack", "actor"];

/// Show what happens to nodes, services and tasks, and who has changed them
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Managers keep the last 10,000 events, also across restarts. A past crash loop is one entry with a count; --follow shows each new \
event by itself.

Examples:
  clusterctl events
  clusterctl events -f --filter type=task --filter event=failed
  clusterctl events --filter stack=shop --filter actor=alice
  clusterctl events --since 10m --format json")]
pub struct Args {
    /// Continue with new events until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Show events since a timestamp (2026-01-02T03:04:05Z) or a duration before now (10m)
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show events that match; keys: type, event, name, node, stack, actor
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Format of the output; JSON has one event per line
    #[command(flatten)]
    format: FormatArg,
}

/// An event in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    time: String,
    revision: u64,
    r#type: &'a str,
    event: &'a str,
    id: String,
    name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    node: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    exit_code: Option<i32>,
    #[serde(skip_serializing_if = "str::is_empty")]
    stack: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    actor: &'a str,
    /// Number of the events that the entry stands for, if it is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u32>,
    /// Time of the first of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_time: Option<String>,
}

impl<'a> From<&'a ClusterEvent> for Row<'a> {
    fn from(event: &'a ClusterEvent) -> Self {
        let id = <[u8; 16]>::try_from(&*event.id).map(u128::from_be_bytes);
        Self {
            time: time(event.at),
            revision: event.revision,
            r#type: &event.kind,
            event: &event.action,
            // All kinds of ids are written the same way.
            id: id.map(|id| TaskId(id).to_string()).unwrap_or_default(),
            name: &event.name,
            node: &event.node,
            message: &event.message,
            exit_code: event.exit_code,
            stack: &event.stack,
            actor: &event.actor,
            count: (event.count > 1).then_some(event.count),
            first_time: (event.count > 1).then(|| time(event.first_at)),
        }
    }
}

fn time(at_ms: i64) -> String {
    let at = jiff::Timestamp::from_millisecond(at_ms).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    format!("{at:.3}")
}

/// Returns an event as one line of text.
fn text(event: &ClusterEvent) -> String {
    let row = Row::from(event);
    let mut line = format!("{} {} {}", row.time, row.r#type, row.event);
    if !row.name.is_empty() {
        line += &format!(" {}", row.name);
    }
    if !row.node.is_empty() {
        line += &format!(" on {}", row.node);
    }
    if row.r#type == "task" {
        line += &format!(" ({})", short_id(&row.id));
    }
    if let (Some(count), Some(first)) = (row.count, &row.first_time) {
        line += &format!(", {count} times since {first}");
    }
    if !row.actor.is_empty() {
        line += &format!(" by {}", row.actor);
    }
    if !row.message.is_empty() {
        line += &format!(": {}", row.message);
    }
    // Several lines of a health check's output stay one event, and don't control the terminal.
    line.replace(char::is_control, " ")
}

fn matches(event: &ClusterEvent, filters: &Filters) -> bool {
    filters.matches(|key, value| match key {
        "type" => event.kind == value,
        "event" => event.action == value,
        "name" => event.name == value,
        "stack" => event.stack == value,
        // The whole text, or its first words: `alice` finds "alice (dashboard user)".
        "actor" => {
            let rest = event.actor.strip_prefix(value);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        }
        _ => event.node == value,
    })
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let since = args.since.as_deref();
    let since = since
        .map(|text| parse_time(text, jiff::Timestamp::now()))
        .transpose()?;
    let filters = Filters::read(&args.filter, &KEYS)?;
    let mut request = EventsRequest {
        follow: args.follow,
        after_revision: None,
        only_new: false,
    };
    let mut stream = client.control().events(request).await?.into_inner();
    loop {
        let read = async {
            while let Some(event) = stream.message().await? {
                request.after_revision = request.after_revision.max(Some(event.revision));
                if since.is_none_or(|since| event.at >= since) && matches(&event, &filters) {
                    print(&event, args.format.format)?;
                }
            }
            anyhow::Ok(())
        };
        let ended = tokio::select! {
            ended = read => ended,
            // Ctrl-C is the normal way to stop following.
            _ = tokio::signal::ctrl_c(), if args.follow => return Ok(()),
        };
        match ended {
            Ok(()) if !args.follow => return Ok(()),
            Err(error) if !args.follow || !is_interruption(&error) => return Err(error),
            // clusterd was restarted, or another manager has become the leader.
            _ => {}
        }
        let open = async || client.control().events(request).await;
        stream = tokio::select! {
            stream = reconnect("the events are", open) => stream?,
            _ = tokio::signal::ctrl_c() => return Ok(()),
        };
    }
}

/// Returns whether another call may continue the events.
fn is_interruption(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<Status>();
    status.is_some_and(|status| status.code() != tonic::Code::PermissionDenied)
}

fn print(event: &ClusterEvent, format: Format) -> Result<()> {
    match format {
        Format::Table => output::line(text(event)),
        Format::Json => {
            let line = serde_json::to_string(&Row::from(event))?;
            Ok(writeln!(std::io::stdout().lock(), "{line}")?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_of_one_key_are_alternatives() {
        let event = |kind: &str, action: &str| ClusterEvent {
            kind: kind.into(),
            action: action.into(),
            ..ClusterEvent::default()
        };
        let filters = ["type=task", "type=node", "event=failed"].map(String::from);
        let filters = Filters::read(&filters, &KEYS).unwrap();
        assert!(matches(&event("task", "failed"), &filters));
        assert!(!matches(&event("task", "running"), &filters));
        assert!(!matches(&event("service", "failed"), &filters));
        assert!(matches(&event("service", "created"), &Filters::default()));
    }

    #[test]
    fn an_event_is_one_line_of_text() {
        let event = ClusterEvent {
            at: 1_767_323_045_006,
            kind: "task".into(),
            action: "failed".into(),
            name: "shop_web.1".into(),
            node: "node2".into(),
            id: 1_u128.to_be_bytes().to_vec().into(),
            message: "exit code 1\nbye".into(),
            ..ClusterEvent::default()
        };
        assert_eq!(
            text(&event),
            "2026-01-02T03:04:05.006Z task failed shop_web.1 on node2 (000000000000): exit code 1 bye"
        );
        let counted = ClusterEvent {
            count: 3,
            actor: "ann".into(),
            ..event
        };
        let expected = ", 3 times since 1970-01-01T00:00:00.000Z by ann: exit code 1 bye";
        assert!(text(&counted).ends_with(expected), "{}", text(&counted));
    }
}
