//! Makes one backup: takes an instant of the volumes, saves it as a snapshot, and thins out the earlier ones.

use super::archive::{self, Archives};
use super::link::{Link, Reporter};
use super::snapshots::{self, DUE, PAUSE_MS, millis};
use super::{dump, invalid};
use crate::node::context::NodeContext;
use crate::volumes::instant::{Hook, InstantError, Options, Source};
use api::model::{
    Command, DataCopy, Message, Timestamp, data_title, is_folder, rank, short_snapshot,
};
use api::proto::{SaveRequest, SavedSnapshot, SnapshotPart};
use api::{advice, message};
use repository::archive::{Base, Pin};
use repository::{Backup, Folder, Forget, Keep, List, Remedy, Snapshot};
use rpc::messages::{of_status, refusal};
use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tonic::Status;

const DAY_SECONDS: u64 = 86_400;
/// Time for which the local copy waits for the next backup, which then copies only the changes.
const LOCAL_COPY_KEPT: Duration = Duration::from_secs(2 * DAY_SECONDS);

pub(super) async fn run(
    (node, archives): (&NodeContext, &Archives),
    mut request: SaveRequest,
    reporter: &Reporter,
) -> Result<SavedSnapshot, Status> {
    let link = Link::new(node, request.access.take())?;
    let settings = request.options.clone().unwrap_or_default();
    let service = request.command_service.as_ref();
    let (mut options, dump) =
        Options::of_backup(settings, service, &request.writers).map_err(invalid)?;
    options.keep = Some(LOCAL_COPY_KEPT);
    options.keeps_only_with_room = true;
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
    let same = earlier
        .iter()
        .position(|it| due.is_some() && it.metadata.get(DUE) == due.as_ref());
    let mut saved = SavedSnapshot::default();
    let made = match (same, dump) {
        (Some(at), _) => Ok(earlier.remove(at)),
        (None, Some(command)) => {
            save_dump(node, &link, (&request, command), reporter, &mut saved).await
        }
        (None, None) => {
            save(
                node,
                archives,
                &link,
                (&request, options),
                reporter,
                &mut saved,
            )
            .await
        }
    };
    // The next attempt gets the space of the snapshots that the policy no longer keeps, and of this one's data.
    if let Err(failure) = &made
        && link.has_storage_failed()
        && (!request.spares_earlier || is_full(failure, &link))
        && let Some(forget) = retention(&request, &earlier, None)
        && let Err(status) = link.run(forget, reporter).await
    {
        tracing::warn!(reason = status.message(), "can't make room in a repository");
    }
    let snapshot = made.map_err(|status| with_cure(status, &link, &earlier))?;
    for part in request.archived.iter().filter(|_| snapshot.is_base()) {
        reporter.show("saving the database's log as a snapshot");
        let folded = archives
            .after_backup(&link, &request.cluster, &part.name)
            .await;
        saved.add_remarks(folded.err().as_ref().map(of_status));
    }
    if !request.spares_earlier
        && let Some(forget) = retention(&request, &earlier, Some(&snapshot))
    {
        match link.run(forget, reporter).await {
            Ok(forgotten) => {
                let held = forgotten.held.iter();
                saved.add_remarks(held.map(|(path, id)| shrunk(path, id, &link.name)));
            }
            Err(status) => {
                saved.add_remark(of_status(&status).after("can't remove the old snapshots: "));
            }
        }
    }
    // The fold and the retention may have changed the window.
    for part in &request.archived {
        archives.examine(&part.name);
    }
    saved.snapshot = Some(snapshots::describe(&snapshot));
    Ok(saved)
}

fn is_full(failure: &Status, link: &Link) -> bool {
    of_status(failure).advice() == Remedy::FreeSpace.cure(&link.name)
}

