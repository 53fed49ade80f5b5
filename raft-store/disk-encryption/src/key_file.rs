//! The file that holds a manager's data key, encrypted (wrapped) with a wrapping key. The wrapping key is stored in the
//! same file, or, with autolock, derived from the unlock key, which is on no manager's disk.
//!
//! ```text
//! FILE       the key file, replaced as a whole
//! FILE.new   new content while it is written, removed after a crash
//! ```
//!
//! The data key never changes, so encrypted files stay readable; a new unlock key only wraps it again. The file records
//! the version of the autolock setting that it follows, so that a manager that replays its log ignores older settings.

use crate::format::{self, Content, ReadError, WrappingKey, derive_wrapping_key};
use crate::{DataKey, KEY};
use message::Command;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use zeroize::Zeroizing;

/// A key file whose data key is decrypted.
pub struct KeyFile {
    path: PathBuf,
    data_key: DataKey,
    setting: Mutex<Setting>,
}

/// Autolock setting that the file follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Setting {
    version: u64,
    needs_unlock_key: bool,
}

/// A key file that needs the unlock key.
pub struct LockedKeyFile {
    path: PathBuf,
    content: Content,
}

/// State of a key file on disk.
pub enum KeyFileState {
    /// There is no file.
    Missing,
    /// The data key is available.
    Unlocked(KeyFile),
    /// The unlock key is needed.
    Locked(LockedKeyFile),
}

/// Error of unlocking a key file.
#[derive(Debug, thiserror::Error)]
pub enum UnlockError {
    /// The data key is wrapped with another unlock key.
    #[error(
        "this key doesn't fit, and it is no typing error: it takes the unlock key that was in force when this manager last ran. \
         That is the one that {command} shows on a manager that runs, or, if this one was down at `unlock-key --rotate`, the one \
         from before that",
        command = Command::unlock_key()
    )]
    WrongKey,
    /// The file can't be read.
    #[error(transparent)]
    Damaged(#[from] io::Error),
}

impl std::fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for LockedKeyFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LockedKeyFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

fn path_error(error: io::Error, action: &str, path: &Path) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("can't {action} {}: {error}", path.display()),
    )
}

fn damaged(path: &Path, why: &str) -> io::Error {
    let text = format!(
        "the key file {} is damaged: {why}; put it back from a copy, or remove this manager's state and join the \
         cluster again, or restore a backup",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    let above = above.unwrap_or(Path::new("."));
    File::open(above)
        .and_then(|dir| dir.sync_all())
        .map_err(|e| path_error(e, "sync", above))
}

/// Replaces a file as a whole. Overwrites the former content before its space is freed, as far as a disk supports that,
/// because it may contain an outdated key.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let before = OpenOptions::new().write(true).open(path).ok();
    let private = support::atomic_file::Options::DURABLE.mode(0o600);
    private
        .write(path, bytes)
        .map_err(|error| path_error(error, "write", path))?;
    if let Some(before) = before {
        wipe(before).map_err(|e| path_error(e, "overwrite the former content of", path))?;
    }
    Ok(())
}

/// Overwrites a file's content with zeros.
fn wipe(mut file: File) -> io::Result<()> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(0);
    file.write_all(&vec![0; length.min(1 << 16)])?;
    file.sync_all()
}

/// Overwrites and removes a key file. A missing file is fine.
///
/// # Errors
/// When the disk fails.
pub fn remove(path: &Path) -> io::Result<()> {
    let file = match OpenOptions::new().write(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(path_error(error, "remove", path)),
    };
    fs::remove_file(path).map_err(|e| path_error(e, "remove", path))?;
    sync_parent(path)?;
    wipe(file).map_err(|e| path_error(e, "overwrite the content of", path))
}

