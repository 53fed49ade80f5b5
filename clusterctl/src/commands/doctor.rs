//! `clusterctl doctor`

mod without_daemon;

use crate::client::Client;
use crate::contexts::Target;
use crate::host::Host;
use crate::output::{self, Format, FormatArg, plural};
use anyhow::Result;
use api::model::{Command, Diagnosis, Finding, FindingKind, Severity, Subject};
use api::proto::{DaemonInfo, DiagnoseRequest, GetInfoRequest};
use api::{advice, message};
use tonic::{Code, Status};

/// A terminal gets notes until there are this many problems.
const PROBLEMS_MAX: usize = 4;

/// Check the machines and the network between them, and show how to fix each problem
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Checks each node's kernel, cgroups, firewall, clock, disk, routes and version, and all ports and the MTU between each pair \
of nodes. It adds the findings of `clusterctl status` about services, volumes, routes and alerts. On a worker, on a locked manager, outside a cluster and while clusterd is stopped, it checks this machine only. \
Notes say what the loss of each machine would cost, and name the checks that were left out.

The exit code is 1 if there is a fault, and 0 if there are only warnings and notes.

Examples:
  clusterctl doctor
  clusterctl -H ssh://root@192.168.205.10 doctor
  clusterctl doctor --format json | jq '.findings[] | select(.severity == \"fault\")'")]
pub struct Args {
    #[command(flatten)]
    format: FormatArg,
}

/// Runs the command and returns its exit code.
pub async fn run(target: &Target, stale: bool, args: Args) -> Result<u8> {
    let parsed = Host::parse(&target.host)?;
    let diagnosis = match target.connect(stale).await {
        Ok(client) => diagnose(&client).await?,
        Err(error) => without_daemon::diagnose(&target.host, &parsed, &error).await,
    };
    let printed = match args.format.format {
        Format::Json => output::json(&diagnosis),
        Format::Table => output::text(&render(&diagnosis)),
    };
    match diagnosis.count(Severity::Fault) {
        0 => printed.map(|()| 0),
        // A closed output must not hide a fault.
        _ => Ok(1),
    }
}

/// Checks the whole cluster if this node can, and otherwise its machine.
///
/// # Errors
/// If clusterd can't check its machine.
pub async fn diagnose(client: &Client) -> Result<Diagnosis> {
    let info = client.daemon().get_info(GetInfoRequest {}).await?;
    let info = info.into_inner();
    let (reason, cure) = if info.cluster_id.is_empty() {
        (
            "this machine belongs to no cluster".to_owned(),
            advice!("run {command} or {command}, then repeat this command" => init(), any_join()),
        )
    } else if info.locked {
        (
            "this manager is locked".into(),
            advice!("unlock it, or run this command on another manager"),
        )
    } else if info.role != "manager" {
        (
            "this node is a worker".into(),
            advice!("run this command on a manager"),
        )
    } else {
        match of_cluster(client).await {
            Ok(diagnosis) => return Ok(diagnosis),
            Err(status) => (
                first_line(&status),
                advice!("run this command on another manager"),
            ),
        }
    };
    let mut diagnosis = of_machine(client, &info).await?;
    let cause = format!("other nodes and the network to them were not checked: {reason}");
    diagnosis
        .findings
        .push(Subject::cluster().not_checked(cause, cure));
    Ok(diagnosis)
}

/// Asks the leader. If there is none, or it runs an earlier release, this manager asks the nodes itself.
async fn of_cluster(client: &Client) -> Result<Diagnosis, Status> {
    let ask = async |client: &Client| {
        // Without the notice about a slow reply: lost probes take seconds.
        let reply = client.uploads().diagnose(DiagnoseRequest {}).await?;
        Diagnosis::try_from(reply.into_inner()).map_err(|error| Status::internal(error.to_string()))
    };
    let refusal = match ask(client).await {
        Err(status) if !client.has_stale_reads() => status,
        answer => return answer,
    };
    let mut diagnosis = ask(&client.with_stale_reads()).await?;
    let is_lost_quorum =
        |found: &Finding| (found.severity, found.kind) == (Severity::Fault, FindingKind::Quorum);
    if refusal.code() != Code::Unimplemented && !diagnosis.findings.iter().any(is_lost_quorum) {
        let cure = match refusal.message().lines().count() {
            ..=1 => {
                advice!("repeat this command"; "if this persists, see {command} on the managers" => daemon_log())
            }
            _ => advice!("to see what you can do, run {command} on this manager" => status()),
        };
        let found = Subject::cluster().finding(
            Severity::Fault,
            FindingKind::Quorum,
            first_line(&refusal),
            cure,
        );
        diagnosis.findings.insert(0, found);
    }
    Ok(diagnosis)
}

async fn of_machine(client: &Client, info: &DaemonInfo) -> Result<Diagnosis> {
    match client.daemon().diagnose(DiagnoseRequest {}).await {
        Ok(reply) => Ok(reply.into_inner().try_into()?),
        Err(status) if status.code() == Code::Unimplemented => anyhow::bail!(message!(
            "clusterd {} on {} is too old for this command", info.version, info.hostname;
            "upgrade it,";
            "or see {command}" => status()
        )),
        Err(status) => Err(status.into()),
    }
}

fn first_line(status: &Status) -> String {
    status
        .message()
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// Returns the findings and a summary as text.
pub fn render(diagnosis: &Diagnosis) -> Vec<String> {
    let groups = api::findings::groups(&diagnosis.findings);
    let is_brief = crate::screen::is_brief();
    let mut problems = api::findings::problems(&diagnosis.findings, is_brief);
    let urgent = problems
        .iter()
        .filter(|it| it.severity != Severity::Note)
        .count();
    let more = problems
        .split_off(problems.len().min(if is_brief {
            urgent.max(PROBLEMS_MAX)
        } else {
            usize::MAX
        }))
        .len();
    let mut lines = super::status::summary::paragraphs(&problems);
    if more > 0 {
        lines.extend([
            String::new(),
            format!(
                "For {more} more {}: {}",
                plural(more, "note", "notes"),
                Command::doctor_verbose()
            ),
        ]);
    }
    // The first empty line moves before the summary.
    let first = lines.len().min(1);
    lines.rotate_left(first);
    let counted = |count: usize, one, many| match count {
        0 => format!("no {many}"),
        _ => format!("{count} {}", plural(count, one, many)),
    };
    let checked = match diagnosis.nodes.as_slice() {
        [only] => only.clone(),
        nodes => counted(nodes.len(), "node", "nodes"),
    };
    let pairs = match diagnosis.pairs {
        0 => String::new(),
        pairs => format!(
            " and the network between {pairs} {}",
            plural(pairs, "pair", "pairs")
        ),
    };
    let count = |severity| {
        groups
            .iter()
            .filter(|group| group.severity == severity)
            .count()
    };
    let faults = counted(count(Severity::Fault), "fault", "faults");
    let warnings = counted(count(Severity::Warning), "warning", "warnings");
    lines.push(format!("Checked {checked}{pairs}: {faults}, {warnings}."));
    lines
}
