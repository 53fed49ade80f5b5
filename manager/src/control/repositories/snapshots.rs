//! Lists and chooses the snapshots of volumes, and reads dumps. They are read from the repositories, so they may be those of another cluster.

use crate::ReplyStream;
use crate::control::Control;
use crate::leader::repositories::Session;
use crate::leader::{Leader, failed_on};
use api::model::{DataCopy, Line, Repository, data_title, rank};
use api::proto::{
    DataChunk, ListSnapshotsRequest, ReadDumpRequest, RestoreVolumeRequest, Snapshots,
    VolumeSnapshot,
};
use api::state::State;
use api::text::printable;
use api::{message, warning};
use futures_util::{StreamExt, TryStreamExt};
use planner::refusal::Refusal;
use planner::repositories::{check_release, find, repository_for};
use planner::restore::snapshots::{later_files, part, ranked, title};
use rpc::messages::refusal;
use std::time::Duration;
use tonic::{Code, Status};

/// Time for which a command that only names snapshots waits for their list.
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

/// Ranks the copies of a volume that the state knows together with the other snapshots in the repository of its last backup.
/// Returns the candidates, the best snapshot and all copies on nodes. A repository that doesn't answer soon adds nothing.
pub(in crate::control) async fn complete(
    control: &Control,
    (name, line): (&str, &Line),
    known: Vec<DataCopy>,
) -> Vec<DataCopy> {
    let is_saved = |it: &DataCopy| !it.repository.is_empty();
    let Some(last) = known.iter().find(|it| is_saved(it)).cloned() else {
        return known;
    };
    let listed = async {
        let repository = control
            .read_own(|state| find(state, &last.repository))
            .ok()?;
        read(control, &repository, name).await.ok()
    };
    let Ok(Some(listed)) = tokio::time::timeout(LISTING_TIMEOUT, listed).await else {
        return known;
    };
    let copy_in = |snapshot| part(snapshot, name).map(|it| &it.copy);
    let copy = listed.iter().find(|it| it.id == last.id).and_then(copy_in);
    let own = listed
        .iter()
        .filter(|it| copy.is_none() || copy_in(it) == copy);
    let mut all = control
        .local
        .handle
        .read(|state| ranked(state, name, None, own).copies);
    all.extend(
        known
            .into_iter()
            .filter(|it| it.repository != last.repository),
    );
    let ranking = rank(all, Some(line));
    let best_saved = ranking.copies.iter().position(is_saved);
    let shown = ranking
        .copies
        .into_iter()
        .enumerate()
        .filter(|(at, it)| *at <= ranking.rivals || Some(*at) == best_saved || !is_saved(it));
    shown.map(|(_, it)| it).collect()
}

/// Returns a dump, after a message with its title.
pub async fn read_dump(
    control: &Control,
    request: RestoreVolumeRequest,
) -> Result<ReplyStream<DataChunk>, Status> {
    let name = &request.name;
    let chosen = |state: &State| {
        let repository = repository_for(state, &request.repository, name, "--from")?;
        check_release(state, repository.node.unwrap_or(control.local.id)).map(|()| repository)
    };
    let repository = control.read(chosen).await??;
    let all = read(control, &repository, name).await?.into_iter();
    let (dumps, files): (Vec<_>, Vec<_>) =
        all.partition(|it| part(it, name).is_some_and(|part| part.is_dump));
    if dumps.is_empty() {
        return Err(refusal(
            Code::NotFound,
            message!(
                "{} has no dump in repository {}", data_title(name), repository.name;
                "see {command}, and dump in x-backup" => volume_snapshots(None)
            ),
        ));
    }
    let choice = super::restore::settled(control, &request, &dumps, |request, dump| {
        dump.command(&request.name)
    })?;
    let snapshot = choice.snapshot;
    if matches!(request.snapshot.as_str(), "" | "latest") {
        control
            .remarks()
            .extend(later_files(snapshot, &files, name));
    }
    let mut session = Session::nearest(control, &repository).await?;
    let wanted = ReadDumpRequest {
        access: session.access.take(),
        snapshot: snapshot.id.clone(),
        name: name.clone(),
    };
    let dump = session.client.read_dump(wanted).await;
    let dump = dump.map_err(failed_on(&session.node))?.into_inner();
    // The latest dump may be that of a database that has just lost its data.
    let warning = control.local.handle.read(|state| {
        let records = state
            .volumes()
            .get(name.as_str())
            .into_iter()
            .flat_map(|it| &it.backups);
        let mut lasts = records.filter_map(|record| record.last.as_ref());
        let last = lasts.find(|it| it.snapshot == snapshot.id && !it.warning.is_empty());
        last.map(|last| format!(". {}", warning!("{}", last.warning)))
    });
    let title = title(snapshot) + &warning.unwrap_or_default();
    let header = tokio_stream::once(Ok(rpc::chunks::header(&title, "")));
    Ok(Box::pin(
        header.chain(dump.map_err(failed_on(&session.node))),
    ))
}

/// Returns the snapshots of a repository that have a volume, or any if the name is empty. The oldest comes first.
pub(in crate::control) async fn read(
    control: &Leader,
    repository: &Repository,
    name: &str,
) -> Result<Vec<VolumeSnapshot>, Status> {
    let mut session = Session::nearest(control, repository).await?;
    let access = session.access.take().unwrap_or_default();
    let listed = session.client.list(access).await;
    let mut all = listed
        .map_err(failed_on(&session.node))?
        .into_inner()
        .snapshots;
    all.retain(|it| {
        it.parts
            .iter()
            .any(|part| name.is_empty() || part.name == name)
    });
    for snapshot in &mut all {
        snapshot.repository.clone_from(&repository.name);
    }
    Ok(all)
}

pub async fn list(
    control: &Control,
    mut request: ListSnapshotsRequest,
) -> Result<Snapshots, Status> {
    super::resolve_bind(control, &mut request.name);
    let chosen = |state: &State| match request.repository.as_str() {
        "" if state.repositories().is_empty() => Err(Refusal::first(
            message!("the cluster has no repository"; "run {command}" => any_repository_create()),
        )),
        "" => Ok(state.repositories().values().cloned().collect()),
        name => find(state, name).map(|repository| vec![repository]),
    };
    let repositories: Vec<_> = control.read(chosen).await??;
    let mut reply = Snapshots::default();
    // One at a time, since each needs memory for its key derivation.
    for repository in &repositories {
        match read(control, repository, &request.name).await {
            Ok(snapshots) => reply.snapshots.extend(snapshots),
            Err(status) if repositories.len() == 1 => return Err(status),
            Err(status) => reply.troubles.push(printable(status.message())),
        }
    }
    control
        .local
        .handle
        .read(|state| mark_growing(state, &mut reply.snapshots));
    reply.snapshots.sort_by_key(|snapshot| snapshot.at);
    Ok(reply)
}

/// Marks the logs that have no gap, and that a node keeps current. An idle database uploads nothing for minutes.
fn mark_growing(state: &State, snapshots: &mut [VolumeSnapshot]) {
    let growing = planner::findings::archives::growing(state);
    for log in snapshots
        .iter_mut()
        .flat_map(|snapshot| &mut snapshot.parts)
        .flat_map(|part| &mut part.log)
    {
        log.is_growing = log.until == log.last && growing.contains(&log.archive);
    }
}
