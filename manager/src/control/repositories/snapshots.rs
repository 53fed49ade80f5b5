//! Lists the snapshots of volumes. They are read from the repositories, so they may be those of another cluster.

use super::{Session, find, printable};
use crate::control::Control;
use crate::control::volumes::failed_on;
use crate::refusal::Refusal;
use api::model::Repository;
use api::proto::{ListSnapshotsRequest, Snapshots, VolumeSnapshot};
use api::state::State;
use tonic::Status;

/// Returns the name of this cluster in snapshots.
pub(super) fn cluster_of(state: &State) -> String {
    let id = state.cluster().map(|cluster| cluster.id.to_string());
    id.unwrap_or_default()
}

/// Returns the snapshots of a repository that have a volume, or any if the name is empty. The oldest comes first.
pub(super) async fn read(
    control: &Control,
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

pub async fn list(control: &Control, request: ListSnapshotsRequest) -> Result<Snapshots, Status> {
    let chosen = |state: &State| match request.repository.as_str() {
        "" if state.repositories().is_empty() => Err(Refusal::first(
            "the cluster has no repository; run `clusterctl repository create`",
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
    reply.snapshots.sort_by_key(|snapshot| snapshot.at);
    Ok(reply)
}
