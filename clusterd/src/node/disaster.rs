//! The steps that a restore from a repository adds to one from a file.

use super::Node;
use super::recover::{Steps, say};
use agent::StateSnapshot;
use anyhow::{Result, anyhow, bail};
use api::model::{ContainerSpec, Repository, Timestamp};
use api::proto::RestoreSource;
use api::state::State;
use manager::recovery::Restored;
use std::collections::BTreeSet;
use tonic::Status;

/// A snapshot of the state, and the repository that has it.
pub(super) struct Source {
    repository: Repository,
    snapshot: StateSnapshot,
    /// Time whose releases and data the stacks get.
    at: Option<Timestamp>,
    /// The original cluster still runs.
    pub is_rehearsal: bool,
}

fn plain(status: Status) -> anyhow::Error {
    anyhow!("{}", status.message())
}

/// Fails if an image that no registry has is not on this machine.
async fn check_images(node: &Node, containers: &[ContainerSpec]) -> Result<()> {
    for container in containers {
        if let Some(pinned) = &container.pinned_image
            && pinned.digest.is_none()
            && node.local.images.local(&pinned.id).await?.is_none()
        {
            bail!(
                "the backup lacks the image {} of that time; choose another time, or restore without --at",
                container.image
            );
        }
    }
    Ok(())
}

/// Returns the ids of the images that the services and the releases of a restored state use.
fn image_ids(restored: &Restored) -> BTreeSet<String> {
    let state = State::from_tables(restored.fresh.tables.clone());
    let released = state
        .released_specs()
        .chain(state.removed_specs())
        .map(|spec| spec.template.container.clone());
    released
        .chain(restored.containers())
        .filter_map(|container| container.pinned_image)
        .map(|pinned| pinned.id)
        .collect()
}

impl Source {
    /// Finds the snapshot, and returns it with its backup file.
    pub async fn open(
        node: &Node,
        source: RestoreSource,
        cluster: &str,
        steps: &Steps,
    ) -> Result<(Self, Vec<u8>)> {
        say(steps, "reading the repository").await;
        let mut repository = Repository::try_from(source.repository.unwrap_or_default())?;
        let state_dir = &node.local.paths.state;
        let found = StateSnapshot::find(repository.clone(), (cluster, &source.snapshot), state_dir);
        let snapshot = found.await.map_err(plain)?;
        repository.id.clone_from(&snapshot.repository);
        repository.secrets.key.clone_from(&snapshot.key);
        if !snapshot.region.is_empty() {
            repository.region.clone_from(&snapshot.region);
        }
        let file = snapshot.state().await.map_err(plain)?;
        Ok((
            Self {
                repository,
                snapshot,
                at: source.at.map(Timestamp),
                is_rehearsal: source.is_rehearsal,
            },
            file,
        ))
    }

    /// Puts project files and images on this machine, and makes the volumes of `restored` wait for their data.
    pub async fn prepare(self, node: &Node, restored: &mut Restored, steps: &Steps) -> Result<()> {
        let returned = self
            .at
            .map(|at| restored.return_to(at, &self.snapshot.volumes, rpc::now()))
            .transpose()?;
        say(steps, "restoring project files").await;
        self.snapshot.restore_files().await.map_err(plain)?;
        say(steps, "restoring images").await;
        // The images arrive without names, and no leader lists them yet, so the garbage collection would remove them.
        let retention = node.local.engine.volumes().retention();
        retention.keep_images(image_ids(restored));
        let containers = restored.containers();
        let loaded = self
            .snapshot
            .restore_images(&node.local.images, &containers);
        if let Some(problem) = loaded.await.map_err(plain)? {
            say(
                steps,
                &format!(
                    "going on without the images of earlier releases: {}",
                    problem.message()
                ),
            )
            .await;
        }
        if returned.is_some() {
            check_images(node, &containers).await?;
        }
        let silent = if self.is_rehearsal {
            restored.former_nodes()
        } else {
            say(steps, "checking which workers are left").await;
            restored.silent_workers().await
        };
        restored.await_data(
            &self.repository,
            &self.snapshot.volumes,
            &silent,
            rpc::now(),
        )?;
        if let Some(returned) = &returned {
            restored.await_data_of(returned, rpc::now())?;
            for line in &returned.lines {
                say(steps, line).await;
            }
        }
        if self.is_rehearsal {
            for service in restored.rehearse(rpc::now())? {
                let text = format!(
                    "leaving out service {}: it {}",
                    service.name, service.reason
                );
                say(steps, &text).await;
            }
        }
        Ok(())
    }
}
