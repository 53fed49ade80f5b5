//! `clusterctl backup schedule`

use super::ls;
use crate::client::Client;
use crate::output::{Format, FormatArg};
use crate::passphrase::PassphraseArgs;
use crate::{output, time};
use anyhow::{Result, bail};
use api::message;
use api::model::Command;
use api::proto::{BackupPlan, ListBackupsRequest, SetBackupScheduleRequest};
use serde::Serialize;

/// Configure automatic backups, or display their schedule
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without options, this command displays the schedule.

The leading manager creates a backup immediately and then after every interval, and verifies it by restoring it into a \
temporary store. Each manager keeps its newest backups and deletes only files that the schedule created. If a backup \
fails, `clusterctl status` shows a warning. Managers don't store the passphrase, only the key derived from it.

Examples:
  clusterctl backup schedule --every 6h --keep 14 --passphrase-file /root/pass
  clusterctl backup schedule --every 6h --keep 14 --to offsite
  clusterctl backup schedule
  clusterctl backup schedule --off")]
pub struct Args {
    /// Interval between backups: 30m, 6h, 24h
    #[arg(long, value_name = "TIME")]
    every: Option<String>,
    /// Number of backups that each manager, or the repository, keeps [default: 14]
    #[arg(long, value_name = "COUNT", requires = "every")]
    keep: Option<u32>,
    /// Folder for the backups on each manager [default: /var/lib/clusterd/backups]
    #[arg(long, value_name = "DIR", requires = "every")]
    dir: Option<String>,
    /// Save the backups in this repository instead, with project files and images
    #[arg(long, value_name = "REPOSITORY", requires = "every", conflicts_with_all = ["dir", "passphrase_file"])]
    to: Option<String>,
    #[command(flatten)]
    passphrase: PassphraseArgs,
    /// Turn automatic backups off; existing files are kept
    #[arg(long, conflicts_with_all = ["every", "keep", "dir", "passphrase_file"])]
    off: bool,
    #[command(flatten)]
    format: FormatArg,
}

/// Default of `--keep`.
const KEEP: u32 = 14;
/// Default of `--dir`.
const DIR: &str = "/var/lib/clusterd/backups";

/// The schedule as `--format json` prints it.
#[derive(Serialize)]
struct Schedule {
    every_ms: u64,
    keep: u32,
    dir: String,
    repository: Option<String>,
    next_at: String,
}

async fn show(client: &Client, format: Format) -> Result<()> {
    let request = ListBackupsRequest {};
    let plan = client.control().list_backups(request).await?.into_inner();
    let shown = plan.plan.map(|plan| Schedule {
        every_ms: plan.every_ms,
        keep: plan.keep,
        dir: plan.dir,
        repository: Some(plan.repository).filter(|name| !name.is_empty()),
        next_at: time::format_timestamp(plan.next_at),
    });
    match (format, shown) {
        (Format::Json, shown) => output::json(&shown),
        (Format::Table, None) => output::line(format!(
            "Automatic backups are off. To turn them on, run {}.",
            Command::backup_schedule_every()
        )),
        (Format::Table, Some(plan)) => output::line(format!(
            "Every:   {}\nKeep:    {}\n{}\nNext:    {}",
            time::format_interval_ms(plan.every_ms),
            plan.keep,
            plan.repository.map_or_else(
                || format!("Folder:  {}", plan.dir),
                |name| format!("To:      repository {name}")
            ),
            plan.next_at
        )),
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    if args.every.is_none() && !args.off {
        if args.passphrase.passphrase_file.is_some() {
            bail!("--passphrase-file needs an interval: add --every, such as --every 6h");
        }
        return show(client, args.format.format).await;
    }
    let Some(every) = args.every.filter(|_| !args.off) else {
        let request = SetBackupScheduleRequest::default();
        client.control().set_backup_schedule(request).await?;
        return output::line("Automatic backups are off. Existing files are kept.");
    };
    let every_ms = time::parse_interval_ms(&every)?;
    // An earlier release refuses a plan without folder and passphrase.
    let (dir, passphrase) = match args.to {
        Some(_) => Default::default(),
        None => (
            args.dir.unwrap_or_else(|| DIR.into()),
            args.passphrase.read(true)?.to_string(),
        ),
    };
    let plan = BackupPlan {
        every_ms,
        keep: args.keep.unwrap_or(KEEP),
        dir,
        repository: args.to.unwrap_or_default(),
        next_at: 0,
    };
    let request = SetBackupScheduleRequest {
        plan: Some(plan),
        passphrase,
    };
    let made = client
        .control()
        .set_backup_schedule(request)
        .await?
        .into_inner();
    let Some(plan) = made.plan else {
        bail!(
            message!("another command has changed the schedule in the meantime"; "see {command}" => backup_schedule())
        );
    };
    if !plan.repository.is_empty() {
        return output::line(format!(
            "Automatic backups are on: every {every}, the leading manager saves one in repository {}, which keeps the newest {}. To \
             list them, run {}.",
            plan.repository,
            plan.keep,
            Command::backup_ls()
        ));
    }
    output::line(format!(
        "Automatic backups are on: every {}, the leading manager writes one to {}. Each manager keeps its newest {}. To list them, run {}.",
        every,
        plan.dir,
        plan.keep,
        Command::backup_ls()
    ))
}

/// Runs `clusterctl backup ls`.
pub async fn list(client: &Client, format: FormatArg) -> Result<()> {
    let backups = client
        .control()
        .list_backups(ListBackupsRequest {})
        .await?
        .into_inner();
    ls::print(&backups, format.format)
}
