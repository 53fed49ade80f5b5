//! `clusterctl rebalance`

use super::rows::ServiceRow;
use super::service;
use crate::client::Client;
use crate::follow;
use crate::output::{self, Format, FormatArg, few, plural};
use crate::screen;
use anyhow::{Result, bail};
use api::message;
use api::model::Reason;
use api::proto::{ListServicesRequest, RebalanceRequest};
use serde::Serialize;
use std::collections::BTreeSet;

/// Spread tasks evenly over the nodes, as after a node has joined or returned
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Tasks are replaced as in an update, at the pace and in the order of their service's update_config. Tasks with volumes or \
folders on their node stay. `clusterctl cluster update --auto-rebalance=true` rebalances whenever a node joins or returns.

Examples:
  clusterctl rebalance --plan
  clusterctl rebalance
  clusterctl rebalance shop_web shop_api")]
pub struct Args {
    /// Show the moves, and change nothing
    #[arg(long)]
    plan: bool,
    /// Exit immediately instead of waiting until the tasks have moved
    #[arg(short, long, conflicts_with = "plan")]
    detach: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Services to rebalance [default: all]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
}

/// A move in `--format json`.
#[derive(Serialize)]
struct Row {
    task: String,
    service: String,
    from: String,
    to: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = RebalanceRequest {
        services: args.services,
        dry_run: args.plan,
    };
    let reply = client.control().rebalance(request).await?.into_inner();
    for note in &reply.notes {
        screen::remark(note);
    }
    let rows = reply.moves.into_iter().map(|step| Row {
        task: format!("{}.{}", step.service, step.slot),
        service: step.service,
        from: step.from,
        to: step.to,
    });
    let rows: Vec<Row> = rows.collect();
    let format = args.format.format;
    if rows.is_empty() && format == Format::Table {
        return output::line("No move would spread the tasks more evenly.");
    }
    output::list(format, &rows, &["TASK", "FROM", "TO"], |row| {
        vec![row.task.clone(), row.from.clone(), row.to.clone()]
    })?;
    let tasks = format!("{} {}", rows.len(), plural(rows.len(), "task", "tasks"));
    let summary = match (args.plan, args.detach) {
        (true, _) => format!("{tasks} would move. Nothing was changed."),
        (_, true) => format!("Moving {tasks}."),
        _ => {
            until_moved(
                client,
                rows.iter().map(|row| row.service.as_str()).collect(),
            )
            .await?;
            format!("Moved {tasks}.")
        }
    };
    match format {
        Format::Table => output::line(summary),
        Format::Json => Ok(()),
    }
}

/// Waits until the rebalance of these services has ended.
///
/// # Errors
/// If a moved task has failed, which stops the rebalance of its service.
async fn until_moved(client: &Client, names: BTreeSet<&str>) -> Result<()> {
    follow::until("the rebalance", async |progress| {
        let rows: Vec<ServiceRow> = service::fetch(client, ListServicesRequest::default()).await?;
        let updates = rows.iter().filter_map(|row| {
            let name = names.get(row.service.spec.name.as_str())?;
            Some((*name, row.service.update.as_ref()?))
        });
        let (open, ended): (Vec<_>, Vec<_>) =
            updates.partition(|(_, update)| !update.moves.is_empty());
        if open.is_empty() {
            let failed = ended
                .iter()
                .filter(|(_, update)| Reason::RebalanceStopped.is_in(&update.message));
            let failed: Vec<String> = failed
                .map(|(name, update)| format!("service {name}: {}", update.message))
                .collect();
            if !failed.is_empty() {
                bail!(
                    message!("{}", failed.join("; "); "{command} shows the tasks" => service_ps("SERVICE"))
                );
            }
            return Ok(Some(()));
        }
        progress.show(&format!(
            "moving tasks of {}",
            few(open.iter().map(|(name, _)| *name))
        ));
        Ok(None)
    })
    .await
}
