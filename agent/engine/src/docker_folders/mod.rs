//! Fills the folder that containers get in place of `/var/lib/docker`, while one of them has mounted it.
//!
//! ```text
//! containers/ID/ID-json.log                    a copy of the log in Docker's format, for log collectors
//! image/overlay2/layerdb/mounts/ID/mount-id    the name of the writable layer, for cAdvisor
//! overlay2/NAME/diff                           a link to that layer
//! ```
//!
//! cAdvisor reads the last two below `DockerRootDir`, so the state directory has links to them.

mod json_log;

use crate::{Container, Engine};
use agent::shared::{Owner, TaskDir};
use api::model::{ContainerSpec, DockerFolder, MountSource};
use json_log::JsonLog;
use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

/// Interval at which new output is copied.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time after the last user's end until the copies are removed. A collector that restarts sooner reads no line twice.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// Maximum wait for a start in progress.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const MOUNTS: &str = "image/overlay2/layerdb/mounts";

/// State of the folder.
#[derive(Default)]
pub(crate) struct DockerFolders {
    /// True while a task keeps the folder current.
    is_active: AtomicBool,
    content: Mutex<Content>,
}

#[derive(Default)]
struct Content {
    /// Last time at which a container used the folder.
    used_at: Option<Instant>,
    /// Copies of the logs by the containers' ids; `None` for other drivers than `json-file`.
    logs: BTreeMap<String, Option<JsonLog>>,
}

impl DockerFolders {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Engine {
    /// Prepares the folder for a container that is about to start. Blocks.
    pub(crate) fn provide_docker_folders(&self, dir: &TaskDir, spec: &ContainerSpec) {
        let is_user = self.uses_docker_folders(spec);
        if is_user {
            let mut content = self.docker_folders.content();
            content.used_at = Some(Instant::now());
            self.update_docker_folders(&mut content);
            self.keep_docker_folders();
        }
        if self.docker_folders.is_active.load(Ordering::Relaxed) {
            log_error(add_layer(&self.volumes().docker_root(), dir));
        }
    }

    /// Waits until the start of the container with this full id is complete. cAdvisor inspects a container as soon as its
    /// cgroup exists, and never again if it doesn't run then.
    pub async fn wait_for_start(&self, id: &str) {
        if !self.docker_folders.is_active.load(Ordering::Relaxed)
            || Owner::of_folder(id) != Some(Owner::Engine)
        {
            return;
        }
        let file = self
            .volumes()
            .docker_root()
            .join(MOUNTS)
            .join(id)
            .join("mount-id");
        let Ok(runtime_id) = fs::read_to_string(file) else {
            return;
        };
        let is_starting = || {
            !self
                .find(id)
                .is_ok_and(|container| container.status().has_process())
                && self.runtime().config(&runtime_id).is_ok()
        };
        let end = Instant::now() + START_TIMEOUT;
        while is_starting() && Instant::now() < end {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Keeps the folder current if a running container with these settings uses it.
    pub(crate) fn follow_docker_folders(&self, spec: &ContainerSpec) {
        if self.uses_docker_folders(spec) {
            self.keep_docker_folders();
        }
    }

    /// Continues a folder that an earlier clusterd has filled.
    pub(crate) fn resume_docker_folders(&self) {
        if self.volumes().docker_root().join(MOUNTS).exists() {
            self.keep_docker_folders();
        }
    }

    fn uses_docker_folders(&self, spec: &ContainerSpec) -> bool {
        spec.mounts.iter().any(|mount| match &mount.source {
            MountSource::Bind(path) => {
                // The folder of the volumes needs no copies.
                matches!(
                    DockerFolder::at(path),
                    Some(DockerFolder::Root | DockerFolder::Containers)
                ) && self.volumes().docker_folder(path).is_some()
            }
            _ => false,
        })
    }

    /// Starts the task that updates the folder, unless it runs.
    fn keep_docker_folders(&self) {
        if self.docker_folders.is_active.swap(true, Ordering::Relaxed) {
            return;
        }
        let engine = self.clone();
        support::task::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let engine = engine.clone();
                let round =
                    support::task::spawn_blocking(move || engine.update_or_clear_docker_folders());
                if !round.await.unwrap_or(false) {
                    return;
                }
            }
        });
    }