/// Adapts the cure for a full repository to a series. Only scheduled backups follow `keep`, and the last one stays.
fn with_cure(status: Status, link: &Link, earlier: &[Snapshot]) -> Status {
    let oldest = earlier.iter().min_by_key(|it| (it.place(), it.time));
    let problem = of_status(&status);
    if !is_full(&status, link) {
        return status;
    }
    let cure = match oldest
        .filter(|_| earlier.len() > 1)
        .map(snapshots::describe)
    {
        Some(oldest) if oldest.is_before_release => advice!(
            "free space there,";
            "or delete the oldest backup before a release with {command}" => repository_prune_snapshot(short_snapshot(&oldest.id), &link.name)
        ),
        Some(oldest) if oldest.is_scheduled => advice!(
            "free space there, lower keep in x-backup,";
            "or delete a snapshot with {command}" => repository_prune_snapshot("ID", &link.name)
        ),
        _ => return status,
    };
    refusal(status.code(), problem.with_advice(cure))
}

/// Saves a new dump, and enters its time and remarks in `saved`.
async fn save_dump(
    node: &NodeContext,
    link: &Link,
    (request, command): (&SaveRequest, Hook),
    reporter: &Reporter,
    saved: &mut SavedSnapshot,
) -> Result<Snapshot, Status> {
    let (part, start) = (request.parts.first(), Instant::now());
    let part = part.ok_or_else(|| invalid("no volume"))?;
    let backup = new_backup(node, request, &[part], rpc::now())?;
    let uploaded = dump::save(node, link, (&part.name, command), backup, reporter).await?;
    saved.save_ms = millis(start.elapsed());
    if !is_folder(&part.name) {
        let files = node.volumes.mountpoint(&part.name);
        rpc::blocking(|| node.volumes.mark_files(&part.name, &files));
    }
    saved.add_remarks(
        uploaded
            .warnings
            .iter()
            .map(|warning| warning.explained(&link.name)),
    );
    Ok(uploaded.snapshot)
}

/// Returns the warning about a snapshot that stays because the later ones have much less data.
fn shrunk(path: &str, id: &str, repository: &str) -> Message {
    let (name, id) = (snapshots::name_of(path).unwrap_or(path), short_snapshot(id));
    let get = match path == snapshots::dump_path(name) {
        true => Command::volume_dump(None, id, name),
        false => Command::volume_restore_snapshot(None, id, name),
    };
    message!(
        "{} lost more than half of its data after snapshot {id}, which therefore stays", data_title(name);
        "get it with {command}," => get;
        "or remove it with {command}" => repository_prune_snapshot(id, repository)
    )
}

/// Returns a backup with its metadata, and without content.
fn new_backup(
    node: &NodeContext,
    request: &SaveRequest,
    parts: &[&SnapshotPart],
    at: Timestamp,
) -> Result<Backup, Status> {
    let mut metadata =
        BTreeMap::from_iter(request.due.map(|due| (DUE.to_owned(), due.to_string())));
    let copies = parts
        .iter()
        .map(|it| (snapshots::copy_key(&it.name), it.copy.clone()));
    metadata.extend(copies);
    metadata.extend(parts.iter().copied().flat_map(snapshots::descent_metadata));
    let names: Vec<String> = parts.iter().map(|part| part.name.clone()).collect();
    for volume in rpc::blocking(|| node.volumes.list_without_sizes(&names)) {
        let labels = serde_json::to_string(&volume.record.labels).map_err(invalid)?;
        metadata.insert(snapshots::labels_key(&volume.name), labels);
    }
    Ok(Backup {
        folders: Vec::new(),
        stream: None,
        cluster: request.cluster.clone(),
        group: request.series.clone(),
        host: node.hostname.clone(),
        time: snapshots::system_time(at),
        tags: Vec::new(),
        metadata,
    })
}

