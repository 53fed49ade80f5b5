//! Counts the disk space of a folder that may be changing.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Returns the bytes of a folder's content. Hard links share the size of their file, and other file systems and files that
/// vanish count nothing. Blocks.
#[must_use]
pub fn total(dir: &Path) -> u64 {
    walk(dir, |_, _| true).unwrap_or(0)
}

/// Does the same as [`total`], and calls `visit` with the parent and the bytes of each entry. Returns `None` as soon as that
/// returns false.
pub fn walk(dir: &Path, mut visit: impl FnMut(&Path, u64) -> bool) -> Option<u64> {
    let Ok(device) = fs::symlink_metadata(dir).map(|meta| meta.dev()) else {
        return Some(0);
    };
    let (mut total, mut left) = (0, vec![dir.to_owned()]);
    while let Some(dir) = left.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            let mut bytes = meta.blocks() * 512;
            match meta.is_dir() {
                true if meta.dev() == device => left.push(entry.path()),
                true => continue,
                false => bytes /= meta.nlink().max(1),
            }
            total += bytes;
            visit(&dir, bytes).then_some(())?;
        }
    }
    Some(total)
}
