//! Deletes the data that no snapshot uses, and cures damage.

use std::time::Duration;

use rustic_core::repofile::{SnapshotFile, SnapshotId};
use rustic_core::{FileType, PruneOptions, ReadBackend, RepairIndexOptions, WriteBackend};
use serde::Deserialize;
use serde_json::Value;

use super::index::{self, Verify};
use super::{Session, archive, blobs, check, failed_packs, snapshots};
use crate::backend::path_of;
use crate::child::{failure, progress};
use crate::error::{Result, damaged, lost};
use crate::lock::Mode;
use crate::request::{Phase, Prune, Pruned};

/// A prune that finds the repository in use for longer is left to a later run.
const LOCK_WAIT: Duration = Duration::from_mins(1);
/// Bounds the data that one round rewrites.
const REPACK_BYTES_MAX: u64 = 2 << 30;
/// Room for locks, and for the unused ends of blocks.
const SLACK_BYTES: u64 = 64 << 10;
/// Size of an empty header with its length.
const PACK_BYTES_MIN: u32 = 36;

pub(super) fn prune(session: &Session, request: &Prune) -> Result<Pruned> {
    lock(session)?;
    let named = request.remove.iter();
    let mut removed: Vec<_> =
        (named.map(|prefix| snapshots::find_id(session, prefix))).collect::<Result<_>>()?;
    removed.sort();
    removed.dedup();
    let bytes_before = session.bytes(FileType::Pack)?;
    session.repository.delete_snapshots(&removed)?;
    if request.remove_damaged {
        removed.extend(remove_damaged(session)?);
    }
    // Each round makes room for the next.
    let mut bytes_after = session.bytes(FileType::Pack)?;
    loop {
        delete_unused(session)?;
        let before = std::mem::replace(&mut bytes_after, session.bytes(FileType::Pack)?);
        if bytes_after >= before {
            break;
        }
    }
    Ok(Pruned {
        removed: removed.iter().map(|id| id.to_hex().to_string()).collect(),
        bytes_before,
        bytes_after,
    })
}

pub(super) fn lock(session: &Session) -> Result<()> {
    let wait = session.lock_wait.min(LOCK_WAIT);
    (session.locks).acquire(&session.cipher, Mode::Exclusive, wait)?;
    progress::begin(Phase::Pruning);
    Ok(())
}

/// Runs one round, which rewrites no more than the storage has room for.
pub(super) fn delete_unused(session: &Session) -> Result<()> {
    archive::remove_orphans(session)?;
    let repack_bytes = (make_room(session)? / 4 * 3).min(REPACK_BYTES_MAX);
    let mut options = PruneOptions::default();
    // Without locks, rustic_core only marks packs, in a way that restic doesn't read.
    options.instant_delete = true;
    options.max_repack = format!("{repack_bytes} B").parse()?;
    let damage = index::survey(session, Verify::Doubles)?.damage;
    let plan = (session.repository.prune_plan(&options))
        .map_err(|_| lost("no data was deleted, because a snapshot is unreadable or incomplete"))?;
    session.repository.prune(&options, plan)?;
    // The plan has proved that no snapshot needs the damaged files.
    if !damage.is_empty() {
        repair(session, Verify::Doubles)?;
    }
    failed_packs::clear(&*session.store)
}

/// Returns the room that is left beside a second copy of the index.
///
/// Without such room, deletes the unused packs before the index is rewritten. After a crash the
/// index then names missing packs, which backups ignore and the next prune removes.
fn make_room(session: &Session) -> Result<u64> {
    session.store.remove_drafts()?;
    let needed = session.bytes(FileType::Index)? * 5 / 4 + SLACK_BYTES;
    let room = || session.store.room().unwrap_or(u64::MAX);
    if room() < needed {
        let found = check::examine(session, Verify::Doubles)?;
        // An incomplete snapshot may need any pack.
        if found.damaged.is_empty() {
            let used = found.index.used.lock().expect("a panic ends the process");
            for id in session.backend.list(FileType::Pack)? {
                if !used.contains(&id) {
                    session.backend.remove(FileType::Pack, &id, false)?;
                }
            }
        }
    }
    Ok(room().saturating_sub(needed))
}

/// After a failure of the storage, the backend refuses all removals.
fn remove_damaged(session: &Session) -> Result<Vec<SnapshotId>> {
    for path in archive::damaged_pieces(session)? {
        session.store.remove(&path)?;
    }
    make_room(session)?;
    // The first repair finds the packs of lost index files, and the second one verifies them too.
    repair(session, Verify::Doubles)?;
    repair(session, Verify::All)?;
    let ids = check::examine(session, Verify::Doubles)?.damaged;
    for id in &ids {
        let content = session.backend.read_full(FileType::Snapshot, id)?;
        let json = session.cipher.open_file::<Value>(&content, u64::MAX);
        if json.is_some_and(|json| SnapshotFile::deserialize(json).is_err()) {
            return Err(damaged(format!(
                "the snapshot {id} is intact, but has an unknown format"
            )));
        }
    }
    session.repository.delete_snapshots(&ids)?;
    Ok(ids)
}

/// Replaces each damaged pack with its remains, and makes the index name exactly the stored packs.
fn repair(session: &Session, verify: Verify) -> Result<()> {
    let backend = &session.backend;
    for file in index::survey(session, verify)?.damage {
        if !file.remains.is_empty() {
            let path = path_of(file.kind, &file.id);
            let content = session.store.read(&path, None)?.unwrap_or_default();
            let mut opener = blobs::Opener::new(&session.cipher);
            if !file
                .remains
                .iter()
                .all(|blob| opener.open(blob, &content, 0).is_some())
            {
                return Err(damaged(format!("two readings of the file {path} differ")));
            }
            let sealed = file.remains.iter().map(|blob| {
                let range = blob.range.start as usize..blob.range.end as usize;
                blobs::SealedBlob {
                    id: blob.id,
                    content: content.slice(range),
                    plain_bytes: blob.plain_bytes,
                }
            });
            blobs::write_pack(session, file.blob_type, sealed.collect())?;
        }
        backend.remove(file.kind, &file.id, false)?;
    }
    backend.replace_index([].into());
    // rustic_core panics at a pack that is too short for a header.
    for (id, bytes) in backend.list_with_size(FileType::Pack)? {
        if bytes < PACK_BYTES_MIN {
            backend.remove(FileType::Pack, &id, false)?;
        }
    }
    // It warns of packs without a valid header. They stay outside the index, and so are deleted.
    let options = RepairIndexOptions::default();
    Ok(failure::tolerate_warnings(|| {
        session.repository.repair_index(&options, false)
    })?)
}
