//! `clusterctl stack rollback`

use super::history::explained;
use crate::client::Client;
use crate::commands::deploy::{self, notices::Notices, plan, report::Report};
use crate::commands::folder::StackArg;
use crate::commands::level;
use crate::commands::wait::TimeoutArg;
use crate::consent;
use crate::output::{self, Format};
use crate::{screen, terminal, time};
use anyhow::{Result, ensure};
use api::model::{Feature, LEVEL, Message, RestoreSource, short_snapshot};
use api::proto::{DeployStackReply, RollbackStackRequest};

/// Return the services, jobs and routes of a stack to an earlier release
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Volumes keep their data, and jobs such as migrations don't run again. The rollback is a new release. With --data, the volumes \
return to the backups that `before_release: true` in x-backup has taken, a database with `point_in_time` to the moment \
before the next release, and their present data is set aside.

Examples:
  clusterctl stack rollback shop
  clusterctl stack rollback --plan shop
  clusterctl stack rollback --to 7 shop
  clusterctl stack rollback --data shop
  clusterctl stack rollback --data --at 14:31:50 shop")]
pub struct Args {
    /// Number of the release [default: the one that ran before the last change]
    #[arg(long, value_name = "N")]
    to: Option<u32>,
    /// Also return the volumes to their backups from before the next release; asks first
    #[arg(long)]
    data: bool,
    /// Return to the release and the data of this time, such as 14:31:50 or 10m (ago); without point_in_time, to the last snapshot before it
    #[arg(long, value_name = "TIME", requires = "data")]
    at: Option<String>,
    /// Don't ask before --data replaces the data; needs the name of the stack
    #[arg(short, long, requires = "data", requires = "stack")]
    yes: bool,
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
    #[command(flatten)]
    stack: StackArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let name = &args.stack.announced()?;
    let notices = Notices::of_stack(client, name).await;
    let mut request = RollbackStackRequest {
        with_data: args.data,
        stack: name.clone(),
        to: args.to,
        dry_run: args.plan,
        message: args.message.unwrap_or_default(),
        show_values: args.show_values,
        level: LEVEL,
        at: args
            .at
            .map(|text| time::parse_restore_time(&text))
            .transpose()?,
    };
    if args.data {
        level::require(client, Feature::ROLLBACK_WITH_DATA).await?;
        let asked = RollbackStackRequest {
            dry_run: true,
            ..request.clone()
        };
        let planned = client
            .control()
            .rollback_stack(asked)
            .await
            .map_err(explained)?
            .into_inner();
        describe_data(&planned, request.at.is_some());
        if !args.plan && !args.yes {
            eprint!(
                "Return stack {name} and this data to release {}? [y/N] ",
                planned.restores.unwrap_or_default()
            );
            let is_yes = support::task::spawn_blocking(terminal::read_yes).await??;
            ensure!(
                is_yes,
                "nothing was changed; --yes answers the question in a script"
            );
        }
        // Another deploy may have come meanwhile.
        // A time also has the changes by hand since its release.
        if request.at.is_none() {
            request.to = planned.restores;
        }
    }
    let report = Report::begin(client, name).await;
    let done = consent::ask(async || client.control().rollback_stack(request.clone()).await).await;
    let done = done.map_err(explained)?.into_inner();
    let number = done.restores.unwrap_or_default();
    if args.plan {
        eprintln!("Rollback of stack {name} to release {number}:");
        done.remarks().iter().for_each(screen::remark);
        return plan::show_for_stack(name, &done, args.format.unwrap_or_default());
    }
    report.changes(&done, &[], notices).await;
    if args.detach {
        return output::line(format!("Stack {name} is returning to release {number}."));
    }
    deploy::wait_for_stack(client, name, &done, args.timeout, false).await?;
    if !done.kept_data.is_empty() {
        screen::remark(format!("Not restored: {}.", output::join(&done.kept_data)));
    }
    report
        .success(
            &done,
            &format!("Stack {name} is back at release {number}"),
            "all tasks run",
        )
        .await
}

/// Prints what each volume loses.
fn describe_data(planned: &DeployStackReply, has_time: bool) {
    for data in &planned.data {
        let ago = time::ago(data.taken_at, jiff::Timestamp::now());
        let only = if has_time { "only " } else { "" };
        let target = match data.kind() {
            RestoreSource::PointInTime => {
                format!("to {} ({ago})", time::format_timestamp(data.taken_at))
            }
            _ => format!(
                "{only}to its backup of {ago} (snapshot {})",
                short_snapshot(&data.snapshot)
            ),
        };
        screen::print(format_args!(
            "Volume {} returns {target}, and loses all changes since then.",
            data.volume
        ));
    }
    if planned
        .data
        .iter()
        .any(|data| data.kind() == RestoreSource::PointInTime)
    {
        screen::print(
            "A database's settings files, such as pg_hba.conf, return to its last backup before that time.",
        );
    }
    for name in &planned.kept_data {
        screen::print(format_args!(
            "Not restored, because the release has no backup of it: {name}."
        ));
    }
    let warnings = planned.remarks().into_iter().filter(Message::is_warning);
    warnings.for_each(screen::print);
    screen::print(
        "The services that can reach this data stop meanwhile. The present data is set aside.",
    );
}
