//! Key derivation from a passphrase with Argon2id. The cost parameters are part of the file, so that later versions can
//! raise them.

use api::model::BackupSchedule;
use api::proto::BackupKdf;
use argon2::{Algorithm, Argon2, Params, Version};
use std::sync::{Mutex, PoisonError};
use zeroize::Zeroizing;

/// Minimum length of a passphrase, characters.
pub const PASSPHRASE_MIN: usize = 8;
/// Cost of RFC 9106's second recommended option: 64 MiB, three passes.
const MEMORY_KIB: u32 = 64 * 1024;
const PASSES: u32 = 3;
const LANES: u32 = 1;
/// Maximum memory that a file may demand. The parameters are read before the file is authenticated.
const MEMORY_KIB_MAX: u32 = 1024 * 1024;
const PASSES_MAX: u32 = 16;
const SALT: usize = 16;

/// Key of a backup file.
pub type Key = Zeroizing<[u8; 32]>;

/// Returns the parameters for a new file.
pub fn fresh() -> BackupKdf {
    BackupKdf {
        salt: rand::random::<[u8; SALT]>().to_vec().into(),
        memory_kib: MEMORY_KIB,
        passes: PASSES,
        lanes: LANES,
    }
}

/// Derives the key, which takes a good part of a second and 64 MiB. Returns `None` for parameters that no version
/// writes.
pub fn derive(passphrase: &str, kdf: &BackupKdf) -> Option<Key> {
    if kdf.memory_kib > MEMORY_KIB_MAX || kdf.passes > PASSES_MAX || kdf.lanes > 4 {
        return None;
    }
    let params = Params::new(kdf.memory_kib, kdf.passes, kdf.lanes, Some(32)).ok()?;
    let mut key = Key::default();
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into(passphrase.as_bytes(), &kdf.salt, key.as_mut_slice())
        .ok()?;
    Some(key)
}

/// The key of the latest backup to a repository. Such backups follow each release, so they share a key as scheduled ones do.
#[derive(Default)]
pub struct KeyCache(Mutex<Option<DerivedKey>>);

#[derive(Clone)]
pub struct DerivedKey {
    passphrase: Zeroizing<String>,
    pub kdf: BackupKdf,
    pub key: Key,
}

impl KeyCache {
    /// Returns a key for the passphrase, and derives one unless the previous call had the same passphrase.
    ///
    /// Returns `None` if two derivations differ. A key that faulty memory has changed would make the backups unreadable.
    pub fn get(&self, passphrase: &str) -> Option<DerivedKey> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cached
            .as_ref()
            .is_none_or(|cached| *cached.passphrase != passphrase)
        {
            let kdf = fresh();
            let key = derive(passphrase, &kdf)?;
            if derive(passphrase, &kdf)? != key {
                return None;
            }
            *cached = Some(DerivedKey {
                passphrase: Zeroizing::new(passphrase.to_owned()),
                kdf,
                key,
            });
        }
        cached.clone()
    }
}

/// Returns a schedule for this passphrase. Blocks for as long as the key derivation takes.
pub fn schedule_for(
    passphrase: &Zeroizing<String>,
    every_ms: u64,
    keep: u32,
    dir: String,
) -> Option<BackupSchedule> {
    let kdf = fresh();
    let key = derive(passphrase, &kdf)?;
    Some(BackupSchedule {
        every_ms,
        keep,
        dir,
        salt: kdf.salt.to_vec(),
        memory_kib: kdf.memory_kib,
        passes: kdf.passes,
        lanes: kdf.lanes,
        key: key.to_vec(),
        repository: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_key_serves_only_its_passphrase() {
        let cache = KeyCache::default();
        let first = cache.get("first").unwrap();
        assert_eq!(cache.get("first").unwrap().kdf, first.kdf);
        let second = cache.get("second").unwrap();
        assert_eq!(derive("second", &second.kdf), Some(second.key));
    }
}
