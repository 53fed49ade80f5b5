//! Finds the containers that can write to some folders, and holds back the start of further ones.

use crate::cgroup;
use crate::client::{Runtime, STARTS_MAX, run_blocking};
use crate::containers::ContainerState;
use crate::error::{IoContext, Result};
use crate::oci;
use crate::written_folders::Folders;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::SemaphorePermit;

/// Longest wait for the starts in progress. All other starts of the node wait meanwhile.
const STARTS_WAIT: Duration = Duration::from_secs(5);

/// While it exists, containers that would mount its folders writably wait before they start.
#[derive(Debug)]
pub struct StartHold {
    runtime: Runtime,
    held: Arc<Held>,
}

#[derive(Debug)]
pub(crate) struct Held {
    folders: Folders,
    is_awaited: AtomicBool,
}

impl StartHold {
    /// Returns true once a container has had to wait for it.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.held.is_awaited.load(Ordering::Relaxed)
    }
}

impl Drop for StartHold {
    fn drop(&mut self) {
        let held = &self.runtime.0.held_folders;
        held.send_modify(|held| held.retain(|other| !Arc::ptr_eq(other, &self.held)));
    }
}

impl Runtime {
    /// Returns the running containers that have a writable mount in or above one of the folders.
    ///
    /// # Errors
    /// When a folder doesn't exist, or the mounts of a container can't be read.
    pub async fn writers(&self, folders: &[PathBuf]) -> Result<Vec<ContainerState>> {
        let folders = locate(folders).await?;
        let (runtime, containers) = (self.clone(), self.list().await?);
        run_blocking(move || {
            let mut writers = Vec::new();
            for container in containers {
                if runtime.is_writer(&container.id, &folders)? {
                    writers.push(container);
                }
            }
            Ok(writers)
        })
        .await
    }

    fn is_writer(&self, id: &str, folders: &Folders) -> Result<bool> {
        let Some(running) = self.running_if_any(id)? else {
            return Ok(false);
        };
        let first = running.init.exists().then_some(running.init.pid);
        // Other processes may outlive the first one for a moment.
        let others = std::iter::once_with(|| cgroup::processes(&running.cgroups)).flatten();
        for pid in first.into_iter().chain(others) {
            let found = folders.are_written_by(pid);
            if let Some(is_writer) =
                found.context(|| format!("container {id}: can't read its mounts"))?
            {
                return Ok(is_writer);
            }
        }
        Ok(false)
    }

    /// Holds back starts on the folders. Waits for the starts in progress, but not for one that hangs: ask
    /// [`Self::writers`] again after the work.
    ///
    /// # Errors
    /// When a folder doesn't exist.
    pub async fn hold_starts(&self, folders: &[PathBuf]) -> Result<StartHold> {
        let hold = StartHold {
            runtime: self.clone(),
            held: Arc::new(Held {
                folders: locate(folders).await?,
                is_awaited: AtomicBool::new(false),
            }),
        };
        let held = &self.0.held_folders;
        held.send_modify(|held| held.push(hold.held.clone()));
        let all = self.0.start_permits.acquire_many(STARTS_MAX as u32);
        drop(tokio::time::timeout(STARTS_WAIT, all).await);
        Ok(hold)
    }

    /// Waits until a container may start.
    pub(crate) async fn start_permit(
        &self,
        config: &oci::Spec,
    ) -> Result<Option<SemaphorePermit<'_>>> {
        let mut holds = self.0.held_folders.subscribe();
        loop {
            let held = holds.borrow_and_update().clone();
            if !held.is_empty() && would_write(config, held).await? {
                // The sender lives as long as the runtime.
                let _ = holds.changed().await;
                continue;
            }
            let permit = self.0.start_permits.acquire().await;
            if !holds.has_changed().unwrap_or(false) {
                return Ok(permit.ok());
            }
        }
    }
}

async fn would_write(config: &oci::Spec, held: Vec<Arc<Held>>) -> Result<bool> {
    let mounts = config.mounts().clone().unwrap_or_default();
    run_blocking(move || {
        held.iter().try_fold(false, |found, held| {
            let writes = held.folders.would_be_written_by(&mounts);
            let writes = writes.context(|| "can't read the mounts of the node".to_owned())?;
            held.is_awaited.fetch_or(writes, Ordering::Relaxed);
            Ok(found || writes)
        })
    })
    .await
}

async fn locate(folders: &[PathBuf]) -> Result<Folders> {
    let folders = folders.to_vec();
    run_blocking(move || {
        Folders::new(&folders).context(|| format!("can't find the mounts of {folders:?}"))
    })
    .await
}
