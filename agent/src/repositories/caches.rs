//! The folders in which the repository's process keeps copies of a bucket's small files.

use crate::volumes::Volumes;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// Time without a change after which a repository's copies go.
const UNUSED_MAX: Duration = Duration::from_hours(48);

fn root(volumes: &Volumes) -> PathBuf {
    volumes.dir().with_file_name("repository-cache")
}

/// Returns the folder of the repository with this id.
pub(super) fn open(volumes: &Volumes, id: &str) -> Option<PathBuf> {
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    Some(root(volumes).join(id))
}

/// Removes the copies of each kind that has not changed for two days. Blocks.
pub(crate) fn collect(volumes: &Volumes) {
    for repository in fs::read_dir(root(volumes)).into_iter().flatten().flatten() {
        for kind in fs::read_dir(repository.path())
            .into_iter()
            .flatten()
            .flatten()
        {
            let changed_at = kind.metadata().and_then(|meta| meta.modified());
            if changed_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > UNUSED_MAX)) {
                // The next collection tries again.
                let _ = fs::remove_dir_all(kind.path());
            }
        }
    }
}