impl KeyFile {
    /// Opens a key file.
    ///
    /// # Errors
    /// When the file can't be read, is damaged, or has a newer format.
    pub fn open(path: &Path) -> io::Result<KeyFileState> {
        match fs::remove_file(support::atomic_file::draft_of(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(path_error(
                    error,
                    "remove",
                    &support::atomic_file::draft_of(path),
                ));
            }
            _ => {}
        }
        let bytes = match fs::read(path) {
            Ok(bytes) => Zeroizing::new(bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(KeyFileState::Missing);
            }
            Err(error) => return Err(path_error(error, "read", path)),
        };
        let content = format::read(bytes).map_err(|error| match error {
            ReadError::Damaged(why) => damaged(path, why),
            ReadError::Newer(newer) => io::Error::new(
                io::ErrorKind::Unsupported,
                format!(
                    "the key file {} has format {newer}, this clusterd reads up to {}; upgrade clusterd",
                    path.display(),
                    format::FORMAT
                ),
            ),
        })?;
        let locked = LockedKeyFile {
            path: path.to_owned(),
            content,
        };
        match locked.content.wrapping_key.clone() {
            Some(wrapping_key) => locked
                .decrypt(&wrapping_key, false)
                .map(KeyFileState::Unlocked),
            None => Ok(KeyFileState::Locked(locked)),
        }
    }

    /// Creates a file with a new data key. It needs no unlock key yet.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn create(path: &Path) -> io::Result<Self> {
        let data_key = DataKey::random();
        let wrapping_key = Zeroizing::new(rand::random());
        replace(path, &format::write(&data_key, 0, &wrapping_key, true)?)?;
        Ok(Self {
            path: path.to_owned(),
            data_key,
            setting: Mutex::new(Setting {
                version: 0,
                needs_unlock_key: false,
            }),
        })
    }

    /// Returns the key that the manager's files are encrypted with.
    #[must_use]
    pub fn data_key(&self) -> &DataKey {
        &self.data_key
    }

    /// Returns whether the next start needs the unlock key.
    #[must_use]
    pub fn needs_unlock_key(&self) -> bool {
        self.setting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .needs_unlock_key
    }

    /// Follows an autolock setting of the cluster: wraps the data key with its unlock key, or stores the wrapping key
    /// if there is none. Ignores a setting that is not newer than the current one. Returns whether the file was
    /// written.
    ///
    /// # Errors
    /// When the disk fails. The file then has the old or the new content.
    pub fn follow(&self, version: u64, unlock_key: Option<&[u8; KEY]>) -> io::Result<bool> {
        let mut setting = self.setting.lock().unwrap_or_else(PoisonError::into_inner);
        if version <= setting.version {
            return Ok(false);
        }
        let wrapping_key = match unlock_key {
            Some(unlock_key) => derive_wrapping_key(unlock_key),
            None => Zeroizing::new(rand::random()),
        };
        let needs_unlock_key = unlock_key.is_some();
        let bytes = format::write(&self.data_key, version, &wrapping_key, !needs_unlock_key)?;
        replace(&self.path, &bytes)?;
        *setting = Setting {
            version,
            needs_unlock_key,
        };
        Ok(true)
    }
}

impl LockedKeyFile {
    fn decrypt(&self, wrapping_key: &WrappingKey, needs_unlock_key: bool) -> io::Result<KeyFile> {
        let data_key = self.content.unwrap(wrapping_key);
        let data_key =
            data_key.ok_or_else(|| damaged(&self.path, "its data key can't be decrypted"))?;
        let version = self.content.version;
        Ok(KeyFile {
            path: self.path.clone(),
            data_key,
            setting: Mutex::new(Setting {
                version,
                needs_unlock_key,
            }),
        })
    }

