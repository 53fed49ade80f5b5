//! Fetches and verifies blobs with few requests, and writes packs.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::ops::Range;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use rustic_core::repofile::{BlobType, IndexPack};
use rustic_core::{FileType, Id};
use serde_json::json;
use zstd::bulk::Decompressor;

use super::{Session, failed_packs};
use crate::backend::path_of;
use crate::cipher::{Cipher, id_of, id_of_parts};
use crate::error::{Result, damaged, lost};
use crate::parallel;
use crate::store::Store;

/// Blobs that are at most this far apart are fetched together.
const GAP_BYTES_MAX: u64 = 128 << 10;
const REQUEST_BYTES_MAX: u64 = 8 << 20;
const REQUESTS_MAX: usize = 4;

#[derive(Clone)]
pub struct Blob {
    pub id: Id,
    pub pack: Id,
    pub range: Range<u64>,
    /// `None` if the blob isn't compressed.
    pub plain_bytes: Option<NonZeroU32>,
}

impl Blob {
    pub fn new(
        id: Id,
        pack: Id,
        offset: u32,
        length: u32,
        plain_bytes: Option<NonZeroU32>,
    ) -> Self {
        let range = offset.into()..u64::from(offset) + u64::from(length);
        Self {
            id,
            pack,
            range,
            plain_bytes,
        }
    }

    pub fn bytes(&self) -> u64 {
        (self.plain_bytes).map_or(self.range.end - self.range.start, |bytes| {
            bytes.get().into()
        })
    }
}

pub fn fetch(
    store: &dyn Store,
    cipher: &Cipher,
    mut blobs: Vec<Blob>,
) -> Result<HashMap<Id, Vec<u8>>> {
    blobs.sort_by_key(|blob| (blob.pack, blob.range.start));
    blobs.dedup_by_key(|blob| blob.id);
    let mut runs: Vec<Vec<Blob>> = Vec::new();
    for blob in blobs {
        match runs.last_mut() {
            Some(run) if continues(run, &blob) => run.push(blob),
            _ => runs.push(vec![blob]),
        }
    }
    let fetched = parallel::map(&runs, REQUESTS_MAX, |run| fetch_run(store, cipher, run))?;
    Ok(fetched.into_iter().flatten().collect())
}

fn continues(run: &[Blob], next: &Blob) -> bool {
    let (first, last) = (&run[0], &run[run.len() - 1]);
    next.pack == first.pack
        && (last.range.end..=last.range.end + GAP_BYTES_MAX).contains(&next.range.start)
        && next.range.end - first.range.start <= REQUEST_BYTES_MAX
}

fn fetch_run(store: &dyn Store, cipher: &Cipher, run: &[Blob]) -> Result<Vec<(Id, Vec<u8>)>> {
    let path = path_of(FileType::Pack, &run[0].pack);
    let start = run[0].range.start;
    let data = (store.read(&path, Some(start..run[run.len() - 1].range.end))?)
        .ok_or_else(|| lost(format!("the file {path} is missing")))?;
    let mut opener = Opener::new(cipher);
    let opened = run
        .iter()
        .map(|blob| Some((blob.id, opener.open(blob, &data, start)?)));
    let Some(opened) = opened.collect() else {
        failed_packs::add(store, &run[0].pack);
        return Err(lost(format!("the file {path} has wrong content")));
    };
    Ok(opened)
}

/// Decrypts and verifies blobs.
pub struct Opener<'a> {
    cipher: &'a Cipher,
    decompressor: Decompressor<'static>,
}

impl<'a> Opener<'a> {
    pub fn new(cipher: &'a Cipher) -> Self {
        Self {
            cipher,
            decompressor: Decompressor::default(),
        }
    }

    /// Returns the verified content of a blob. `data` is the part of its pack that begins at `offset`.
    pub fn open(&mut self, blob: &Blob, data: &[u8], offset: u64) -> Option<Vec<u8>> {
        let start = (blob.range.start - offset) as usize;
        let end = (blob.range.end - offset) as usize;
        let plain = self.decode(data.get(start..end)?, blob.plain_bytes)?;
        (id_of(&plain) == blob.id).then_some(plain)
    }

    /// Decrypts and decompresses a blob, without a check of its ID.
    pub fn decode(&mut self, sealed: &[u8], plain_bytes: Option<NonZeroU32>) -> Option<Vec<u8>> {
        let decrypted = self.cipher.decrypt(sealed)?;
        match plain_bytes {
            Some(bytes) => self
                .decompressor
                .decompress(&decrypted, bytes.get() as usize)
                .ok(),
            None => Some(decrypted),
        }
    }
}

/// A blob as a pack stores it.
pub struct SealedBlob {
    pub id: Id,
    pub content: Bytes,
    /// `None` if the blob isn't compressed.
    pub plain_bytes: Option<NonZeroU32>,
}

/// Starts the upload of a pack, and returns its index entry.
pub(super) fn write_pack(
    session: &Session,
    blob_type: BlobType,
    blobs: Vec<SealedBlob>,
) -> Result<IndexPack> {
    let mut parts = Vec::new();
    let mut header = Vec::new();
    let mut pack = IndexPack::default();
    let mut offset = 0;
    for SealedBlob {
        id,
        content,
        plain_bytes,
    } in blobs
    {
        header.push(u8::from(blob_type == BlobType::Tree) + 2 * u8::from(plain_bytes.is_some()));
        header.extend((content.len() as u32).to_le_bytes());
        header.extend(
            plain_bytes
                .iter()
                .flat_map(|bytes| bytes.get().to_le_bytes()),
        );
        header.extend(
            HEXLOWER
                .decode(id.to_hex().as_bytes())
                .expect("hexadecimal"),
        );
        // rustic_core doesn't export the type of a location.
        let entry = json!({
            "id": id, "type": blob_type, "offset": offset, "length": content.len(),
            "uncompressed_length": plain_bytes,
        });
        pack.blobs
            .push(serde_json::from_value(entry).map_err(damaged)?);
        offset += content.len();
        parts.push(content);
    }
    let mut trailer = session.cipher.encrypt(&header);
    trailer.extend((trailer.len() as u32).to_le_bytes());
    parts.push(trailer.into());
    pack.id = id_of_parts(&parts).into();
    session.backend.write(FileType::Pack, &pack.id, parts)?;
    Ok(pack)
}
