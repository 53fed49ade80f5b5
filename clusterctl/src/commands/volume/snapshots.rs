//! `clusterctl volume snapshots`

use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use crate::time;
use anyhow::{Result, ensure};
use api::model::Command;
use api::model::{RestoreWindow, short_snapshot};
use api::proto::{ListSnapshotsRequest, VolumeSnapshot};
use serde::Serialize;
use std::collections::BTreeMap;

/// List the snapshots of volumes, the oldest first
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads the repositories, so it also lists volumes that this cluster never had.

Examples:
  clusterctl volume snapshots blog_mysql-data
  clusterctl volume snapshots --from offsite --format json")]
pub struct Args {
    /// Backup repository [default: all]
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Only display ids
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Name, or the path of a folder [default: all]
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    pub volume: Option<String>,
}

/// A snapshot in `--format json`.
#[derive(Serialize)]
pub struct Row {
    pub id: String,
    pub repository: String,
    /// Milliseconds since the epoch.
    taken_at: i64,
    cluster: String,
    /// Time of the restore that began the cluster; `None` for the original one.
    restored_at: Option<i64>,
    node: String,
    pub volumes: Vec<Part>,
    pub files: u64,
    pub bytes: u64,
    /// Growth of the repository.
    pub bytes_added: u64,
    pub pause_ms: u64,
    scheduled: bool,
    before_release: bool,
}

/// A volume or folder in a snapshot.
#[derive(Serialize)]
pub struct Part {
    pub name: String,
    /// Slot or host name, if the volume had several copies.
    copy: Option<String>,
    /// The snapshot has the output of a command in place of the files.
    pub dump: bool,
    empty: bool,
    /// Times that `volume restore --at` reaches from this snapshot.
    window: Option<RestoreWindow>,
}

impl From<VolumeSnapshot> for Row {
    fn from(snapshot: VolumeSnapshot) -> Self {
        let parts = snapshot.parts.iter().map(|part| Part {
            window: RestoreWindow::of(&snapshot, &part.name),
            name: part.name.clone(),
            copy: Some(part.copy.clone()).filter(|copy| !copy.is_empty()),
            dump: part.is_dump,
            empty: part.is_empty,
        });
        Self {
            volumes: parts.collect(),
            id: snapshot.id,
            repository: snapshot.repository,
            taken_at: snapshot.at,
            cluster: snapshot.cluster,
            restored_at: snapshot.restored_at,
            node: snapshot.hostname,
            files: snapshot.files,
            bytes: snapshot.bytes,
            bytes_added: snapshot.bytes_added,
            pause_ms: snapshot.pause_ms,
            scheduled: snapshot.is_scheduled,
            before_release: snapshot.is_before_release,
        }
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = ListSnapshotsRequest {
        name: args.volume.clone().unwrap_or_default(),
        repository: args.from.unwrap_or_default(),
    };
    let reply = client.uploads().list_snapshots(request).await?.into_inner();
    let windows = windows(&reply.snapshots);
    let rows: Vec<Row> = reply.snapshots.into_iter().map(Into::into).collect();
    if args.quiet {
        let mut ids = rows.iter().map(|row| short_snapshot(&row.id));
        ids.try_for_each(output::line)?;
    } else {
        let header = [
            "ID",
            "TIME",
            "REPOSITORY",
            "CLUSTER",
            "NODE",
            "KIND",
            "SIZE",
            "VOLUMES",
        ];
        output::list(args.format.format, &rows, &header, columns)?;
        if matches!(args.format.format, Format::Table) {
            windows.iter().for_each(crate::screen::print);
        }
    }
    let troubles = reply.troubles.join("; ");
    ensure!(troubles.is_empty(), "the list is incomplete: {troubles}");
    if let Some(name) = args.volume.filter(|_| rows.is_empty() && !args.quiet) {
        output::note(format!(
            "{name} has no snapshots. Names begin with that of their stack; {} lists all.",
            Command::volume_snapshots(None)
        ));
    }
    Ok(())
}

/// Returns a line for each span of time to which a database can return.
fn windows(snapshots: &[VolumeSnapshot]) -> Vec<String> {
    let mut bases: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for snapshot in snapshots {
        for part in snapshot.parts.iter().filter(|part| part.log.is_some()) {
            bases
                .entry((
                    &part.name,
                    &part.copy,
                    &snapshot.repository,
                    &snapshot.cluster,
                ))
                .or_default()
                .push(snapshot.clone());
        }
    }
    let mut lines = Vec::new();
    for ((name, copy, repository, cluster), own) in &bases {
        let which = match bases.keys().filter(|other| other.0 == *name).count() {
            1 => String::new(),
            _ => format!(
                " ({})",
                format!(
                    "{copy} in {repository}, cluster {}",
                    output::short_id(cluster)
                )
                .trim()
            ),
        };
        let line = |window: &RestoreWindow| {
            api::text::printable(&format!(
                "{name}{which} can return to any second {}.",
                window.text()
            ))
        };
        lines.extend(RestoreWindow::all(own, name).iter().map(line));
    }
    lines
}

fn columns(row: &Row) -> Vec<String> {
    let volumes = row.volumes.iter().map(|part| {
        let kinds = [part.dump.then_some("dump"), part.empty.then_some("empty")];
        match output::join(
            part.copy
                .as_deref()
                .into_iter()
                .chain(kinds.into_iter().flatten()),
        ) {
            remarks if remarks.is_empty() => part.name.clone(),
            remarks => format!("{} ({remarks})", part.name),
        }
    });
    let restored = row.restored_at.map(time::format_timestamp);
    let kind = match (row.before_release, row.scheduled) {
        (true, _) => "release",
        (_, true) => "scheduled",
        _ => "manual",
    };
    let cells = [
        short_snapshot(&row.id).into(),
        time::format_timestamp(row.taken_at),
        row.repository.clone(),
        output::short_id(&row.cluster)
            + &restored.map_or_else(String::new, |at| format!(" (restored {at})")),
        row.node.clone(),
        kind.into(),
        output::bytes(row.bytes),
        output::join(volumes),
    ];
    // Other programs write to repositories, too.
    cells.map(|cell| cell.replace(char::is_control, " ")).into()
}