    /// Decrypts the data key with the unlock key.
    ///
    /// # Errors
    /// When the unlock key is another one, or the file is damaged.
    pub fn unlock(&self, unlock_key: &[u8; KEY]) -> Result<KeyFile, UnlockError> {
        let wrapping_key = derive_wrapping_key(unlock_key);
        if !self.content.is_wrapped_with(&wrapping_key) {
            return Err(UnlockError::WrongKey);
        }
        Ok(self.decrypt(&wrapping_key, true)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn temporary() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("raft.key");
        (dir, path)
    }

    fn open(path: &Path) -> KeyFile {
        match KeyFile::open(path).unwrap() {
            KeyFileState::Unlocked(file) => file,
            _ => panic!("unexpected state of the key file"),
        }
    }

    fn locked(path: &Path) -> LockedKeyFile {
        match KeyFile::open(path).unwrap() {
            KeyFileState::Locked(locked) => locked,
            _ => panic!("unexpected state of the key file"),
        }
    }

    #[test]
    fn the_unlock_key_can_be_set_replaced_and_removed() {
        let (_dir, path) = temporary();
        assert!(matches!(
            KeyFile::open(&path).unwrap(),
            KeyFileState::Missing
        ));
        let file = KeyFile::create(&path).unwrap();
        let id = file.data_key().id();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(
            (open(&path).data_key().id(), open(&path).needs_unlock_key()),
            (id, false)
        );

        assert!(file.follow(1, Some(&[1; KEY])).unwrap());
        assert!(file.needs_unlock_key());
        let locked_file = locked(&path);
        assert!(matches!(
            locked_file.unlock(&[2; KEY]),
            Err(UnlockError::WrongKey)
        ));
        let file = locked_file.unlock(&[1; KEY]).unwrap();
        assert_eq!((file.data_key().id(), file.needs_unlock_key()), (id, true));

        // After a rotation the former unlock key is refused.
        assert!(file.follow(2, Some(&[2; KEY])).unwrap());
        assert!(matches!(
            locked(&path).unlock(&[1; KEY]),
            Err(UnlockError::WrongKey)
        ));
        let file = locked(&path).unlock(&[2; KEY]).unwrap();

        // A replayed log repeats older settings.
        for (version, unlock) in [(0, None), (1, Some([1; KEY])), (2, None)] {
            assert!(!file.follow(version, unlock.as_ref()).unwrap());
        }
        assert_eq!(locked(&path).unlock(&[2; KEY]).unwrap().data_key().id(), id);

        assert!(file.follow(3, None).unwrap());
        assert_eq!(
            (open(&path).data_key().id(), open(&path).needs_unlock_key()),
            (id, false)
        );
    }

    #[test]
    fn former_content_is_overwritten_and_an_unfinished_file_is_removed() {
        let (dir, path) = temporary();
        let file = KeyFile::create(&path).unwrap();
        let former = fs::read(&path).unwrap();
        let other_name = dir.path().join("kept");
        fs::hard_link(&path, &other_name).unwrap();
        file.follow(1, Some(&[1; KEY])).unwrap();
        assert_eq!(fs::read(&other_name).unwrap(), vec![0; former.len()]);
        fs::write(support::atomic_file::draft_of(&path), "half").unwrap();
        locked(&path);
        assert!(!support::atomic_file::draft_of(&path).exists());
        fs::remove_file(&other_name).unwrap();
        fs::hard_link(&path, &other_name).unwrap();
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert!(!path.exists() && fs::read(&other_name).unwrap() == vec![0; former.len()]);
    }

    #[test]
    fn damage_is_not_reported_as_a_wrong_key() {
        let (_dir, path) = temporary();
        KeyFile::create(&path)
            .unwrap()
            .follow(1, Some(&[1; KEY]))
            .unwrap();
        let whole = fs::read(&path).unwrap();
        for at in (0..whole.len()).filter(|at| *at != 8) {
            let mut bad = whole.clone();
            bad[at] ^= 1;
            fs::write(&path, bad).unwrap();
            let error = KeyFile::open(&path).map(|_| ()).unwrap_err().to_string();
            assert!(error.contains("raft.key is damaged"), "byte {at}: {error}");
        }
        let mut later = whole;
        later[8] += 1;
        fs::write(&path, later).unwrap();
        let error = KeyFile::open(&path).map(|_| ()).unwrap_err().to_string();
        assert!(error.contains("upgrade clusterd"), "{error}");
    }

    #[test]
    fn a_failed_write_keeps_the_former_content() {
        let (dir, path) = temporary();
        let file = KeyFile::create(&path).unwrap();
        // The temporary file can't be created.
        fs::create_dir(support::atomic_file::draft_of(&path)).unwrap();
        assert!(file.follow(1, Some(&[1; KEY])).is_err());
        fs::remove_dir(support::atomic_file::draft_of(&path)).unwrap();
        assert!(!file.needs_unlock_key() && !open(&path).needs_unlock_key());
        drop(dir);
    }
}
