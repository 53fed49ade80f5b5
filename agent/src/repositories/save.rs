//! Makes one backup: takes an instant of the volumes, saves it as a snapshot, and thins out the earlier ones.

use super::invalid;
use super::link::{Link, Reporter};
use super::snapshots::{self, DUE, PAUSE_MS, millis};
use crate::node_context::NodeContext;
use crate::volumes::instant::{Hook, InstantError, Options, Source};
use api::convert;
use api::model::{BackupOptions, is_folder};
use api::proto::{SaveRequest, SavedSnapshot, SnapshotPart};
use repository::{Backup, Folder, Forget, Keep, List, Snapshot};
use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tonic::Status;

/// Default time limit of the commands before and after the instant.
const COMMAND_TIME: Duration = Duration::from_secs(3_600);
const DAY_SECONDS: u64 = 86_400;

pub(super) async fn run(
    node: &NodeContext,
    mut request: SaveRequest,
    reporter: &Reporter,
) -> Result<SavedSnapshot, Status> {
    let link = Link::new(node, request.access.take())?;
    let options = instant_options(&request)?;
    // No service is stopped or dumped for a repository that can't be reached.
    let mut earlier = Vec::new();
    if request.due.is_some() || !options.stop.is_empty() || !options.before.is_empty() {
        let series = List {
            cluster: Some(request.cluster.clone()),
            group: Some(request.series.clone()),
            path: None,
        };
        earlier = link.run(series, reporter).await?;
    }
    // An earlier leader may have missed the end of this run.
    let due = request.due.map(|due| due.to_string());
    let same = earlier.pop_if(|last| due.is_some() && last.metadata.get(DUE) == due.as_ref());
    let mut saved = SavedSnapshot::default();
    let snapshot = match same {
        Some(snapshot) => snapshot,
        None => save(node, &link, (&request, options), reporter, &mut saved).await?,
    };
    if let Some(forget) = retention(&request, &snapshot, earlier.last())
        && let Err(status) = link.run(forget, reporter).await
    {
        let warning = format!("can't remove the old snapshots: {}", status.message());
        saved.warnings.push(warning);
    }
    saved.snapshot = Some(snapshots::describe(&snapshot));
    Ok(saved)
}

fn instant_options(request: &SaveRequest) -> Result<Options, Status> {
    let options = request.options.clone().unwrap_or_default();
    let options = BackupOptions::try_from(options).map_err(invalid)?;
    let service = request.command_service.as_ref().map(convert::service_id);
    let service = service.transpose().map_err(invalid)?;
    let is_writer =
        (request.command_service.as_ref()).is_some_and(|id| request.writers.contains(id));
    let hooks = |command: Vec<String>| {
        let timeout = options
            .timeout_ms
            .map_or(COMMAND_TIME, Duration::from_millis);
        let service = service.filter(|_| !command.is_empty());
        Vec::from_iter(service.map(|service| Hook {
            service,
            command,
            timeout,
            is_writer,
            folders: Vec::new(),
        }))
    };
    let stopped = request.writers.iter().filter(|_| options.stop);
    let stopped: Result<_, _> = stopped.map(convert::service_id).collect();
    Ok(Options {
        pause_max: options.max_pause_ms.map(Duration::from_millis),
        before: hooks(options.before),
        after: hooks(options.after),
        stop: stopped.map_err(invalid)?,
        keep: None,
    })
}

/// Saves a new snapshot, and enters its times and remarks in `saved`.
async fn save(
    node: &NodeContext,
    link: &Link,
    (request, options): (&SaveRequest, Options),
    reporter: &Reporter,
    saved: &mut SavedSnapshot,
) -> Result<Snapshot, Status> {
    let mut parts: Vec<&SnapshotPart> = Vec::new();
    for part in &request.parts {
        // The leader doesn't know the kind of every bind's source.
        let is_other = !parts.is_empty() && is_folder(&part.name);
        if is_other
            && tokio::fs::metadata(&part.name)
                .await
                .is_ok_and(|it| !it.is_dir())
        {
            let note = format!("the backup leaves out {}: it is a single file", part.name);
            saved.notes.push(note);
        } else {
            parts.push(part);
        }
    }
    let source = |part: &&SnapshotPart| match is_folder(&part.name) {
        true => Source::Folder(part.name.as_str().into()),
        false => Source::Volume(part.name.clone()),
    };
    let sources: Vec<Source> = parts.iter().map(source).collect();
    reporter.show("copying the files on the node");
    let instant = node.instants.take("backup", &sources, options).await;
    let instant = instant.map_err(|error| Status::failed_precondition(explain(&error)))?;

    let mut metadata = BTreeMap::from([(PAUSE_MS.to_owned(), millis(instant.pause).to_string())]);
    metadata.extend(request.due.map(|due| (DUE.to_owned(), due.to_string())));
    let copies = parts
        .iter()
        .map(|it| (snapshots::copy_key(&it.name), it.copy.clone()));
    metadata.extend(copies);
    let names: Vec<String> = parts.iter().map(|part| part.name.clone()).collect();
    for volume in rpc::blocking(|| node.volumes.list_without_sizes(&names)) {
        let labels = serde_json::to_string(&volume.record.labels).map_err(invalid)?;
        metadata.insert(snapshots::labels_key(&volume.name), labels);
    }
    let folders = parts
        .iter()
        .zip(&instant.folders)
        .map(|(part, staged)| Folder {
            source: staged.path.clone(),
            path: snapshots::path_of(&part.name),
            index: Some(staged.index.clone()),
        });
    let backup = Backup {
        folders: folders.collect(),
        cluster: request.cluster.clone(),
        group: request.series.clone(),
        host: node.hostname.clone(),
        time: snapshots::system_time(instant.at),
        tags: Vec::new(),
        metadata,
    };
    let start = Instant::now();
    let snapshot = tokio::select! {
        uploaded = link.run(backup, reporter) => uploaded?.snapshot,
        () = instant.disk_full() => {
            let full = InstantError::DiskFull(names.join(", "));
            return Err(Status::failed_precondition(full.to_string()));
        }
    };
    (saved.copy_ms, saved.save_ms) = (millis(instant.copy), millis(start.elapsed()));
    saved.warnings.extend(instant.after_error.clone());
    Ok(snapshot)
}

/// Returns the error of an instant, with the names of the settings that its cure needs.
fn explain(error: &impl std::fmt::Display) -> String {
    let text = error.to_string();
    match text.contains("limit of the pause") {
        true => format!("{text} (max_pause and stop in x-backup, or --max-pause and --stop)"),
        false => text,
    }
}

/// Returns the removal of the snapshots that the policy doesn't keep.
fn retention(request: &SaveRequest, new: &Snapshot, previous: Option<&Snapshot>) -> Option<Forget> {
    let keep = request.keep?;
    let day =
        |it: &Snapshot| Some(it.time.duration_since(UNIX_EPOCH).ok()?.as_secs() / DAY_SECONDS);
    Some(Forget {
        cluster: request.cluster.clone(),
        group: request.series.clone(),
        keep: Keep {
            last: keep.last,
            hourly: keep.hourly,
            daily: keep.daily,
            weekly: keep.weekly,
            monthly: keep.monthly,
            yearly: keep.yearly,
        },
        protect: vec![new.id.clone()],
        time_zone: request.time_zone.clone(),
        // A prune reads the trees of all snapshots, so only the first backup of a day does it.
        prune: day(previous?) != day(new),
    })
}
