//! Hashes blobs, and stores the new ones in packs: compressed, encrypted and listed in the index.

use std::collections::HashSet;
use std::mem;
use std::num::NonZeroU32;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustic_core::repofile::{BlobType, IndexFile, SnapshotSummary};
use rustic_core::{FileType, Id};
use zstd::bulk::Compressor;

use super::POISONED;
use super::queue::{PlainBlob, Queue};
use crate::child::failure;
use crate::cipher::id_of;
use crate::error::{ErrorKind, Result, damaged};
use crate::operations::Session;
use crate::operations::blobs::{self, Opener, SealedBlob};
use crate::operations::index::Index;
use crate::operations::open::PACK_BYTES;

const PACK_BLOBS_MAX: usize = 10_000;
const INDEX_BLOBS_MAX: usize = 20_000;
/// Time after which a full pack is followed by an index file. An interrupted backup loses the uploads since its last index file.
const INDEX_INTERVAL: Duration = Duration::from_mins(5);

pub struct Packer<'a> {
    session: &'a Session,
    index: &'a Index<'a>,
    /// `None` if the repository stores no compressed blobs.
    compression_level: Option<i32>,
    new_data: Mutex<HashSet<Id>>,
    new_trees: Mutex<HashSet<Id>>,
    /// Stays locked while a full pack waits for its upload, so that a slow storage stops all threads.
    output: Mutex<Output>,
}

struct Output {
    data: Packs,
    trees: Packs,
    /// The packs since the last index file.
    unindexed: IndexFile,
    indexed_at: Instant,
}

/// The open pack for one type of blobs, and the totals of all such packs.
#[derive(Default)]
struct Packs {
    open: Vec<SealedBlob>,
    open_bytes: usize,
    blobs: u64,
    plain_bytes: u64,
    stored_bytes: u64,
}

impl<'a> Packer<'a> {
    pub fn new(session: &'a Session, index: &'a Index<'a>) -> Result<Self> {
        Ok(Self {
            session,
            index,
            compression_level: session.repository.config().zstd()?,
            new_data: Mutex::default(),
            new_trees: Mutex::default(),
            output: Mutex::new(Output {
                data: Packs::default(),
                trees: Packs::default(),
                unindexed: IndexFile::default(),
                indexed_at: Instant::now(),
            }),
        })
    }

    /// Saves blobs until the queue is closed. Several threads may call this.
    ///
    /// A failure is recorded, which prevents each later write, and so the snapshot.
    pub fn work(&self, queue: &Queue) {
        let mut compressor = Compressor::default();
        let mut opener = Opener::new(&self.session.cipher);
        queue.consume(|blob| {
            if let Err(error) = self.save(&blob, &mut compressor, &mut opener) {
                failure::record(error);
            }
        });
    }

    fn save(
        &self,
        blob: &PlainBlob,
        compressor: &mut Compressor<'_>,
        opener: &mut Opener<'_>,
    ) -> Result<()> {
        let id = *blob.id.get_or_init(|| id_of(&blob.content));
        if !self.claim(blob.blob_type, id) {
            return Ok(());
        }
        let sealed = self.seal(id, &blob.content, compressor)?;
        if opener.decode(&sealed.content, sealed.plain_bytes).as_ref() != Some(&blob.content) {
            return Err(ErrorKind::Crashed.error(
                "data changed while it was compressed and encrypted: test this machine's memory",
            ));
        }

        let mut output = self.output.lock().expect(POISONED);
        let packs = output.packs(blob.blob_type);
        packs.blobs += 1;
        packs.plain_bytes += blob.content.len() as u64;
        packs.open_bytes += sealed.content.len();
        packs.open.push(sealed);
        if packs.open_bytes >= PACK_BYTES as usize || packs.open.len() >= PACK_BLOBS_MAX {
            output.write_pack(self.session, blob.blob_type)?;
            if output.is_index_due() {
                output.write_index(self.session)?;
            }
        }
        Ok(())
    }

    /// Returns true if the caller has to store the blob, because neither the repository nor another thread has it.
    fn claim(&self, blob_type: BlobType, id: Id) -> bool {
        let new = match blob_type {
            BlobType::Data => &self.new_data,
            BlobType::Tree => &self.new_trees,
        };
        !self.index.has_intact(blob_type, id) && new.lock().expect(POISONED).insert(id)
    }

    fn seal(&self, id: Id, plain: &[u8], compressor: &mut Compressor<'_>) -> Result<SealedBlob> {
        let cipher = &self.session.cipher;
        let Some(level) = self.compression_level else {
            return Ok(SealedBlob {
                id,
                content: cipher.encrypt(plain).into(),
                plain_bytes: None,
            });
        };
        compressor.set_compression_level(level).map_err(damaged)?;
        let compressed = compressor.compress(plain).map_err(damaged)?;
        Ok(SealedBlob {
            id,
            content: cipher.encrypt(&compressed).into(),
            plain_bytes: NonZeroU32::new(plain.len().try_into().map_err(damaged)?),
        })
    }

    /// Writes the open packs and the index, and enters the added data in `summary`.
    pub fn finish(self, summary: &mut SnapshotSummary) -> Result<()> {
        let mut output = self.output.into_inner().expect(POISONED);
        output.write_pack(self.session, BlobType::Data)?;
        output.write_pack(self.session, BlobType::Tree)?;
        output.write_index(self.session)?;

        let Output { data, trees, .. } = output;
        summary.data_blobs = data.blobs;
        summary.tree_blobs = trees.blobs;
        summary.data_added_files = data.plain_bytes;
        summary.data_added_files_packed = data.stored_bytes;
        summary.data_added_trees = trees.plain_bytes;
        summary.data_added_trees_packed = trees.stored_bytes;
        summary.data_added = data.plain_bytes + trees.plain_bytes;
        summary.data_added_packed = data.stored_bytes + trees.stored_bytes;
        failure::check()
    }
}

impl Output {
    fn packs(&mut self, blob_type: BlobType) -> &mut Packs {
        match blob_type {
            BlobType::Data => &mut self.data,
            BlobType::Tree => &mut self.trees,
        }
    }

    fn write_pack(&mut self, session: &Session, blob_type: BlobType) -> Result<()> {
        let packs = self.packs(blob_type);
        if packs.open.is_empty() {
            return Ok(());
        }
        packs.stored_bytes += mem::take(&mut packs.open_bytes) as u64;
        let pack = blobs::write_pack(session, blob_type, mem::take(&mut packs.open))?;
        self.unindexed.packs.push(pack);
        Ok(())
    }

    fn is_index_due(&self) -> bool {
        let blobs: usize = self
            .unindexed
            .packs
            .iter()
            .map(|pack| pack.blobs.len())
            .sum();
        blobs >= INDEX_BLOBS_MAX || self.indexed_at.elapsed() >= INDEX_INTERVAL
    }

    fn write_index(&mut self, session: &Session) -> Result<()> {
        if self.unindexed.packs.is_empty() {
            return Ok(());
        }
        let file = mem::take(&mut self.unindexed);
        let content = match session.repository.config().zstd()? {
            Some(_) => session.cipher.seal_compressed_file(&file),
            None => session.cipher.seal_file(&file),
        };
        session.backend.save(FileType::Index, content)?;
        self.indexed_at = Instant::now();
        Ok(())
    }
}
