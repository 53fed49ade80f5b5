//! `clusterctl status`

pub mod findings;
mod report;
pub mod summary;
mod troubles;

use crate::client::Client;
use crate::output::{self, Format, FormatArg, short_id};
use crate::screen;
use crate::time::ago;
use anyhow::Result;
use api::model::{Command, Finding, Severity};
use api::proto::{ClusterStatus, DaemonInfo, GetInfoRequest, GetStatusRequest};
use api::{message, warning};
use report::{Manager, Report};
use tonic::Code;

/// Display the cluster's health, and how to fix each problem
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without a leader, this command displays what the local manager knows and how to recover, and its exit code is 1.

A terminal gets one screen. A pipe and --verbose also get the managers and every problem.

With --check, the exit code is also 1 if there is a fault or a warning. Notes, such as of a service that is starting, don't count.

Examples:
  clusterctl status
  clusterctl status --check >/dev/null || echo 'needs attention'
  clusterctl status --stale   # what this manager knows, without a leader
  clusterctl status --format json | jq .findings")]
pub struct Args {
    /// Exit with 1 if something needs attention
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    format: FormatArg,
}

/// Runs the command and returns its exit code.
pub async fn run(client: &Client, args: Args) -> Result<u8> {
    let info = client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner();
    if info.cluster_id.is_empty() {
        // Here and below, a closed output must not hide the failure.
        for warning in &info.warnings {
            let _ = output::line(warning!("{warning}"));
        }
        anyhow::bail!(message!(
            "this machine belongs to no cluster";
            "create one with {command} or join one with {command}" => init(), any_join()
        ));
    }
    if info.locked {
        let _ = print_this_node(&info, ", locked");
        anyhow::bail!(message!(
            "this manager is locked:";
            "run {command} on it" => unlock();
            "its containers keep running, but it accepts no new tasks until then"
        ));
    }
    let format = args.format.format;
    let refusal = match client.control().get_status(GetStatusRequest {}).await {
        Ok(status) => {
            let report = report(client, info, status.into_inner()).await?;
            let printed = show(&report, format);
            return match args.check && report.findings.iter().any(Finding::needs_attention) {
                true => Ok(1),
                false => printed.map(|()| 0),
            };
        }
        Err(refusal) => refusal,
    };
    // A worker has no state of its own to fall back to.
    let has_no_leader = refusal.code() == Code::Unavailable && info.role == "manager";
    let stale = client.with_stale_reads();
    let known = match has_no_leader && !client.has_stale_reads() {
        true => stale.control().get_status(GetStatusRequest {}).await.ok(),
        false => None,
    };
    // A manager that has lost its store knows nothing.
    let _ = match known.filter(|it| !it.get_ref().cluster_id.is_empty()) {
        Some(known) => {
            let report = report(&stale, info, known.into_inner()).await?;
            show(&report, format).and_then(|()| output::line(""))
        }
        None if matches!(format, Format::Table) => print_this_node(&info, ""),
        None => Ok(()),
    };
    Err(refusal.into())
}

async fn report(client: &Client, info: DaemonInfo, status: ClusterStatus) -> Result<Report> {
    let found = findings::all(client, &info, &status).await?;
    Report::new(info, status, found)
}

/// Prints the node's identity and role, which are available without a manager.
fn print_this_node(info: &DaemonInfo, state: &str) -> Result<()> {
    output::line(format!(
        "This node:  {} ({}), {} at {}{state}, version {}",
        info.hostname,
        api::convert::node_id(&info.node_id)?,
        info.role,
        info.advertise_addr,
        info.version
    ))
}

fn show(report: &Report, format: Format) -> Result<()> {
    match format {
        Format::Json => output::json(report),
        Format::Table if screen::is_brief() => {
            let height = usize::try_from(crate::terminal::size().rows)
                .unwrap_or(0)
                .max(24);
            output::text(&summary::short(report, height, |lines| {
                screen::render(lines, true).split('\n').count()
            }))
        }
        Format::Table => print(report),
    }
}

