//! A repository in a bucket of S3.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Runtime;

use super::s3_errors::{self, Failure};
use super::{CONFIG, Store, Stored, s3_client};
use crate::error::{ErrorKind, Result};
use crate::location::Bucket;
use crate::request::Access;

/// Time for retries until the server has answered once. A wrong location fails quickly.
const FIRST_RETRY_TIME: Duration = Duration::from_secs(2);
const RETRY_TIME: Duration = Duration::from_mins(4);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// A request may take this long, plus the time for its data at the slowest rate.
const REQUEST_TIME: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// Assumed size of a listing or a whole file.
const UNKNOWN_BYTES: u64 = 32 << 20;

pub struct S3 {
    bucket: Bucket,
    client: AmazonS3,
    runtime: Runtime,
    has_answered: AtomicBool,
}

impl S3 {
    pub fn new(bucket: Bucket, access: &Access) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(|error| ErrorKind::Crashed.error(format!("can't start threads: {error}")))?;
        Ok(Self {
            client: s3_client::new(&bucket, access)?,
            bucket,
            runtime,
            has_answered: AtomicBool::new(false),
        })
    }

    fn key(&self, path: &str) -> Path {
        Path::from(format!("{}/{path}", self.bucket.prefix))
    }

    /// Sends a request that transfers about `bytes`, with retries. Returns `None` for a missing file.
    fn send<T>(
        &self,
        bytes: u64,
        request: impl AsyncFn() -> object_store::Result<T>,
    ) -> Result<Option<T>> {
        let limit = REQUEST_TIME + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let retry_time = match self.has_answered.load(Ordering::Relaxed) {
            true => RETRY_TIME,
            false => FIRST_RETRY_TIME,
        };
        let start = Instant::now();
        let mut backoff = Duration::from_millis(200);
        let answer = loop {
            let attempt = async { tokio::time::timeout(limit, request()).await };
            let failure = match self.runtime.block_on(attempt) {
                Ok(Ok(answer)) => break Some(answer),
                Ok(Err(error)) => s3_errors::classify(&self.bucket, &error),
                Err(_) => s3_errors::of_connection(&self.bucket, "the request timed out"),
            };
            match failure {
                Failure::NoSuchFile => break None,
                Failure::Temporary(_) if start.elapsed() < retry_time => {
                    std::thread::sleep(backoff);
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
                Failure::Temporary(error) | Failure::Permanent(error) => return Err(error),
            }
        };
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(answer)
    }

    fn require<T>(&self, answer: Option<T>) -> Result<T> {
        let Bucket { endpoint, name, .. } = &self.bucket;
        answer.ok_or_else(|| {
            ErrorKind::NoRepository.error(format!(
                "{endpoint} has no bucket {name}, or is no S3 server: correct the location"
            ))
        })
    }
}

impl Store for S3 {
    fn create(&self) -> Result<()> {
        Ok(())
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>> {
        let prefix = self.key(folder);
        let listing = self.send(UNKNOWN_BYTES, async || {
            let files = self.client.list(Some(&prefix)).map_ok(|object| Stored {
                name: object.location.filename().unwrap_or_default().to_owned(),
                bytes: object.size,
                modified: object.last_modified.into(),
            });
            files.try_collect().await
        });
        self.require(listing?)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let bytes = match &range {
            Some(range) => range.end - range.start,
            None if path == CONFIG || path.starts_with("locks/") => 0,
            None => UNKNOWN_BYTES,
        };
        let key = self.key(path);
        self.send(bytes, async || {
            let options = GetOptions::new().with_range(range.clone());
            self.client.get_opts(&key, options).await?.bytes().await
        })
    }

    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()> {
        let (key, payload) = (self.key(path), PutPayload::from_iter(parts));
        let written = self.send(payload.content_length() as u64, async || {
            self.client.put(&key, payload.clone()).await
        });
        self.require(written?).map(drop)
    }

    fn remove(&self, path: &str) -> Result<()> {
        let key = self.key(path);
        (self.send(0, async || self.client.delete(&key).await)).map(drop)
    }

    fn remove_drafts(&self) -> Result<()> {
        Ok(())
    }
}
