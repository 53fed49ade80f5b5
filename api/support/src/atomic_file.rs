//! Replaces a file as a whole or not at all: writes a draft beside it, and renames that.
//!
//! Writes to one path must not overlap, because they share the draft. The next write replaces a draft that a crash has left.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Replaces a file, and waits until the change is on disk.
///
/// # Errors
/// Fails like [`Options::write`].
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    Options::DURABLE.write(path, content)
}

/// Renames a file or folder whose content is on disk, and waits until its new name is too.
///
/// # Errors
/// If the rename or the sync fails.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_name(to)
}

/// Waits until the name of a new or renamed file or folder is on disk.
///
/// # Errors
/// If its parent can't be opened or synced.
pub fn sync_name(path: &Path) -> io::Result<()> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty());
    sync(&File::open(folder.unwrap_or(Path::new(".")))?)
}

/// Waits until a file or folder is on disk. Succeeds on the network file systems that have no such call for folders.
///
/// # Errors
/// If the disk fails.
pub fn sync(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTSUP)) => Ok(()),
        synced => synced,
    }
}

/// Returns the path of a file's draft.
#[must_use]
pub fn draft_of(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

/// Settings of a write.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct Options {
    mode: Option<u32>,
    is_durable: bool,
    reads_back: bool,
}

impl Options {
    /// Waits until file and folder are on disk.
    pub const DURABLE: Self = Self {
        mode: None,
        is_durable: true,
        reads_back: false,
    };
    /// Doesn't wait for the disk, so the file may be empty after a power loss.
    pub const UNTIL_REBOOT: Self = Self {
        is_durable: false,
        ..Self::DURABLE
    };

    /// Gives the file this mode from its first byte on, whatever the umask is.
    pub const fn mode(mut self, mode: u32) -> Self {
        self.mode = Some(mode);
        self
    }

    /// Compares the draft with the content before it replaces the file.
    pub const fn read_back(mut self) -> Self {
        self.reads_back = true;
        self
    }

    /// Replaces a file, or creates it in an existing folder.
    ///
    /// # Errors
    /// If a step fails. The file is then unchanged and the draft removed, unless only the sync of the folder failed.
    pub fn write(self, path: &Path, content: &[u8]) -> io::Result<()> {
        let draft = draft_of(path);
        let replaced = self
            .write_draft(&draft, content)
            .and_then(|()| fs::rename(&draft, path));
        // Frees the space, which matters on a full disk. The first error is reported.
        replaced.inspect_err(|_| drop(fs::remove_file(&draft)))?;
        if self.is_durable {
            sync_name(path)?;
        }
        Ok(())
    }

    fn write_draft(self, draft: &Path, content: &[u8]) -> io::Result<()> {
        let mut file = match self.mode {
            None => File::create(draft)?,
            Some(mode) => {
                // Another process may have an earlier draft open. If it stays, the next call fails.
                let _ = fs::remove_file(draft);
                let file = File::options()
                    .write(true)
                    .create_new(true)
                    .mode(mode)
                    .open(draft)?;
                file.set_permissions(Permissions::from_mode(mode))?;
                file
            }
        };
        file.write_all(content)?;
        if self.is_durable {
            file.sync_all()?;
        }
        match self.reads_back && fs::read(draft)? != content {
            true => Err(io::Error::other(
                "the file was read back with other content",
            )),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_of_a_crash_passes_on_neither_content_nor_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        fs::write(draft_of(&path), "longer than the content").unwrap();
        Options::DURABLE.mode(0o600).write(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!draft_of(&path).exists());
    }

    #[test]
    fn a_failed_write_keeps_the_file_and_leaves_no_draft() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        write(&path, b"old").unwrap();
        std::os::unix::fs::symlink("/dev/full", draft_of(&path)).unwrap();
        let error = write(&path, b"new").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