fn print(status: &Report) -> Result<()> {
    let known = if status.stale {
        ", last known state"
    } else {
        ""
    };
    let mut services = status.services.to_string();
    if !status.services_stopped.is_empty() {
        services += &format!(" (stopped: {})", summary::stopped(status));
    }
    let lines = [
        ("Cluster", status.cluster.clone()),
        (
            "This node",
            format!(
                "{} ({}), {} at {}, version {}",
                status.hostname,
                short_id(&status.node),
                status.role,
                status.addr,
                status.version
            ),
        ),
        (
            "Leader",
            status.leader.clone().unwrap_or_else(|| "none".into()),
        ),
        ("Quorum", status.quorum.to_string()),
        ("Revision", status.revision.to_string()),
        (
            "Nodes",
            format!("{} of {} ready{known}", status.nodes_ready, status.nodes),
        ),
        ("Services", services),
        (
            "Tasks",
            match status.tasks_completed {
                0 => format!(
                    "{} of {} running{known}",
                    status.tasks_running, status.tasks_wanted
                ),
                completed => format!(
                    "{} of {} running, {completed} completed{known}",
                    status.tasks_running,
                    status.tasks_wanted.saturating_sub(completed)
                ),
            },
        ),
        (
            "Backup",
            status.last_backup.clone().unwrap_or_else(|| {
                format!("none of the cluster's state; see {}", Command::any_backup())
            }),
        ),
        ("Health", summary::health(status)),
    ];
    if status.stale {
        output::line(format!(
            "Local state of {}, which may be out of date:\n",
            status.answered_by
        ))?;
    }
    let name = status.name.clone().map(|name| ("Name", name));
    for (name, value) in lines.into_iter().chain(name) {
        output::line(format!("{:<12}{value}", format!("{name}:")))?;
    }
    output::line("")?;
    let now = jiff::Timestamp::now();
    let header = [
        "MANAGER",
        "ID",
        "ADDRESS",
        "STATE",
        "VOTES",
        "BEHIND",
        "DISK P50/P99",
        "SNAPSHOT",
    ];
    output::list(Format::Table, &status.managers, &header, |m| row(m, now))?;
    let mut lines = summary::paragraphs(&api::findings::problems(&status.findings, false));
    // Scripts of earlier releases look for this word, which faults had too.
    let has_fault = status
        .findings
        .iter()
        .any(|it| it.severity == Severity::Fault);
    if has_fault && !screen::is_verbose() {
        lines.extend([
            String::new(),
            warning!("the faults above need attention.").to_string(),
        ]);
    }
    match lines.is_empty() {
        true => Ok(()),
        false => output::text(&lines),
    }
}

fn row(m: &Manager, now: jiff::Timestamp) -> Vec<String> {
    // A leader that can't be reached is shown as unreachable.
    let state = match (m.leader, m.reachable) {
        (_, false) => "unreachable",
        (true, true) => "leader",
        (false, true) => "reachable",
    };
    let (disk, snapshot) = match &m.health {
        None => ("unknown".into(), "unknown".into()),
        Some(health) => (
            match health.syncs {
                0 => "idle".into(),
                _ => format!("{}/{}", ms(health.sync_p50_us), ms(health.sync_p99_us)),
            },
            match health.snapshot {
                0 => "none yet".into(),
                index => format!("{index}, {}", ago(health.snapshot_at, now)),
            },
        ),
    };
    vec![
        m.hostname.clone(),
        short_id(&m.id),
        m.addr.clone(),
        state.into(),
        if m.voter { "yes" } else { "not yet" }.into(),
        if m.reachable {
            m.lag.to_string()
        } else {
            "unknown".into()
        },
        disk,
        snapshot,
    ]
}

/// Formats microseconds as milliseconds, with a decimal below 10 ms.
fn ms(us: u64) -> String {
    match us {
        0..10_000 => format!("{}.{} ms", us / 1_000, us % 1_000 / 100),
        _ => format!("{} ms", us / 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::convert;
    use api::proto::{HealthReply, ManagerStatus};

    #[test]
    fn the_managers_table_shows_the_health_of_their_stores() {
        let health = HealthReply {
            applied: 41_000,
            snapshot: 40_000,
            snapshot_at: 60_000,
            syncs: 9,
            sync_p50_us: 1_250,
            sync_p99_us: 12_900,
            ..HealthReply::default()
        };
        let cells = |health: Option<HealthReply>| {
            let status = ManagerStatus {
                node_id: convert::id_bytes(7),
                hostname: "node1".into(),
                reachable: true,
                voter: true,
                lag: 3,
                health,
                ..ManagerStatus::default()
            };
            let shown = Manager::try_from(&status).unwrap();
            let now = jiff::Timestamp::from_millisecond(180_000).unwrap();
            row(&shown, now)[4..].join(" | ")
        };
        assert_eq!(
            cells(Some(health)),
            "yes | 3 | 1.2 ms/12 ms | 40000, 2 minutes ago"
        );
        assert_eq!(
            cells(Some(HealthReply::default())),
            "yes | 3 | idle | none yet"
        );
        assert_eq!(cells(None), "yes | 3 | unknown | unknown");
    }
}
