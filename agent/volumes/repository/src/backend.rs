//! The storage, by the kinds of a repository's files. rustic_core uses it too.
//!
//! Packs are written in the background. Each other change waits for them, so that no index refers to a pack that isn't
//! stored, and no pack is removed before its replacement is stored.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use rustic_core::{BytesList, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};

use crate::child::failure::{self, for_rustic};
use crate::cipher::id_of;
use crate::error::{ErrorKind, Result};
use crate::lock::Locks;
use crate::store::{CONFIG, Store};

/// Each upload holds a pack in memory.
const UPLOADS_MAX: usize = 3;
/// Packs of trees are fetched whole until they take this much, which saves a request per folder.
const TREE_CACHE_BYTES: usize = 48 << 20;

pub struct Backend {
    store: Arc<dyn Store>,
    locks: Arc<Locks>,
    uploads: Mutex<VecDeque<JoinHandle<()>>>,
    tree_packs: Mutex<HashMap<Id, Bytes>>,
    /// Replaces the stored file `config`.
    pub config: OnceLock<Bytes>,
    index: Mutex<HashMap<Id, Bytes>>,
}

pub fn path_of(kind: FileType, id: &Id) -> String {
    let name = id.to_hex();
    match kind {
        FileType::Config => CONFIG.to_owned(),
        FileType::Pack => format!("data/{}/{}", &name[..2], name.as_str()),
        _ => format!("{}/{}", kind.dirname(), name.as_str()),
    }
}

impl Backend {
    pub fn new(store: Arc<dyn Store>, locks: Arc<Locks>) -> Self {
        Self {
            store,
            locks,
            uploads: Mutex::default(),
            tree_packs: Mutex::default(),
            config: OnceLock::new(),
            index: Mutex::default(),
        }
    }

    /// Sets the content that the next reading of each of these index files returns.
    pub fn replace_index(&self, files: HashMap<Id, Bytes>) {
        *self.index.lock().expect("a panic ends the process") = files;
    }

    /// Writes a file under the hash of its content.
    pub fn save(&self, kind: FileType, content: Bytes) -> Result<Id> {
        let id = id_of(&content);
        self.permit(kind)?;
        self.store.write(&path_of(kind, &id), vec![content])?;
        Ok(id)
    }

    fn read(&self, kind: FileType, id: &Id) -> RusticResult<Option<Bytes>> {
        let replaced = match kind {
            FileType::Config => self.config.get().cloned(),
            FileType::Index => (self.index.lock().expect("a panic ends the process")).remove(id),
            _ => None,
        };
        match replaced {
            None => (self.store.read(&path_of(kind, id), None)).map_err(for_rustic),
            replaced => Ok(replaced),
        }
    }

    /// Returns once a file of this kind may be written or removed.
    fn permit(&self, kind: FileType) -> Result<()> {
        if kind != FileType::Pack {
            self.await_uploads();
            self.locks.confirm()?;
        }
        self.locks.check()?;
        failure::check()
    }

    /// Waits for the packs that are being written. A failed upload has recorded its failure.
    fn await_uploads(&self) {
        let mut uploads = self.uploads.lock().expect("a panic ends the process");
        uploads.drain(..).for_each(|upload| drop(upload.join()));
    }

    pub fn write(&self, kind: FileType, id: &Id, parts: Vec<Bytes>) -> Result<()> {
        self.permit(kind)?;
        let (store, path) = (self.store.clone(), path_of(kind, id));
        if kind == FileType::Config && store.read(CONFIG, None)?.is_some() {
            return Err(ErrorKind::Locked
                .error("another process has just created this repository: try again"));
        }
        if kind != FileType::Pack {
            return store.write(&path, parts);
        }
        let mut uploads = self.uploads.lock().expect("a panic ends the process");
        if uploads.len() == UPLOADS_MAX {
            drop(uploads.pop_front().map(JoinHandle::join));
        }
        uploads.push_back(thread::spawn(move || {
            if let Err(error) = store.write(&path, parts) {
                failure::record(error);
            }
        }));
        Ok(())
    }

    fn cached_tree_pack(&self, id: &Id) -> RusticResult<Option<Bytes>> {
        let mut packs = self.tree_packs.lock().expect("a panic ends the process");
        if !packs.contains_key(id)
            && packs.values().map(Bytes::len).sum::<usize>() < TREE_CACHE_BYTES
        {
            packs.insert(*id, self.read_full(FileType::Pack, id)?);
        }
        Ok(packs.get(id).cloned())
    }
}

/// Isn't recorded as a failure: a backup continues without its parent.
fn missing(kind: FileType, id: &Id) -> Box<RusticError> {
    let message = format!("the file {} is missing or too short", path_of(kind, id));
    RusticError::new(rustic_core::ErrorKind::Backend, message)
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        "the repository".to_owned()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        if kind == FileType::Config {
            let config = self.read(kind, &Id::default())?;
            let sized = |config: Bytes| (Id::default(), config.len() as u32);
            return Ok(config.map(sized).into_iter().collect());
        }
        let files = self.store.list(kind.dirname()).map_err(for_rustic)?;
        let named_by_id = files.iter().filter_map(|file| {
            let bytes = u32::try_from(file.bytes).unwrap_or(u32::MAX);
            Some((file.name.parse().ok()?, bytes))
        });
        Ok(named_by_id.collect())
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        self.read(kind, id)?.ok_or_else(|| missing(kind, id))
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        is_tree: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        let range = u64::from(offset)..u64::from(offset) + u64::from(length);
        let content = if is_tree && let Some(pack) = self.cached_tree_pack(id)? {
            let range = range.start as usize..range.end as usize;
            (range.end <= pack.len()).then(|| pack.slice(range))
        } else {
            (self.store.read(&path_of(kind, id), Some(range))).map_err(for_rustic)?
        };
        (content.filter(|content| content.len() == length as usize))
            .ok_or_else(|| missing(kind, id))
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        path_of(kind, id)
    }
}

impl WriteBackend for Backend {
    fn write_bytes(
        &self,
        kind: FileType,
        id: &Id,
        _is_tree: bool,
        content: BytesList,
    ) -> RusticResult<()> {
        self.write(kind, id, content.into_vec()).map_err(for_rustic)
    }

    fn remove(&self, kind: FileType, id: &Id, _is_tree: bool) -> RusticResult<()> {
        self.await_uploads();
        (self.permit(kind))
            .and_then(|()| self.store.remove(&path_of(kind, id)))
            .and_then(|()| self.locks.fill())
            .map_err(for_rustic)
    }
}
