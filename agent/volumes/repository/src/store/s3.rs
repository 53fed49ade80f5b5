//! A repository in a bucket of S3.

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use support::Backoff;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Runtime;

use super::s3_errors::{self, Failure};
use super::{Store, Stored, s3_client};
use crate::error::{ErrorKind, Result};
use crate::location::Bucket;
use crate::request::Access;

/// Time for retries until the server has answered once. A wrong location fails quickly.
const FIRST_RETRY_TIME: Duration = Duration::from_secs(2);
/// Counts from the first failure of a request.
const RETRY_TIME: Duration = Duration::from_mins(4);

pub struct S3 {
    bucket: Bucket,
    access: Access,
    client: AmazonS3,
    /// The region that the server has named, and the client for it.
    found: OnceLock<(String, AmazonS3)>,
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
            access: access.clone(),
            found: OnceLock::new(),
            bucket,
            runtime,
            has_answered: AtomicBool::new(false),
        })
    }

    fn key(&self, path: &str) -> Path {
        Path::from(format!("{}/{path}", self.bucket.prefix))
    }

    /// Sends a request, with retries. Returns `None` for a missing file.
    fn send<T>(
        &self,
        request: impl AsyncFn(&AmazonS3) -> object_store::Result<T>,
    ) -> Result<Option<T>> {
        let retry_time = match self.has_answered.load(Ordering::Relaxed) {
            true => RETRY_TIME,
            false => FIRST_RETRY_TIME,
        };
        let mut first_failure = None;
        let mut backoff = Backoff::ms(200, 15_000);
        let answer = loop {
            let found = self.found.get();
            let client = found.map_or(&self.client, |(_, client)| client);
            let failure = match self.runtime.block_on(request(client)) {
                Ok(answer) => break Some(answer),
                Err(error) => s3_errors::classify(&self.bucket, &self.access.access_key.0, &error),
            };
            let failing = first_failure.get_or_insert_with(Instant::now).elapsed();
            match failure {
                Failure::NoSuchFile => break None,
                Failure::OtherRegion(region) if found.is_none() => {
                    let access = Access {
                        region,
                        ..self.access.clone()
                    };
                    let client = s3_client::new(&self.bucket, &access)?;
                    let _ = self.found.set((access.region, client));
                }
                Failure::OtherRegion(region) => {
                    return Err(s3_errors::wrong_region(&self.bucket, &region));
                }
                Failure::Temporary(_) if failing < retry_time => {
                    std::thread::sleep(backoff.advance());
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

fn stored(object: object_store::ObjectMeta) -> Stored {
    Stored {
        name: object.location.filename().unwrap_or_default().to_owned(),
        bytes: object.size,
        modified: object.last_modified.into(),
    }
}

impl Store for S3 {
    fn create(&self) -> Result<()> {
        Ok(())
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>> {
        let prefix = self.key(folder);
        self.require(self.send(async |client| {
            client
                .list(Some(&prefix))
                .map_ok(stored)
                .try_collect()
                .await
        })?)
    }

    fn list_after(&self, folder: &str, name: &str) -> Result<Vec<Stored>> {
        let prefix = self.key(folder);
        let offset = self.key(&format!("{folder}/{name}"));
        self.require(self.send(async |client| {
            client
                .list_with_offset(Some(&prefix), &offset)
                .map_ok(stored)
                .try_collect()
                .await
        })?)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let key = self.key(path);
        self.send(async |client| {
            let options = GetOptions::new().with_range(range.clone());
            client.get_opts(&key, options).await?.bytes().await
        })
    }

    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()> {
        let (key, payload) = (self.key(path), PutPayload::from_iter(parts));
        let written = self.send(async |client| client.put(&key, payload.clone()).await);
        self.require(written?).map(drop)
    }

    fn remove(&self, path: &str) -> Result<()> {
        let key = self.key(path);
        (self.send(async |client| client.delete(&key).await)).map(drop)
    }

    fn remove_drafts(&self) -> Result<()> {
        Ok(())
    }

    fn found_region(&self) -> Option<String> {
        self.found.get().map(|(region, _)| region.clone())
    }
}
