//! Keys of this manager's state, in one file beside it. The file is created when the node becomes a manager and removed
//! when it no longer is one.

use anyhow::{Context, Result, bail};
use api::model::{Role, UnlockKey};
use disk_encryption::{DataKey, KeyFile, KeyFileState, UnlockError};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Key file with its content, once it was read.
pub struct KeyStore {
    path: PathBuf,
    now: Mutex<Option<Arc<KeyFile>>>,
}

impl KeyStore {
    /// Creates it for a file that may not exist yet.
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            now: Mutex::default(),
        }
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<KeyFile>>> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the existing keys.
    ///
    /// # Errors
    /// If there are none, or they are locked or unreadable.
    pub fn existing(&self) -> Result<Arc<KeyFile>> {
        match self.look()? {
            Some(keys) => Ok(keys),
            None => bail!(
                "the key file {} is missing; restore it from a copy, or remove this node's identity and state and join again",
                self.path.display()
            ),
        }
    }

    /// Returns the existing keys, or creates them.
    ///
    /// # Errors
    /// If they are locked, unreadable, or can't be written.
    pub fn keys(&self) -> Result<Arc<KeyFile>> {
        if let Some(keys) = self.look()? {
            return Ok(keys);
        }
        let keys = Arc::new(KeyFile::create(&self.path)?);
        *self.lock() = Some(keys.clone());
        Ok(keys)
    }

    fn look(&self) -> Result<Option<Arc<KeyFile>>> {
        let mut now = self.lock();
        if now.is_none() {
            *now = match KeyFile::open(&self.path)? {
                KeyFileState::Missing => None,
                KeyFileState::Unlocked(keys) => Some(Arc::new(keys)),
                KeyFileState::Locked(_) => bail!(crate::control::locked()),
            };
        }
        Ok(now.clone())
    }

    /// Returns whether the unlock key is needed to read the keys.
    ///
    /// # Errors
    /// If the file is unreadable.
    pub fn is_locked(&self) -> Result<bool> {
        Ok(self.lock().is_none() && matches!(KeyFile::open(&self.path)?, KeyFileState::Locked(_)))
    }

    /// Decrypts the keys if they need the unlock key.
    ///
    /// # Errors
    /// If the unlock key is wrong or the file is unreadable.
    pub fn unlock(&self, key: &UnlockKey) -> Result<(), UnlockError> {
        let mut now = self.lock();
        if now.is_none()
            && let KeyFileState::Locked(locked) = KeyFile::open(&self.path)?
        {
            *now = Some(Arc::new(locked.unlock(key.bytes())?));
        }
        Ok(())
    }

    /// Returns the key that encrypts the private key of a node with this role.
    ///
    /// # Errors
    /// See [`KeyStore::keys`].
    pub fn seals(&self, role: Role) -> Result<Option<DataKey>> {
        Ok(match role {
            Role::Manager => Some(self.keys()?.data_key().clone()),
            Role::Worker => None,
        })
    }

    /// Deletes the keys, which nothing needs any more.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn forget(&self) -> Result<()> {
        *self.lock() = None;
        disk_encryption::remove(&self.path).context("the keys can't be deleted")
    }
}
