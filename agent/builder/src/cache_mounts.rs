//! The folders of `RUN --mount=type=cache`.
//!
//! Each cache is `NAME/data`. The file `NAME/size` has its size after the last use, and the time of that use.

use crate::error::{Error, Result};
use crate::files;
use dockerfile::Mount;
use images::Digest;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio_util::sync::CancellationToken;

const DATA: &str = "data";
const SIZE: &str = "size";
/// Interval at which a waiting step checks for cancellation.
const CANCEL_CHECK: Duration = Duration::from_millis(100);

pub(crate) struct CacheMounts {
    dir: PathBuf,
    uses: Mutex<Vec<Use>>,
    released: Condvar,
}

#[derive(Clone, PartialEq)]
struct Use {
    dir: PathBuf,
    is_exclusive: bool,
}

/// The caches of a running step.
pub(crate) struct Lease<'a> {
    caches: &'a CacheMounts,
    uses: Vec<Use>,
}

impl CacheMounts {
    pub fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            uses: Mutex::default(),
            released: Condvar::new(),
        }
    }

    /// Waits until all caches are available. Takes them at once, so that two steps can't wait for each other.
    pub fn lease(&self, mounts: &[&Mount], cancel: &CancellationToken) -> Result<Lease<'_>> {
        let wanted = mounts.iter().map(|mount| Use {
            dir: self.dir_of(mount),
            is_exclusive: mount.locked,
        });
        let wanted: Vec<Use> = wanted.collect();
        let conflicts = |other: &Use| {
            wanted
                .iter()
                .any(|own| own.dir == other.dir && (own.is_exclusive || other.is_exclusive))
        };
        let mut uses = self.uses();
        while uses.iter().any(conflicts) {
            if cancel.is_cancelled() {
                return Err(Error::Cancelled);
            }
            (uses, _) = self
                .released
                .wait_timeout(uses, CANCEL_CHECK)
                .unwrap_or_else(PoisonError::into_inner);
        }
        for mount in mounts {
            let data = self.data(mount);
            if !data.exists() {
                fs::create_dir_all(&data)
                    .and_then(|()| {
                        files::set_access(
                            &data,
                            (mount.uid, mount.gid),
                            mount.mode.unwrap_or(0o755),
                        )
                    })
                    .map_err(Error::io("create", &data))?;
            }
        }
        uses.extend_from_slice(&wanted);
        Ok(Lease {
            caches: self,
            uses: wanted,
        })
    }

    /// Returns the folder to mount.
    pub fn data(&self, mount: &Mount) -> PathBuf {
        self.dir_of(mount).join(DATA)
    }

    /// Moves the least recently used caches beyond `bytes_max` to `trash`, unless they were used since `until`. Returns
    /// their size.
    pub fn evict(&self, bytes_max: u64, until: SystemTime, trash: &Path) -> Result<u64> {
        let uses = self.uses();
        let mut caches = Vec::new();
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            if uses.iter().all(|used| used.dir != entry.path()) {
                let file = entry.path().join(SIZE);
                let bytes = fs::read_to_string(&file)
                    .ok()
                    .and_then(|text| text.parse().ok());
                let used = file.metadata().and_then(|meta| meta.modified()).ok();
                caches.push((
                    used,
                    bytes.unwrap_or_else(|| disk_bytes(&entry.path())),
                    entry.file_name(),
                ));
            }
        }
        caches.sort();
        let (mut kept, mut freed) = (0, 0);
        for (used, bytes, name) in caches.into_iter().rev() {
            if kept + bytes < bytes_max || used > Some(until) {
                kept += bytes;
            } else {
                let dir = self.dir.join(&name);
                fs::rename(&dir, trash.join(name)).map_err(Error::io("remove", &dir))?;
                freed += bytes;
            }
        }
        Ok(freed)
    }

    fn dir_of(&self, mount: &Mount) -> PathBuf {
        let name = format!("{}:{}:{:?}:{}", mount.uid, mount.gid, mount.mode, mount.id);
        self.dir.join(Digest::of(name.as_bytes()).hex())
    }

    fn uses(&self) -> MutexGuard<'_, Vec<Use>> {
        self.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        for own in &self.uses {
            // Without the file, `evict` measures the cache.
            let _ = fs::write(own.dir.join(SIZE), disk_bytes(&own.dir).to_string());
            let mut uses = self.caches.uses();
            if let Some(at) = uses.iter().position(|other| other == own) {
                uses.swap_remove(at);
            }
        }
        self.caches.released.notify_all();
    }
}

/// Returns the disk space of a folder that may be changing.
fn disk_bytes(dir: &Path) -> u64 {
    let (mut bytes, mut folders) = (0, vec![dir.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            bytes += meta.blocks() * 512;
            if meta.is_dir() {
                folders.push(entry.path());
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_is_kept_while_in_use_or_within_the_limit() {
        let [dir, trash] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let caches = CacheMounts::new(dir.path().into());
        let evict = |bytes_max| {
            caches
                .evict(bytes_max, SystemTime::now(), trash.path())
                .unwrap()
        };
        let mount = Mount::parse("type=cache,target=/a,sharing=locked").unwrap();
        let cancel = CancellationToken::new();
        let lease = caches.lease(&[&mount], &cancel).unwrap();
        let file = caches.data(&mount).join("file");
        fs::write(&file, [1; 10_000]).unwrap();
        cancel.cancel();
        assert!(caches.lease(&[&mount], &cancel).is_err());
        evict(0);
        drop(lease);
        evict(1 << 30);
        assert!(file.exists());
        evict(0);
        assert!(!file.exists());
    }
}
