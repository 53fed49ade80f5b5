//! Files of a container, running or not: copies, changes, and new images.

mod archive;
mod changes;

pub use archive::{FileStat, FileView};
pub use changes::Change;

use crate::error::blocking;
use crate::record::{Record, Status};
use crate::{Container, Engine, Error, Result};
use agent::shared::{BindMount, Files};
use images::{ImageId, TargetKind};
use nix::mount::{MntFlags, umount2};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Paths on which every container has a mount.
pub(crate) const MOUNT_POINTS: [&str; 6] = [
    "/dev",
    "/proc",
    "/sys",
    "/etc/hosts",
    "/etc/hostname",
    "/etc/resolv.conf",
];

/// Files that the node creates: one by which programs detect that they run in a container, and a link to the list of mounts.
const ADDED_FILES: [&str; 2] = ["/.dockerenv", "/etc/mtab"];

impl Engine {
    /// Mounts a container's image, and opens its volumes. The caller holds the lock.
    pub(crate) async fn mount(&self, container: &Container) -> Result<Files> {
        let (record, dir, parts) = (
            container.record(),
            container.dir.clone(),
            self.parts.clone(),
        );
        let is_in_use = Arc::strong_count(&container.file_users) > 1;
        blocking(move || {
            let rootfs =
                images::mount_rootfs(&parts.images.get(&record.image_id)?, &dir.image_mount())?;
            let launch = record.launch(&dir);
            let mut files = launch.reopen_files(rootfs, &parts.volumes, is_in_use)?;
            mark_non_recursive(&mut files.mounts, &record);
            Ok(files)
        })
        .await
    }

    /// Opens a container's files. Includes volumes and binds if `with_mounts` is true.
    pub async fn files(&self, container: &Container, with_mounts: bool) -> Result<FileView> {
        let _lock = container.lock().await?;
        let (record, rootfs) = (with_files(container)?, container.dir.rootfs());
        let is_running = record.state.status.has_process();
        let end = self.unmount_plugins_later(container);
        let mut mounts = match is_running {
            true => binds_of(&self.runtime().config(container.runtime_id())?),
            false => self.mount(container).await?.mounts,
        };
        mounts.retain(|_| with_mounts);
        mark_non_recursive(&mut mounts, &record);
        let user = container.file_users.clone();
        blocking(move || {
            if !is_running {
                create_mount_points(&rootfs, &mounts)?;
            }
            mounts.push(bind(
                rootfs.clone(),
                "/".into(),
                record.config.spec.read_only,
            ));
            mounts.sort_by_key(|mount| Path::new(&mount.target).components().count());
            Ok(FileView {
                record,
                rootfs,
                mounts,
                _user: user,
                _end: end,
            })
        })
        .await
    }

    /// Unmounts a container's volumes of plugins after the result is dropped, unless the container runs then.
    fn unmount_plugins_later(&self, container: &Container) -> tokio::sync::oneshot::Sender<()> {
        let (end, ended) = tokio::sync::oneshot::channel();
        let (engine, id) = (self.clone(), container.id.clone());
        support::task::spawn(async move {
            let _ = ended.await;
            if let Ok(container) = engine.find(&id)
                && let Ok(_lock) = container.lock().await
                && !container.status().has_process()
                && Arc::strong_count(&container.file_users) == 1
            {
                engine.unmount_plugins(&id).await;
            }
        });
        end
    }

    /// Returns the paths in which a container differs from its image.
    pub async fn changes(&self, container: &Container) -> Result<Vec<(PathBuf, Change)>> {
        let (record, upper, images) = (
            with_files(container)?,
            container.dir.upper(),
            self.parts.images.clone(),
        );
        blocking(move || {
            changes::list(&upper, &images.get(&record.image_id)?.layers)
                .map_err(Error::io("read", &upper))
        })
        .await
    }

    /// Makes an unnamed image of a container's files, with `config` as its config file.
    pub async fn commit(
        &self,
        container: &Container,
        config: serde_json::Value,
        pause: bool,
    ) -> Result<ImageId> {
        let _lock = container.lock().await?;
        let (record, upper, images) = (
            with_files(container)?,
            container.dir.upper(),
            self.parts.images.clone(),
        );
        // A paused task would fail its health checks.
        let pause = pause && record.state.status == Status::Running && !record.is_task();
        let is_paused = pause && self.runtime().set_paused(&container.id, true).is_ok();
        let commit = move || {
            Ok(images.commit_without(
                Some(images.get(&record.image_id)?.id),
                upper.exists().then_some(&upper),
                &[&MOUNT_POINTS[..], &ADDED_FILES[..]].concat(),
                config,
            )?)
        };
        let image = blocking(commit).await;
        // A container that was just ending has no cgroup to thaw.
        if is_paused
            && let Err(error) = self.runtime().set_paused(&container.id, false)
            && self
                .runtime()
                .processes(&container.id)
                .is_ok_and(|pids| !pids.is_empty())
        {
            return Err(error.into());
        }
        image.inspect(|_| self.publish(container, "commit", &[]))
    }
}

/// Returns the record of a container whose files exist.
fn with_files(container: &Container) -> Result<Arc<Record>> {
    let record = container.record();
    match record.has_files() {
        true => Ok(record),
        false => Err(Error::Conflict(format!(
            "container {} is a task that has ended, so only its log is left; keep files in a volume",
            record.name
        ))),
    }
}

/// Unmounts the image of a stopped container and keeps its changes: each mount of the node slows down the start of all
/// containers. The caller holds the lock.
pub(crate) async fn unmount(container: &Container) {
    if Arc::strong_count(&container.file_users) == 1 {
        let rootfs = container.dir.rootfs();
        // A mount that is busy stays until the next end or the removal.
        let _ = support::task::spawn_blocking(move || umount2(&rootfs, MntFlags::UMOUNT_NOFOLLOW))
            .await;
    }
}

fn mark_non_recursive(mounts: &mut [BindMount], record: &Record) {
    for mount in mounts {
        if record.config.non_recursive.contains(&mount.target) {
            mount.options = &["bind"];
        }
    }
}

fn bind(source: PathBuf, target: String, read_only: bool) -> BindMount {
    BindMount {
        source,
        target,
        read_only,
        options: &[],
    }
}

fn binds_of(config: &runtime::oci::Spec) -> Vec<BindMount> {
    let binds = config
        .mounts()
        .iter()
        .flatten()
        .filter(|mount| mount.typ().as_deref() == Some("bind"))
        .filter(|mount| !mount.destination().starts_with("/sys/fs/cgroup"));
    let binds = binds.filter_map(|mount| {
        let read_only = mount
            .options()
            .iter()
            .flatten()
            .any(|option| option == "ro");
        Some(bind(
            mount.source().clone()?,
            mount.destination().to_str()?.to_owned(),
            read_only,
        ))
    });
    binds.collect()
}

/// Creates each mount point in the file system that will contain it.
fn create_mount_points(rootfs: &Path, mounts: &[BindMount]) -> Result<()> {
    for mount in mounts {
        let target = Path::new(&mount.target);
        let others = mounts.iter().filter(|other| other.target != mount.target);
        let covering = others.filter_map(|other| {
            Some((
                other.source.as_path(),
                target.strip_prefix(&other.target).ok()?,
            ))
        });
        let (root, path) = covering
            .min_by_key(|(_, below)| below.components().count())
            .unwrap_or((rootfs, target));
        let kind = if mount.source.is_dir() {
            TargetKind::Dir
        } else {
            TargetKind::File
        };
        images::create_mount_target(root, path, kind, &|_| false)?;
    }
    Ok(())
}
