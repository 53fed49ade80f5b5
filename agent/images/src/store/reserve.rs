//! Disk space that is set aside, because removing an image from a full disk requires writing the index.

use std::fs::{self, File};
use std::path::Path;

const FILE: &str = "reserve";
/// Space for the folders and names that a removal creates, in bytes.
const MARGIN_BYTES: i64 = 64 << 10;

/// Sets space aside for a copy of the index, if the disk has room.
pub(super) fn allocate(dir: &Path) {
    let index_bytes =
        nix::sys::stat::stat(&dir.join(super::index::FILE)).map_or(0, |stat| stat.st_size);
    let file = File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(dir.join(FILE));
    if let Err(error) = file.and_then(|file| {
        Ok(nix::fcntl::posix_fallocate(
            file,
            0,
            index_bytes + MARGIN_BYTES,
        )?)
    }) {
        tracing::debug!(%error, "no space is set aside for the image index");
    }
}

/// Frees the space. Returns false if none was set aside.
pub(super) fn release(dir: &Path) -> bool {
    fs::remove_file(dir.join(FILE)).is_ok()
}
