//! Backups of the cluster's state to a repository. The leader's own node adds project files and images, and saves them.

use super::{Session, find, printable, reported};
use crate::ReplyStream;
use crate::backup::{self, Maker};
use crate::control::{Control, backups, spares};
use crate::refusal::propose_status;
use api::model::{BackupNote, ContainerSpec, Repository, short_snapshot};
use api::proto::{BackUpStateRequest, RepositoryReport, SaveStateInput, StateContent};
use api::state::State;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;
use zeroize::Zeroizing;

/// Bytes of the state in one message.
const CHUNK: usize = 256 << 10;
const DAY_MS: i64 = 86_400_000;

/// Makes a backup that no schedule removes.
pub async fn start(
    control: &Control,
    request: BackUpStateRequest,
) -> Result<ReplyStream<RepositoryReport>, Status> {
    let repository = control.read(|state| find(state, &request.repository));
    let (repository, own) = (repository.await??, control.clone());
    Ok(reported(control, |show| async move {
        let (note, report) = save(&own, &repository, 0, show).await?;
        backups::change(&own, report, |recovery| {
            recovery.by_hand = Some(note.clone())
        })
        .await
    }))
}

/// Makes a backup of the schedule, and removes all but its newest `keep`.
pub(crate) async fn save_scheduled(
    control: &Control,
    name: &str,
    keep: u32,
) -> Result<BackupNote, Status> {
    let repository = control.local.handle.read(|state| find(state, name))?;
    Ok(save(control, &repository, keep, drop).await?.0)
}

async fn save(
    control: &Control,
    repository: &Repository,
    keep: u32,
    show: impl FnMut(RepositoryReport),
) -> Result<(BackupNote, RepositoryReport), Status> {
    let mut session = Session::on(control, repository, control.local.id).await?;
    let maker = Maker::read(&control.local.handle, control.local.id).await;
    let maker = Arc::new(maker.map_err(|error| propose_status(error, false))?);
    let file = seal(control, &maker, &repository.secrets.passphrase).await?;
    let first = SaveStateInput {
        access: session.access.take(),
        content: Some(content(&maker, keep)),
        state: Bytes::new(),
    };
    let parts = (0..file.len()).step_by(CHUNK).map(|at| SaveStateInput {
        state: file.slice(at..file.len().min(at + CHUNK)),
        ..SaveStateInput::default()
    });
    let input = Vec::from_iter([first].into_iter().chain(parts));
    let call = session.client.save_state(tokio_stream::iter(input)).await;
    let report = session.follow(call, show).await?;
    let saved = report.saved.clone().unwrap_or_default();
    let snapshot = saved.snapshot.unwrap_or_default();
    let note = BackupNote {
        at: maker.at,
        node: control.local.id,
        path: short_snapshot(&snapshot.id).to_owned(),
        bytes: snapshot.bytes,
        revision: maker.tables.revision,
        repository: repository.name.clone(),
        warning: printable(&saved.warnings.join("; ")),
    };
    Ok((note, report))
}

/// Returns the verified backup file.
async fn seal(control: &Control, maker: &Arc<Maker>, passphrase: &str) -> Result<Bytes, Status> {
    let failed = |error: &dyn std::fmt::Display| Status::internal(error.to_string());
    let _one_at_a_time = control.backups.lock().await;
    let (sealing, passphrase) = (maker.clone(), Zeroizing::new(passphrase.to_owned()));
    let sealed = tokio::task::spawn_blocking(move || {
        let file = sealing.seal(&passphrase)?;
        Ok::<_, backup::MakeError>((backup::open(&file, &passphrase)?, file))
    });
    let sealed = sealed.await.map_err(|error| failed(&error))?;
    let (opened, file) = sealed.map_err(|error| failed(&error))?;
    let verified = maker.verify(opened, &control.scratch).await;
    verified.map_err(|error| failed(&error))?;
    Ok(file.into())
}

fn content(maker: &Maker, keep: u32) -> StateContent {
    let state = State::from_tables(maker.tables.clone());
    let templates = || state.services().values().flat_map(|it| it.templates());
    let digests = BTreeSet::from_iter(templates().flat_map(|it| it.project_digests()));
    let images = spares::unpublished(templates())
        .into_values()
        .map(|container| {
            (&ContainerSpec {
                image: container.image.clone(),
                pinned_image: container.pinned_image.clone(),
                ..ContainerSpec::default()
            })
                .into()
        });
    let mut earlier = state.cluster().into_iter().flat_map(|it| &it.recovery.made);
    StateContent {
        cluster: super::snapshots::cluster_of(&state),
        at: maker.at.0,
        digests: digests.into_iter().map(str::to_owned).collect(),
        images: images.collect(),
        keep,
        series_suffix: super::snapshots::series_suffix(&state),
        // A prune reads the trees of all snapshots, so only the first backup of a day does it.
        prune: (earlier.next_back()).is_some_and(|last| last.at.0 / DAY_MS != maker.at.0 / DAY_MS),
    }
}
