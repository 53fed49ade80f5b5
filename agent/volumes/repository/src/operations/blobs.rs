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

use super::Session;
use crate::backend::path_of;
use crate::cipher::{Cipher, id_of};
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
    let mut opener = Opener::new(cipher, &data, start);
    let opened = run.iter().map(|blob| Some((blob.id, opener.open(blob)?)));
    (opened.collect::<Option<_>>())
        .ok_or_else(|| lost(format!("the file {path} has wrong content")))
}

/// Decrypts and verifies the blobs in a part of a pack.
pub struct Opener<'a> {
    cipher: &'a Cipher,
    data: &'a [u8],
    /// Offset of `data` in the pack.
    start: u64,
    decompressor: Decompressor<'static>,
}

impl<'a> Opener<'a> {
    pub fn new(cipher: &'a Cipher, data: &'a [u8], start: u64) -> Self {
        Self {
            cipher,
            data,
            start,
            decompressor: Decompressor::default(),
        }
    }

    pub fn open(&mut self, blob: &Blob) -> Option<Vec<u8>> {
        let [start, end] = [blob.range.start, blob.range.end].map(|at| (at - self.start) as usize);
        let mut plain = self.cipher.decrypt(self.data.get(start..end)?)?;
        if let Some(bytes) = blob.plain_bytes {
            plain = (self.decompressor.decompress(&plain, bytes.get() as usize)).ok()?;
        }
        (id_of(&plain) == blob.id).then_some(plain)
    }
}

/// Stores encrypted blobs, each with its [`Blob::plain_bytes`], as a pack. Returns its index entry.
pub(super) fn write_pack(
    session: &Session,
    blob_type: BlobType,
    blobs: impl Iterator<Item = (Id, Bytes, Option<NonZeroU32>)>,
) -> Result<IndexPack> {
    let (mut pack, mut header, mut entries) = (Vec::new(), Vec::new(), Vec::new());
    for (id, sealed, plain_bytes) in blobs {
        header.push(u8::from(blob_type == BlobType::Tree) + 2 * u8::from(plain_bytes.is_some()));
        header.extend((sealed.len() as u32).to_le_bytes());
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
        entries.push(json!({
            "id": id, "type": blob_type, "offset": pack.len(), "length": sealed.len(),
            "uncompressed_length": plain_bytes,
        }));
        pack.extend_from_slice(&sealed);
    }
    let header = session.cipher.encrypt(&header);
    pack.extend(header.iter().chain(&(header.len() as u32).to_le_bytes()));
    let id = session.backend.save(FileType::Pack, pack.into())?;
    serde_json::from_value(json!({"id": id, "blobs": entries})).map_err(damaged)
}
