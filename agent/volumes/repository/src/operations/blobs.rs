//! Fetches and verifies the content of files, with few requests.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::ops::Range;

use rustic_core::{FileType, Id};
use zstd::bulk::Decompressor;

use crate::backend::path_of;
use crate::cipher::{Cipher, id_of};
use crate::error::{Result, damaged};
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
        .ok_or_else(|| damaged(format!("the file {path} is missing")))?;
    let mut decompressor = Decompressor::default();
    let mut open = |blob: &Blob| {
        let range = (blob.range.start - start) as usize..(blob.range.end - start) as usize;
        let mut plain = cipher.decrypt(data.get(range)?)?;
        if let Some(bytes) = blob.plain_bytes {
            plain = decompressor.decompress(&plain, bytes.get() as usize).ok()?;
        }
        (id_of(&plain) == blob.id).then_some((blob.id, plain))
    };
    (run.iter().map(&mut open).collect::<Option<_>>())
        .ok_or_else(|| damaged(format!("the file {path} has wrong content")))
}
