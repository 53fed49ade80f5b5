//! The operations, as the child process performs them.

mod archive;
mod backup;
mod blobs;
mod check;
mod failed_packs;
mod forget;
mod index;
mod open;
mod prune;
mod restore;
mod rotation;
mod snapshots;

use std::sync::Arc;
use std::time::Duration;

use rustic_core::{FileType, OpenStatus, Repository};
use serde::Serialize;
use serde_json::Value;

use crate::backend::Backend;
use crate::cipher::Cipher;
use crate::error::{ErrorKind, Result};
use crate::lock::{Locks, Mode};
use crate::request::{AnyOperation, Open, Request};
use crate::store::Store;

/// An open repository.
struct Session {
    repository: Repository<OpenStatus>,
    backend: Arc<Backend>,
    store: Arc<dyn Store>,
    cipher: Cipher,
    locks: Arc<Locks>,
    lock_wait: Duration,
}

impl Session {
    /// Returns another handle, because loading the index consumes one. Sends no request.
    fn reopen(&self) -> Result<Repository<OpenStatus>> {
        open::with_key(&self.backend, self.repository.key())
    }

    /// Returns the size of all files of one kind.
    fn bytes(&self, kind: FileType) -> Result<u64> {
        let files = self.store.list(kind.dirname())?;
        Ok(files.iter().map(|file| file.bytes).sum())
    }

    /// Keeps prunes away until the operation ends.
    fn lock(&self) -> Result<()> {
        (self.locks).acquire(&self.cipher, Mode::Shared, self.lock_wait)
    }

    /// Locks the repository unless it is read-only or full. A prune can then fail the operation,
    /// but can't falsify its result.
    fn lock_for_reading(&self) -> Result<()> {
        match self.lock() {
            Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::Storage) => {
                self.locks.release();
                Ok(())
            }
            result => result,
        }
    }
}

pub fn perform(
    mut request: Request<AnyOperation>,
    store: Arc<dyn Store>,
    locks: Arc<Locks>,
) -> Result<Value> {
    if let AnyOperation::Ship(ship) = &request.operation {
        let key = open::decode_key(&request.access.key)
            .ok_or_else(|| ErrorKind::Invalid.error("an upload of pieces needs the key"))?;
        return json(archive::ship(&*store, &Cipher::new(&key), ship)?);
    }
    if let AnyOperation::Exists(_) = request.operation {
        return json(!store.list(FileType::Key.dirname())?.is_empty());
    }
    // Deriving the key from the passphrase takes 128 MiB and half a second.
    let tests_passphrase = matches!(request.operation, AnyOperation::Open(_));
    if !tests_passphrase && open::is_passphrase_proved(&request.access, &*store)? {
        request.access.passphrase.0.clear();
    }
    let create = matches!(request.operation, AnyOperation::Open(Open { create: true }));
    let backend = Arc::new(Backend::new(store.clone(), locks.clone()));
    let (repository, opened) = open::open(&request.access, create, &store, &backend)?;
    let session = Session {
        cipher: Cipher::new(&repository.key()),
        repository,
        backend,
        store,
        locks: locks.clone(),
        lock_wait: request.lock_wait,
    };
    let output = match request.operation {
        AnyOperation::Open(_) if create => open::prove_writable(&session).and(json(opened)),
        AnyOperation::Open(_) => json(opened),
        AnyOperation::Backup(backup) => json(backup::backup(&session, backup)?),
        AnyOperation::List(filter) => json(snapshots::list(&session, &filter)?),
        AnyOperation::Restore(restore) => json(restore::restore(&session, &restore)?),
        AnyOperation::Forget(forget) => json(forget::forget(&session, &forget)?),
        AnyOperation::Check(check) => json(check::check(&session, &check)?),
        AnyOperation::ReadFile(read) => json(restore::read_file(&session, &read)?),
        AnyOperation::Prune(prune) => json(prune::prune(&session, &prune)?),
        AnyOperation::Ship(_) | AnyOperation::Exists(_) => unreachable!("it needs no session"),
        AnyOperation::LastPiece(last) => json(archive::last_piece(&session, &last.archive)?),
        AnyOperation::Fold(fold) => archive::fold(&session, &fold).and_then(json),
        AnyOperation::CatchUp(request) => json(archive::catch_up(&session, &request)?),
        AnyOperation::FetchLog(fetch) => json(archive::fetch(&session, &fetch)?),
    }?;
    locks.release();
    Ok(output)
}

fn json(output: impl Serialize) -> Result<Value> {
    serde_json::to_value(output).map_err(crate::error::damaged)
}
