//! `clusterctl stack rollback`

use super::history::explained;
use crate::client::Client;
use crate::commands::deploy::{self, notices::Notices, plan, report::Report};
use crate::commands::wait::TimeoutArg;
use crate::output::{self, Format};
use crate::screen;
use anyhow::Result;
use api::proto::RollbackStackRequest;

/// Return the services, jobs and routes of a stack to an earlier release
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Volumes keep their data, and jobs such as migrations don't run again. The rollback is a new release.

Examples:
  clusterctl stack rollback shop
  clusterctl stack rollback --plan shop
  clusterctl stack rollback --to 7 shop")]
pub struct Args {
    /// Number of the release [default: the one that ran before the last change]
    #[arg(long, value_name = "N")]
    to: Option<u32>,
    /// Show what would change and how many tasks would restart, without rolling back
    #[arg(long)]
    plan: bool,
    /// Show the values that come from variables and env files in the output of --plan
    #[arg(long, requires = "plan")]
    show_values: bool,
    /// Format of the output of --plan
    #[arg(long, value_enum, value_name = "FORMAT", requires = "plan")]
    format: Option<Format>,
    /// Describe the rollback, for `clusterctl stack history`
    #[arg(short, long, value_name = "TEXT")]
    message: Option<String>,
    /// Exit immediately instead of waiting until all tasks run
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    timeout: TimeoutArg,
    /// Name of the stack
    #[arg(value_name = "STACK")]
    stack: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let name = &args.stack;
    let notices = Notices::of_stack(client, name).await;
    let request = RollbackStackRequest {
        stack: name.clone(),
        to: args.to,
        dry_run: args.plan,
        message: args.message.unwrap_or_default(),
        show_values: args.show_values,
    };
    let report = Report::begin(client, name).await;
    let done = client.control().rollback_stack(request).await;
    let done = done.map_err(explained)?.into_inner();
    let number = done.restores.unwrap_or_default();
    if args.plan {
        eprintln!("Rollback of stack {name} to release {number}:");
        done.notes.iter().for_each(screen::remark);
        return plan::show(&done.changes, args.format.unwrap_or_default());
    }
    report.changes(&done, &[], notices).await;
    if args.detach {
        return output::line(format!("Stack {name} is returning to release {number}."));
    }
    deploy::wait_for_stack(client, name, &done, args.timeout, false).await?;
    report.success(
        &done,
        format!("Stack {name} is back at release {number}: all tasks run."),
    )
}