/// Saves a new snapshot, and enters its times and remarks in `saved`.
async fn save(
    node: &NodeContext,
    archives: &Archives,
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
            && rpc::blocking(|| node.volumes.data_file(&part.name)).is_none()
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
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    let sources: Vec<Source> = names.iter().copied().map(Source::named).collect();
    reporter.show("copying the files on the node");
    let instant = node.instants.take("backup", &sources, options).await;
    let instant = instant.map_err(explain)?;

    let mut backup = new_backup(node, request, &parts, instant.at)?;
    (backup.metadata).insert(PAUSE_MS.to_owned(), millis(instant.pause).to_string());
    for (part, staged) in parts.iter().zip(&instant.folders) {
        let name = &part.name;
        let archived = request
            .archived
            .iter()
            .find(|archived| archived.name == *name);
        if let Some(base) = archived.and_then(|archived| {
            rpc::blocking(|| archive::base(&staged.path, part, archived, &archives.preload(name)))
        }) {
            backup.metadata.insert(
                Base::key(&snapshots::path_of(name)),
                serde_json::to_string(&base).map_err(invalid)?,
            );
        }
        if !is_folder(name) {
            rpc::blocking(|| node.volumes.mark_files(name, &staged.path));
        }
        backup.folders.push(Folder {
            source: staged.path.clone(),
            path: snapshots::path_of(name),
            index: staged.index.clone(),
        });
    }
    let (start, title) = (Instant::now(), names.join(", "));
    let uploaded = tokio::select! {
        uploaded = link.run(backup, reporter) => uploaded?,
        error = instant.ended(&title) => return Err(explain(error)),
    };
    (saved.copy_ms, saved.save_ms) = (millis(instant.copy), millis(start.elapsed()));
    saved.add_remarks(instant.after_error.clone());
    saved.add_remarks(
        uploaded
            .warnings
            .iter()
            .map(|warning| warning.explained(&link.name)),
    );
    let mut snapshot = uploaded.snapshot;
    if let Some(in_place) = &instant.in_place {
        (snapshot.metadata).insert(PAUSE_MS.to_owned(), millis(in_place.pause()).to_string());
        (saved.notes).push("the disk has no room for a local copy, so no container could start with the data during the upload".into());
    }
    Ok(snapshot)
}

/// Returns the error of an instant, with the names of the settings that its cure needs.
fn explain(error: InstantError) -> Status {
    let settings = match error {
        InstantError::PauseTooLong(..) => {
            " (max_pause and stop in x-backup, or --max-pause and --stop); dump in x-backup needs no pause"
        }
        InstantError::NoSpace { .. } => {
            "; no copy is needed with dump in x-backup, or with stop or --stop, which then stop the services for the whole upload"
        }
        _ => "",
    };
    Status::failed_precondition(format!("{error}{settings}"))
}

/// Returns the removal of the snapshots that the policy doesn't keep. Those between which a restore would choose stay.
fn retention(
    request: &SaveRequest,
    earlier: &[Snapshot],
    new: Option<&Snapshot>,
) -> Option<Forget> {
    // Without `keep`, all snapshots stay, and only the archived log expires.
    let has_log = earlier.iter().any(Snapshot::is_base);
    let (keep, previous) = (
        request.keep.or_else(|| has_log.then(Default::default))?,
        earlier.iter().max_by_key(|it| (it.place(), it.time))?,
    );
    let all = Vec::from_iter(earlier.iter().chain(new).map(snapshots::describe));
    let mut protect = Vec::from_iter(new.map(|it| it.id.clone()));
    for part in &request.parts {
        let copies = all
            .iter()
            .filter_map(|it| DataCopy::of_snapshot(it, &part.name, Some(0)));
        protect.extend(
            rank(copies.collect(), None)
                .needed()
                .map(|it| it.id.clone()),
        );
    }
    let mut pins = Vec::new();
    for point in &request.restore_points {
        if point.replays {
            pins.push(Pin {
                snapshot: point.snapshot.clone(),
                at: point.taken_at,
            });
        } else {
            protect.push(point.snapshot.clone());
        }
    }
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
        protect,
        pins,
        time_zone: request.time_zone.clone(),
        // A prune reads the trees of all snapshots, so only the first backup of a day does it.
        prune: new.is_none_or(|new| day(previous) != day(new)),
    })
}
