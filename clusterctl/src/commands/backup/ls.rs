//! `clusterctl backup ls`

use crate::output::{self, Format, FormatArg};
use crate::time;
use anyhow::Result;
use api::findings::{backup_failure as failure, backup_place as place};
use api::proto::Backups;
use api::warning;
use serde::Serialize;

/// List scheduled backups and the last manual one
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl backup ls
  clusterctl backup ls --format json")]
pub struct Args {
    #[command(flatten)]
    pub format: FormatArg,
}

/// A backup as `--format json` prints it.
#[derive(Serialize)]
struct Row {
    made_at: String,
    node: String,
    /// Path of the file, or id of the snapshot.
    path: String,
    repository: Option<String>,
    bytes: u64,
    revision: u64,
    by_hand: bool,
}

/// Prints the backups, and a warning if the last scheduled one failed.
///
/// # Errors
/// If stdout can't be written.
pub fn print(backups: &Backups, format: Format) -> Result<()> {
    let rows: Vec<Row> = backups
        .rows
        .iter()
        .map(|row| {
            let note = row.note.clone().unwrap_or_default();
            Row {
                made_at: time::format_timestamp(note.at),
                node: row.hostname.clone(),
                path: note.path,
                repository: Some(note.repository).filter(|name| !name.is_empty()),
                bytes: note.bytes,
                revision: note.revision,
                by_hand: row.by_hand,
            }
        })
        .collect();
    output::list(
        format,
        &rows,
        &["MADE", "NODE", "FILE", "SIZE", "REVISION", "BY"],
        |row| {
            let by = if row.by_hand { "hand" } else { "schedule" };
            vec![
                row.made_at.clone(),
                row.node.clone(),
                place(&row.path, row.repository.as_deref().unwrap_or_default()),
                output::bytes(row.bytes),
                row.revision.to_string(),
                by.into(),
            ]
        },
    )?;
    if format == Format::Table
        && let Some(failure) = failure(backups)
    {
        output::line(format!("\n{}", warning!("{failure}")))?;
    }
    Ok(())
}

/// Describes the last backup and the time of the next one, or returns `None` without any backup or schedule.
pub fn summary(backups: &Backups) -> Option<String> {
    let last = backups.rows.first().map(|row| {
        let note = row.note.clone().unwrap_or_default();
        let at = time::format_timestamp(note.at);
        let place = place(&note.path, &note.repository);
        match note.repository.is_empty() {
            true => format!("{at}, {place} on {}", row.hostname),
            false => format!("{at}, {place}"),
        }
    });
    match (&backups.plan, last) {
        (None, None) => None,
        (None, last) => last,
        (Some(_), None) => Some("none yet".into()),
        (Some(plan), Some(last)) => Some(format!(
            "{last}; next {}",
            time::format_timestamp(plan.next_at)
        )),
    }
}
