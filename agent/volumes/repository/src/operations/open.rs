//! Opens a repository, or creates one.

use std::sync::Arc;
use std::time::Duration;

use rustic_core::repofile::{KeyFile, MasterKey};
use rustic_core::{
    ConfigOptions, Credentials, FileType, Id, KeyOptions, OpenStatus, Repository,
    RepositoryBackends, RepositoryOptions,
};

use super::Session;
use crate::backend::{Backend, path_of};
use crate::child::progress::ByteCounter;
use crate::cipher::{Cipher, id_of};
use crate::error::{ErrorKind, Result, damaged, wrong_passphrase};
use crate::lock::Mode;
use crate::request::{Access, Opened, Secret};
use crate::store::{CONFIG, Store};

/// Half of restic's default, because a backup holds the open pack and those of its uploads in memory.
pub(super) const PACK_BYTES: u32 = 8 << 20;

/// Content of [`Opened::key`]. Releases before 0.6.0 write and read only the master key.
#[derive(serde::Serialize, serde::Deserialize)]
struct StoredKey {
    #[serde(flatten)]
    master: MasterKey,
    /// ID of the file in `keys/` that the passphrase has opened.
    key_file: Option<Id>,
}

pub fn open(
    access: &Access,
    may_create: bool,
    store: &Arc<dyn Store>,
    backend: &Arc<Backend>,
) -> Result<(Repository<OpenStatus>, Opened)> {
    let location = &access.location;
    let credentials = match &*access.passphrase.0 {
        "" => Credentials::Masterkey(decode_key(&access.key).filter(|_| !may_create).ok_or_else(
            || ErrorKind::Invalid.error("the passphrase of a repository must not be empty"),
        )?),
        passphrase => Credentials::Password(passphrase.to_owned()),
    };
    let closed = closed(backend)?;
    let created = store.read(CONFIG, None)?.is_none();
    let repository = if !created {
        closed.open(&credentials).map_err(|error| match credentials {
            Credentials::Masterkey(_) => ErrorKind::NoRepository.error(format!(
                "the file `config` at {location} is damaged or belongs to another repository: bring the repository back"
            )),
            Credentials::Password(_) => error.into(),
        })?
    } else if may_create && access.id.is_empty() {
        create(closed, &**store, &access.passphrase.0)?
    } else {
        let cure = match location.starts_with("s3:") {
            true => "check the bucket and the prefix",
            false => "check the path, and that its disk is mounted on this node",
        };
        let message = format!("there is no repository at {location}: {cure}");
        return Err(ErrorKind::NoRepository.error(message));
    };
    let id = repository.config().id.to_hex().to_string();
    if !access.id.is_empty() && access.id != id {
        return Err(ErrorKind::NoRepository.error(format!(
            "{location} holds the repository {id:.8} instead of {:.8}: bring that one back, or add this one as a new repository",
            access.id
        )));
    }
    let stored = StoredKey {
        master: repository.key(),
        key_file: repository.key_id().map(|id| *id),
    };
    let key = Secret(serde_json::to_string(&stored).expect("a key is valid JSON"));
    // The stored settings stay: those of restic's repositories would make packs large and growing.
    let mut config = repository.config().clone();
    config.datapack_size = Some(PACK_BYTES);
    config.datapack_growfactor.get_or_insert(0);
    config.treepack_growfactor.get_or_insert(0);
    let _ = (backend.config).set(Cipher::new(&repository.key()).seal_file(&config));
    let region = store.found_region().unwrap_or_default();
    Ok((
        with_key(backend, repository.key())?,
        Opened {
            id,
            created,
            key,
            region,
        },
    ))
}

/// Returns true if the key file that the passphrase has opened is still intact, so that the stored key can replace the passphrase.
///
/// Without this test, backups would continue although nobody could open them after the loss of the cluster.
pub(super) fn is_passphrase_proved(access: &Access, store: &dyn Store) -> Result<bool> {
    if access.passphrase.0.is_empty() {
        return Ok(false);
    }
    let Ok(StoredKey {
        key_file: Some(id), ..
    }) = serde_json::from_str(&access.key.0)
    else {
        return Ok(false);
    };
    let content = store.read(&path_of(FileType::Key, &id), None)?;
    Ok(content.is_some_and(|content| id_of(&content) == id))
}

fn closed(backend: &Arc<Backend>) -> Result<Repository<()>> {
    Ok(Repository::new_with_progress(
        &RepositoryOptions::default().no_cache(true),
        &RepositoryBackends::new(backend.clone(), None),
        ByteCounter,
    )?)
}

pub fn with_key(backend: &Arc<Backend>, key: MasterKey) -> Result<Repository<OpenStatus>> {
    Ok(closed(backend)?.open(&Credentials::Masterkey(key))?)
}

pub(super) fn decode_key(text: &Secret) -> Option<MasterKey> {
    let key: MasterKey = serde_json::from_str(&text.0).ok()?;
    ([&key.encrypt, &key.mac.k, &key.mac.r].map(Vec::len) == [32, 16, 16]).then_some(key)
}

fn create(
    closed: Repository<()>,
    store: &dyn Store,
    passphrase: &str,
) -> Result<Repository<OpenStatus>> {
    store.create()?;
    for folder in ["snapshots", "index", "data"] {
        if !store.list(folder)?.is_empty() {
            return Err(ErrorKind::Damaged.error(format!(
                "the location has files in {folder}/ but no file `config`: bring that file back, or choose an empty location"
            )));
        }
    }
    let credentials = match leftover_key(store, passphrase)? {
        Some(key) => Credentials::Masterkey(key),
        None => Credentials::Password(passphrase.to_owned()),
    };
    let mut config = ConfigOptions::default();
    config.set_datapack_size = format!("{PACK_BYTES} B").parse().ok();
    config.set_datapack_growfactor = Some(0);
    config.set_treepack_growfactor = Some(0);
    Ok(closed.init(&credentials, &KeyOptions::default(), &config)?)
}

/// Returns the key of an interrupted creation. A second key with the same passphrase would make
/// it a matter of chance which one opens.
fn leftover_key(store: &dyn Store, passphrase: &str) -> Result<Option<MasterKey>> {
    let Some(file) = store.list("keys")?.pop() else {
        return Ok(None);
    };
    let path = format!("keys/{}", file.name);
    let content = store.read(&path, None)?.unwrap_or_default();
    let file: KeyFile =
        serde_json::from_slice(&content).map_err(|_| damaged(format!("{path} is no key")))?;
    let key = file.key_from_password(&passphrase);
    let mut master = MasterKey::new();
    (master.encrypt, master.mac.k, master.mac.r) = key.map_err(|_| wrong_passphrase())?.to_keys();
    Ok(Some(master))
}

/// Writes, lists and removes a lock.
pub(super) fn prove_writable(session: &Session) -> Result<()> {
    match (session.locks).acquire(&session.cipher, Mode::Shared, Duration::ZERO) {
        Err(error) if error.kind != ErrorKind::Locked => Err(error),
        _ => session.locks.try_release(),
    }
}
