//! Backups of the cluster's state to a repository. The leader's own node adds project files and images, and saves them.

use crate::backup::{self, Maker};
use crate::jobs::spares;
use crate::leader::Leader;
use crate::leader::repositories::Session;
use crate::statuses::propose_status;
use api::model::{BackupNote, ContainerSpec, Repository, short_snapshot};
use api::proto::{RepositoryReport, SaveStateInput, StateContent};
use api::state::State;
use api::text::printable;
use bytes::Bytes;
use planner::repositories::{cluster_of, series_suffix};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;
use zeroize::Zeroizing;

/// Bytes of the state in one message.
const CHUNK: usize = 256 << 10;
const DAY_MS: i64 = 86_400_000;

/// Number of the backups after releases that stay. Each has the earlier releases too.
const KEPT_AFTER_RELEASES: u32 = 3;

/// Backups with a common retention.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    Manual,
    Scheduled { keep: u32 },
    AfterRelease,
}

/// Makes a backup, and removes the old ones of its series.
pub(crate) async fn save(
    leader: &Leader,
    repository: &Repository,
    series: Series,
    show: impl FnMut(RepositoryReport),
) -> Result<(BackupNote, RepositoryReport), Status> {
    let mut session = Session::on(leader, repository, leader.local.id).await?;
    let maker = Maker::read(&leader.local.handle, leader.local.id).await;
    let maker = Arc::new(maker.map_err(|error| propose_status(error, false))?);
    let file = seal(leader, &maker, &repository.secrets.passphrase).await?;
    let first = SaveStateInput {
        access: session.access.take(),
        content: Some(content(&maker, series)),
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
        node: leader.local.id,
        path: short_snapshot(&snapshot.id).to_owned(),
        bytes: snapshot.bytes,
        revision: maker.tables.revision,
        repository: repository.name.clone(),
        warning: printable(&saved.warnings.join("; ")),
    };
    Ok((note, report))
}

/// Returns the verified backup file.
async fn seal(leader: &Leader, maker: &Arc<Maker>, passphrase: &str) -> Result<Bytes, Status> {
    let failed = |error: &dyn std::fmt::Display| Status::internal(error.to_string());
    let _one_at_a_time = leader.backups.lock().await;
    let sealing = maker.clone();
    let passphrase = Zeroizing::new(passphrase.to_owned());
    let keys = leader.backup_key.clone();
    let sealed = support::task::spawn_blocking(move || {
        let derived = keys
            .get(&passphrase)
            .ok_or_else(|| backup::MakeError::Seal("no key can be made".into()))?;
        let file = sealing.seal_with(derived.kdf, &derived.key)?;
        Ok::<_, backup::MakeError>((backup::seal::open_with(&file, &derived.key)?, file))
    });
    let sealed = sealed.await.map_err(|error| failed(&error))?;
    let (opened, file) = sealed.map_err(|error| failed(&error))?;
    let verified = maker.verify(opened, &leader.scratch).await;
    verified.map_err(|error| failed(&error))?;
    Ok(file.into())
}

/// Returns the name and the build of a container's image.
fn image_of(container: &ContainerSpec) -> api::proto::ContainerSpec {
    let image = ContainerSpec {
        image: container.image.clone(),
        pinned_image: container.pinned_image.clone(),
        ..ContainerSpec::default()
    };
    (&image).into()
}

fn content(maker: &Maker, series: Series) -> StateContent {
    let state = State::from_tables(maker.tables.clone());
    let templates = || state.services().values().flat_map(|it| it.templates());
    let digests = BTreeSet::from_iter(templates().flat_map(|it| it.project_digests()));
    let images = spares::unpublished(templates());
    let past: Vec<_> = state
        .released_specs()
        .chain(state.removed_specs())
        .map(|spec| &spec.template)
        .collect();
    let past_digests: BTreeSet<&str> = past
        .iter()
        .flat_map(|template| template.project_digests())
        .collect();
    let mut past_images = spares::unpublished(past.into_iter());
    past_images
        .retain(|key, container| container.pinned_image.is_some() && !images.contains_key(key));
    let mut earlier = state.cluster().into_iter().flat_map(|it| &it.recovery.made);
    StateContent {
        cluster: cluster_of(&state),
        at: maker.at.0,
        past_digests: past_digests
            .difference(&digests)
            .map(ToString::to_string)
            .collect(),
        digests: digests.into_iter().map(str::to_owned).collect(),
        images: images.into_values().map(image_of).collect(),
        past_images: past_images.into_values().map(image_of).collect(),
        keep: match series {
            Series::Manual => 0,
            Series::Scheduled { keep } => keep,
            Series::AfterRelease => KEPT_AFTER_RELEASES,
        },
        is_after_release: series == Series::AfterRelease,
        series_suffix: series_suffix(&state),
        // A prune reads the trees of all snapshots, so only the first backup of a day does it.
        prune: series != Series::AfterRelease
            && (earlier.next_back()).is_some_and(|last| last.at.0 / DAY_MS != maker.at.0 / DAY_MS),
    }
}
