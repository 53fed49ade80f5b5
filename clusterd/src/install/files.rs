//! Replaces and removes installed files.

use anyhow::{Context, Result};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

/// Makes `path` a regular file with `content` and `mode`. Returns false if it already was.
///
/// The file is replaced by a rename: processes keep the old one, and a crash leaves one of the two whole.
///
/// # Errors
/// If the file can't be written.
pub fn replace(path: &Path, content: &[u8], mode: u32) -> Result<bool> {
    let is_current = path
        .symlink_metadata()
        .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o7777 == mode)
        && fs::read(path).is_ok_and(|old| old == content);
    if is_current {
        return Ok(false);
    }
    let write = || -> io::Result<()> {
        let folder = path.parent().ok_or(ErrorKind::InvalidInput)?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(folder)?;
        support::atomic_file::Options::DURABLE
            .mode(mode)
            .write(path, content)
    };
    write().with_context(|| format!("can't write {}", path.display()))?;
    Ok(true)
}

/// Removes `path` if it exists.
///
/// # Errors
/// If it can't be removed.
pub fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("can't remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_keep_the_old_file_and_an_equal_file_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("bin/program");
        assert!(replace(&path, b"old", 0o755).unwrap());
        assert!(!replace(&path, b"old", 0o755).unwrap());
        let reader = fs::File::open(&path).unwrap();
        assert!(replace(&path, b"new", 0o755).unwrap());
        assert_eq!(io::read_to_string(reader).unwrap(), "old");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path().join("bin")).unwrap().count(), 1);
    }
}
