//! `clusterctl volume backup`, and the backups in `volume ls`.

use super::rows::OnNode;
use super::snapshots::Row;
use crate::client::Client;
use crate::commands::repository::reports;
use crate::output::{self, Format, FormatArg};
use crate::screen;
use crate::time;
use anyhow::{Context, Result};
use api::model::short_snapshot;
use api::proto::{BackUpVolumeRequest, BackupState};
use serde::Serialize;

/// Back up a volume now, with the other volumes of its services
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Copies the files on the node while the services run, freezes them for the last changes, and saves a consistent snapshot in the \
backup repository. The commands and options of the volume's x-backup apply; its `keep` never removes this snapshot. Ctrl-C cancels.

Examples:
  clusterctl volume backup --to offsite blog_mysql-data
  clusterctl volume backup --stop --node node2 shop_data
  clusterctl volume backup --to offsite /srv/uploads")]
pub struct Args {
    /// Backup repository [default: that of x-backup or of the last backup, or the only one]
    #[arg(long, value_name = "NAME")]
    to: Option<String>,
    /// Node of the volume, if several nodes use a volume of this name
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Stop the services for the last changes, instead of freezing them or saving their dump
    #[arg(long)]
    stop: bool,
    /// Include the folders that the services write through binds
    #[arg(long)]
    binds: bool,
    /// Limit of the freeze, after which the backup fails [default: that of x-backup, or 10s]
    #[arg(long, value_name = "DURATION", value_parser = time::parse_interval_ms)]
    max_pause: Option<u64>,
    #[command(flatten)]
    format: FormatArg,
    /// Name, or the path of a folder that a service writes
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    pub volume: String,
}

/// A backup in `--format json`.
#[derive(Serialize)]
struct Saved {
    #[serde(flatten)]
    snapshot: Row,
    /// Time of the local copy, with the pause.
    copy_ms: u64,
    /// Time of the upload.
    save_ms: u64,
    warnings: Vec<String>,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = BackUpVolumeRequest {
        place: Some(super::place(client, args.volume, args.node).await?),
        repository: args.to.unwrap_or_default(),
        stop: args.stop,
        binds: args.binds,
        max_pause_ms: args.max_pause,
    };
    let stream = client.control().back_up_volume(request).await?.into_inner();
    let saved = reports::follow(stream, "the backup").await?.saved;
    let saved = saved.context("clusterd sent no result")?;
    saved.notes.iter().for_each(output::note);
    for warning in saved.remarks() {
        screen::remark(warning.into_warning());
    }
    let mut row = Row::from(saved.snapshot.unwrap_or_default());
    row.repository = saved.repository;
    match args.format.format {
        Format::Json => output::json(&Saved {
            snapshot: row,
            copy_ms: saved.copy_ms,
            save_ms: saved.save_ms,
            warnings: saved.warnings,
        }),
        Format::Table if row.volumes.iter().any(|part| part.dump) => output::line(format!(
            "Snapshot {} with the dump of {} is in repository {}: {}, {} new.",
            short_snapshot(&row.id),
            output::join(row.volumes.iter().map(|part| &part.name)),
            row.repository,
            output::bytes(row.bytes),
            output::bytes(row.bytes_added),
        )),
        Format::Table => output::line(format!(
            "Snapshot {} of {} is in repository {}: {} in {} {}, {} new. The services paused for {} ms.",
            short_snapshot(&row.id),
            output::join(row.volumes.iter().map(|part| &part.name)),
            row.repository,
            output::bytes(row.bytes),
            row.files,
            output::plural(row.files, "file", "files"),
            output::bytes(row.bytes_added),
            row.pause_ms
        )),
    }
}

/// Backups of a volume on one node. Times are milliseconds since the epoch.
#[derive(Debug, Default, Serialize)]
pub struct State {
    /// Instant of the last backup.
    pub taken_at: Option<i64>,
    pub repository: Option<String>,
    snapshot: Option<String>,
    pause_ms: Option<u64>,
    /// Error of the scheduled backup that is due.
    failure: Option<String>,
    overdue: bool,
    /// Time of the next attempt; `None` without a schedule.
    next_at: Option<i64>,
    /// Time from which `point_in_time` has each second; `None` unless the archive is current.
    archived_since: Option<i64>,
    /// Results of the rehearsals; `None` before the first.
    rehearsal: Option<api::model::Rehearsal>,
}

impl From<BackupState> for State {
    fn from(state: BackupState) -> Self {
        let last = state.last.as_ref();
        Self {
            taken_at: last.map(|last| last.at),
            repository: last.map(|last| last.repository.clone()),
            snapshot: last.map(|last| last.snapshot.clone()),
            pause_ms: last.map(|last| last.pause_ms),
            failure: state.failure.map(|failure| failure.message),
            overdue: state.is_overdue,
            next_at: state.next_at,
            rehearsal: state.rehearsal.and_then(|last| last.try_into().ok()),
            archived_since: state
                .archive
                .filter(|archive| archive.trouble.is_empty())
                .and_then(|archive| archive.since),
        }
    }
}

/// Returns the BACKUP column. Of several copies, it shows the oldest backup and the worst condition.
pub fn column(nodes: &[OnNode]) -> String {
    let states = || nodes.iter().filter_map(|on| on.backup.as_ref());
    let age = match states().map(|state| state.taken_at).min() {
        None => return String::new(),
        Some(None) => "none yet".into(),
        Some(Some(at)) => time::ago(at, jiff::Timestamp::now()),
    };
    let text = if states().any(|state| state.failure.is_some()) {
        format!("{age} (failing)")
    } else if states().any(|state| state.overdue) {
        format!("{age} (overdue)")
    } else if states().all(|state| state.archived_since.is_some() && state.taken_at.is_some()) {
        format!("{age}, and its log")
    } else {
        age
    };
    match states()
        .find_map(|state| state.rehearsal.as_ref())
        .map(|last| (last.is_fault, &last.proof))
    {
        Some((true, _)) => format!("{text}; its rehearsal has failed"),
        Some((false, Some(proof))) => format!("{text}; {}", proof.text(rpc::now())),
        _ => text,
    }
}
