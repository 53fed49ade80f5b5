//! Volumes of an image whose path is inside a named volume, such as PostgreSQL's `/var/lib/postgresql/data` in a volume at
//! `/var/lib/postgresql`. A task keeps those files in the named volume, where backups, moves and standbys find them. All
//! functions block.

use super::directory::{create_parent, data_path, open_or_create, remove_all};
use super::seed::{find_seed, is_empty};
use super::slots::SlotDir;
use super::{VolumeError, VolumeRecord, Volumes, in_root};
use api::model::{Mount, covering_volume};
use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;
use support::atomic_file;

/// Directory beside a volume's files, in which a folder is prepared before its rename.
const SCRATCH: &str = "_inner";
/// The same for files that are set aside.
const HIDDEN: &str = "_hidden";

impl Volumes {
    /// Returns the volumes of an image that a task keeps outside its named volumes.
    pub(crate) fn uncovered(&self, mounts: &[Mount], image_volumes: &[String]) -> Vec<String> {
        let is_plain = |name| self.record(name).is_none_or(|record| record.is_plain());
        let is_covered =
            |path: &str| covering_volume(mounts, path).is_some_and(|(_, name)| is_plain(name));
        let others = image_volumes.iter().filter(|path| !is_covered(path));
        others.cloned().collect()
    }

    /// Provides the folder for an image's volume at `target` in the open volume that covers it. The folder gets the files
    /// that the slot's last task kept outside, or else those of the image.
    pub(super) fn provide_inner(
        &self,
        mounts: &[Mount],
        target: &str,
        (slot, rootfs): (&SlotDir, &Path),
    ) -> Result<(), VolumeError> {
        let Some((mount, name)) = covering_volume(mounts, target) else {
            return Ok(());
        };
        let inside = Path::new(target).strip_prefix(&mount.target);
        let inside = inside.unwrap_or(Path::new(""));
        let is_normal = !inside.components().any(|it| it == Component::ParentDir);
        let parts = inside.parent().zip(inside.file_name());
        let Some((parent, last)) = parts.filter(|_| is_normal) else {
            return Ok(());
        };
        // Containers can place links in the volume.
        let (root, parent) = (self.mountpoint(name), parent.to_string_lossy());
        let parent = in_root::resolve(&root, &parent).or_else(|_| {
            images::create_dir_in(&root, &Path::new("/").join(&*parent))
                .map_err(io::Error::other)?;
            in_root::resolve(&root, &parent)
        });
        let parent = parent.map_err(VolumeError::io(name, "create", Path::new(target)))?;
        let place = in_root::proc_path(&parent).join(last);
        self.locked(name, || {
            let failed = || VolumeError::io(name, "fill", Path::new(target));
            let has_files = match fs::symlink_metadata(&place) {
                Ok(meta) if meta.is_dir() => !is_empty(&place).map_err(failed())?,
                Ok(_) => return Ok(()),
                Err(_) => false,
            };
            let set_aside = |files: &Path| {
                // With the volume's layout, the copy can be put back, and a link stays inside it.
                let dir = self.dir_of(name).join(HIDDEN);
                let to = data_path(&dir).join(inside);
                create_parent(name, &dir)?;
                let created = to.parent().map_or(Ok(()), fs::create_dir_all);
                (created.and_then(|()| atomic_file::rename(files, &to))).map_err(failed())?;
                let reason =
                    format!("older files at {target}, which the image declares as a volume");
                self.rename_aside((name, rpc::now()), &dir, VolumeRecord::default(), &reason)
            };
            let mut outside = slot.last_files(target);
            // A slot keeps its files on a node that its service has left since.
            let is_older = |it: &mut PathBuf| has_files && last_change(it) <= last_change(&place);
            if let Some(older) = outside.take_if(is_older)
                && last_change(&older).is_some()
                && let Err(error) = set_aside(&older)
            {
                tracing::warn!(%error, "the older files stay in {}", older.display());
            }
            let seed = || {
                find_seed(rootfs, target).filter(|it| {
                    !has_files && (!place.exists() || is_empty(it).is_ok_and(|is| !is))
                })
            };
            let Some(files) = outside.clone().or_else(seed) else {
                return match fs::create_dir(&place) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                    created => created.map_err(failed()),
                };
            };
            if has_files {
                set_aside(&place)?;
            }
            // A copy, because a release without the named volume may return.
            let scratch = self.dir_of(name).join(SCRATCH);
            remove_all(name, &scratch)?;
            // Without room for it, the files themselves move.
            let copy = open_or_create(name, &scratch, Some(&files), || Ok(()))
                .or_else(|error| outside.ok_or(error))?;
            atomic_file::rename(&copy, &place).map_err(failed())?;
            remove_all(name, &scratch)
        })
    }
}

/// Returns the latest time of modification of the files below a directory. Follows no link.
fn last_change(dir: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(dir).ok()?.flatten();
    let times = entries.filter_map(|entry| match entry.metadata().ok()? {
        meta if meta.is_dir() => last_change(&entry.path()),
        meta => meta.modified().ok(),
    });
    times.max()
}