    /// Returns false once the folder is unused and cleared.
    fn update_or_clear_docker_folders(&self) -> bool {
        let mut content = self.docker_folders.content();
        let is_user = |container: &Arc<Container>| {
            let record = container.record();
            record.state.status.is_active() && self.uses_docker_folders(&record.config.spec)
        };
        if content.used_at.is_none() || self.containers().iter().any(is_user) {
            content.used_at = Some(Instant::now());
        }
        if content.used_at.is_some_and(|at| at.elapsed() < KEPT_FOR) {
            self.update_docker_folders(&mut content);
            return true;
        }
        self.docker_folders
            .is_active
            .store(false, Ordering::Relaxed);
        *content = Content::default();
        log_error(clear(&self.volumes().docker_root()));
        false
    }

    fn update_docker_folders(&self, content: &mut Content) {
        let (root, containers) = (self.volumes().docker_root(), self.containers());
        let mut known = std::mem::take(&mut content.logs);
        for container in &containers {
            let mut log = known.remove(&container.id).unwrap_or_else(|| {
                log_error(add_layer(&root, &container.dir));
                let driver = &container.record().config.spec.logging.driver;
                matches!(driver.as_str(), "" | "json-file")
                    .then(|| JsonLog::new(&root.join("containers"), &container.id))
            });
            if let Some(log) = &mut log {
                log_error(log.update(&container.dir.log()));
            }
            content.logs.insert(container.id.clone(), log);
        }
        for id in names(&root.join(MOUNTS)).filter(|id| !content.logs.contains_key(id)) {
            let layer = fs::read_to_string(root.join(MOUNTS).join(&id).join("mount-id"))
                .unwrap_or_default();
            // A task is listed only after its start.
            if !layer.is_empty() && !self.dir(&layer).image_mount().exists() {
                let parts = [(MOUNTS, &id), ("containers", &id), ("overlay2", &layer)];
                log_error(
                    parts
                        .iter()
                        .try_for_each(|(folder, name)| remove(root.join(folder).join(name))),
                );
            }
        }
    }
}

/// Adds the files that name a container's writable layer.
fn add_layer(root: &Path, dir: &TaskDir) -> io::Result<()> {
    let (mount, layer) = (
        root.join(MOUNTS).join(dir.container_id()),
        root.join("overlay2").join(dir.name()),
    );
    if mount.join("mount-id").exists() {
        return Ok(());
    }
    fs::create_dir_all(&mount)?;
    fs::create_dir_all(&layer)?;
    // Relative, so that the links also work in a container that mounts the node's root somewhere.
    link(
        format!("../../../containers/{}/root/upper", dir.name()),
        layer.join("diff"),
    )?;
    for name in ["image", "overlay2"] {
        link(below(root, name), root.with_file_name(name))?;
    }
    fs::write(mount.join("mount-id"), dir.name())
}

/// Removes all copies. The folders that containers mount stay.
fn clear(root: &Path) -> io::Result<()> {
    let containers = root.join("containers");
    names(&containers).try_for_each(|id| remove(containers.join(id)))?;
    for name in ["overlay2", "image"] {
        let link = root.with_file_name(name);
        if link
            .read_link()
            .is_ok_and(|target| target == Path::new(&below(root, name)))
        {
            fs::remove_file(link)?;
        }
        remove(root.join(name))?;
    }
    Ok(())
}

/// Returns the path of a folder in `root`, relative to the state directory.
fn below(root: &Path, name: &str) -> String {
    format!("{}/{name}", root.file_name().unwrap_or_default().display())
}

fn names(dir: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok())
}

fn link(target: String, path: PathBuf) -> io::Result<()> {
    match symlink(target, path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Removes a folder or a link, if it exists.
fn remove(path: PathBuf) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn log_error(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "can't update the folder that stands for /var/lib/docker");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clearing_keeps_folders_that_have_the_names_of_the_links() {
        let state = tempfile::tempdir().unwrap();
        let (root, own) = (state.path().join("root"), state.path().join("image/photo"));
        fs::create_dir_all(&own).unwrap();
        link(below(&root, "overlay2"), state.path().join("overlay2")).unwrap();
        clear(&root).unwrap();
        assert!(own.exists());
        assert!(!state.path().join("overlay2").is_symlink());
    }
}
