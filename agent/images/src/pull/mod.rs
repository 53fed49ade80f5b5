//! Pulls images from registries and from other nodes.
//!
//! A few layers are downloaded at a time. They are unpacked in order while later ones are still being downloaded.
//! Each layer stays locked from its download until it is unpacked, so that a concurrent pull waits and then finds the
//! layer in the store. Locks are taken in the order of the layers, so pulls can't deadlock.
//!
//! Cancel safety: dropping the future stops the downloads. A layer that is being unpacked continues on its blocking
//! thread, and garbage collection removes it afterwards, because no image refers to it.

mod download;
mod remote;
mod source;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::{mpsc, oneshot};

use crate::blocking::blocking;
use crate::digest::{Digest, Hasher, ImageId};
use crate::documents::{ParsedImage, parse_image, parse_manifest};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Budget, Limits, within};
use crate::progress::{Counter, Phase, ProgressFn};
use crate::reference::Reference;
use crate::registry::{Auth, PullOptions};
use crate::store::{
    ImageInfo, ImageRecord, Ingest, LayerGuard, LayerJob, LayerRecord, Store, TempDir, seconds,
};
use download::Download;

pub use remote::RemoteImage;
pub use source::{Chunks, LayerSource};

/// Maximum number of downloads at a time, the same as Docker's default.
const DOWNLOADS_MAX: usize = 3;
/// Maximum number of chunks of a download that wait to be written to disk.
const CHUNKS_MAX: usize = 32;

/// Image whose documents are verified, and whose layers are still to come.
struct Incoming {
    /// Name for messages.
    name: String,
    manifest: Vec<u8>,
    config: Vec<u8>,
    list_digests: BTreeSet<Digest>,
    tag: Option<Reference>,
    limits: Limits,
}

/// Returns the sources of the layer with this number, in the order in which they are tried.
type Sources<'a> = dyn Fn(usize) -> Vec<&'a dyn LayerSource> + Sync + 'a;

/// Downloaded layer with its lock.
struct Fetched {
    guard: LayerGuard,
    /// Downloaded file. `None` if the store already has the layer.
    blob: Option<PathBuf>,
}

/// Data shared by the blocking threads of a pull. Dropped with the last of them.
struct Shared {
    // Dropped before `ingest`, so that the files are gone when garbage collection starts.
    temp: TempDir,
    ingest: Ingest,
    doc: ParsedImage,
    budget: Budget,
    progress: ProgressFn,
    name: String,
    /// Dropped last. This closes the channel, which signals that all threads have ended.
    _done: oneshot::Sender<()>,
}

impl Store {
    /// Pulls the image for this machine's platform and verifies every digest. A failure leaves nothing in the store.
    /// Returns at once if `reference` has a digest that is in the store.
    pub async fn pull(
        &self,
        reference: &Reference,
        auth: &Auth,
        options: &PullOptions,
        progress: &ProgressFn,
    ) -> Result<ImageInfo> {
        if reference.digest().is_some()
            && let Some(info) = self.info(reference)
        {
            return Ok(info);
        }
        self.pull_found(RemoteImage::find(reference, auth, options).await?, progress)
            .await
    }

    /// Does the same as [`pull`](Self::pull) for an image that was looked up before.
    pub async fn pull_found(
        &self,
        remote: RemoteImage,
        progress: &ProgressFn,
    ) -> Result<ImageInfo> {
        let RemoteImage {
            id,
            digest,
            reference,
            servers,
            ..
        } = remote;
        let incoming = Incoming {
            name: reference.familiar(),
            manifest: remote.manifest,
            config: remote.config,
            list_digests: remote.lists,
            // A name with a digest moves no tag.
            tag: reference.digest().is_none().then(|| reference.clone()),
            limits: remote.limits,
        };
        let sources: Vec<_> = servers
            .iter()
            .map(|server| server as &dyn LayerSource)
            .collect();
        self.take_in(incoming, &|_| sources.clone(), progress)
            .await?;
        let store = self.clone();
        blocking(move || {
            store.note_digest(id, &reference, digest)?;
            store.describe(&id.to_string())
        })
        .await
    }

    /// Adds the image `id` without a name, and spreads its layers over the sources. Verifies everything against `id`.
    pub async fn receive(
        &self,
        id: ImageId,
        manifest: Vec<u8>,
        config: Vec<u8>,
        sources: &[&dyn LayerSource],
        progress: &ProgressFn,
    ) -> Result<ImageInfo> {
        let name = format!("image {}", id.short());
        remote::verify(&name, &config, id)?;
        // Otherwise the image could be found by the digest of another image's manifest.
        remote::verify(
            &name,
            &config,
            parse_manifest(&name, &manifest)?.config.digest(&name)?,
        )?;
        let incoming = Incoming {
            name,
            manifest,
            config,
            list_digests: BTreeSet::new(),
            tag: None,
            limits: Limits::default(),
        };
        let rotated = |at| {
            sources
                .iter()
                .copied()
                .cycle()
                .skip(at)
                .take(sources.len())
                .collect()
        };
        self.take_in(incoming, &rotated, progress).await
    }

    async fn take_in(
        &self,
        incoming: Incoming,
        sources: &Sources<'_>,
        progress: &ProgressFn,
    ) -> Result<ImageInfo> {
        let Incoming {
            name,
            manifest,
            config,
            list_digests,
            tag,
            limits,
        } = incoming;
        let ingest = self.inner.ingest();
        let manifest_digest = Digest::of(&manifest);
        let object = format!("{name}: manifest {manifest_digest}");
        let parsed = parse_manifest(&object, &manifest)?;
        let doc = parse_image(&object, manifest_digest, &parsed, &config)?;
        let transported = doc
            .layers
            .iter()
            .fold(0_u64, |sum, layer| sum.saturating_add(layer.size));
        within(
            "size of all layers in bytes",
            transported,
            limits.unpacked_bytes_max,
        )
        .map_err(|fault| Error::invalid(&object, fault))?;
        let (done, all_done) = oneshot::channel();
        let shared = Arc::new(Shared {
            temp: ingest.inner.temp_dir()?,
            ingest,
            doc,
            budget: Budget::new(limits),
            progress: progress.clone(),
            name: name.clone(),
            _done: done,
        });
        let result = match layers(sources, &shared).await {
            Ok(layers) => {
                let record = ImageRecord {
                    manifest: manifest_digest,
                    list_digests,
                    references: tag.into_iter().collect(),
                    created: shared.doc.created.clone(),
                    layers,
                    pulled: true,
                    last_used_s: seconds(SystemTime::now()),
                };
                let shared = shared.clone();
                blocking(move || {
                    let inner = &shared.ingest.inner;
                    inner.put_blob(&manifest_digest, &manifest)?;
                    inner.put_blob(&shared.doc.id, &config)?;
                    inner.commit(vec![(shared.doc.id, record)])
                })
                .await
            }
            Err(error) => Err(error),
        };
        // Removes the remaining files and waits for threads that still use them.
        blocking(move || {
            drop(shared);
            Ok(())
        })
        .await?;
        let _ = all_done.await;
        result?.pop().ok_or_else(|| Error::NotFound {
            name,
            looked_for: manifest_digest.to_string(),
        })
    }
}

/// Downloads and unpacks all layers.
async fn layers(sources: &Sources<'_>, shared: &Arc<Shared>) -> Result<Vec<LayerRecord>> {
    let (senders, receivers): (Vec<_>, Vec<_>) = shared
        .doc
        .layers
        .iter()
        .map(|_| oneshot::channel::<Fetched>())
        .unzip();
    let fetches: Vec<_> = senders
        .into_iter()
        .enumerate()
        .map(|(at, sender)| fetch_and_send(sources, shared, at, sender))
        .collect();
    // Starts in the order of the layers, so that no lock waits for a later layer's.
    let downloads = stream::iter(fetches)
        .buffer_unordered(DOWNLOADS_MAX)
        .try_collect::<()>();
    let unpacking = async {
        let mut layers = Vec::new();
        for (at, receiver) in receivers.into_iter().enumerate() {
            // The download failed and returns its own error.
            let Ok(fetched) = receiver.await else {
                return Ok(Vec::new());
            };
            let shared = shared.clone();
            layers.push(blocking(move || unpack_fetched(&shared, at, fetched)).await?);
        }
        Ok(layers)
    };
    let ((), layers) = futures_util::try_join!(downloads, unpacking)?;
    Ok(layers)
}

async fn fetch_and_send(
    sources: &Sources<'_>,
    shared: &Arc<Shared>,
    at: usize,
    sender: oneshot::Sender<Fetched>,
) -> Result<()> {
    // Sending fails after unpacking has failed. That error is the one to return.
    let _ = sender.send(fetch(sources, shared, at).await?);
    Ok(())
}

async fn fetch(sources: &Sources<'_>, shared: &Arc<Shared>, at: usize) -> Result<Fetched> {
    let layer = &shared.doc.layers[at];
    let inner = &shared.ingest.inner;
    let guard = inner.layer_locks.lock(layer.chain_id).await;
    if inner.layer_bytes(&layer.chain_id).is_some() {
        return Ok(Fetched { guard, blob: None });
    }
    let path = shared.temp.path().join(at.to_string());
    download(sources, shared, at, &path).await?;
    Ok(Fetched {
        guard,
        blob: Some(path),
    })
}

fn unpack_fetched(shared: &Shared, at: usize, fetched: Fetched) -> Result<LayerRecord> {
    let layer = &shared.doc.layers[at];
    let job = LayerJob {
        image: &shared.name,
        layer,
        below: &shared.doc.layers[..at],
        budget: &shared.budget,
        progress: &shared.progress,
    };
    let blob = fetched.blob.as_deref();
    let bytes = shared
        .ingest
        .inner
        .unpack_layer(&job, blob.unwrap_or(Path::new("")))?;
    if let Some(blob) = blob {
        // Frees the space for the next layers. The temporary folder is removed in any case.
        let _ = std::fs::remove_file(blob);
    }
    drop(fetched.guard);
    Ok(LayerRecord {
        diff_id: layer.diff_id,
        chain_id: layer.chain_id,
        bytes,
    })
}

/// Downloads a blob to a file and checks its size and digest. A blocking thread writes and hashes the data.
async fn download(
    sources: &Sources<'_>,
    shared: &Arc<Shared>,
    at: usize,
    path: &Path,
) -> Result<()> {
    let layer = &shared.doc.layers[at];
    let object = format!("{}: layer {}", shared.name, layer.blob);
    let counter = Counter::new(
        &shared.progress,
        layer.diff_id.short(),
        Phase::Downloading,
        Some(layer.size),
    );
    let (sender, receiver) = mpsc::channel::<Bytes>(CHUNKS_MAX);
    let (to, held) = (path.to_owned(), shared.clone());
    let writing = blocking(move || {
        let written = write(receiver, &to);
        drop(held);
        written
    });
    let download = Download {
        object: &object,
        layer,
        counter,
        output: sender,
        offset: 0,
    };
    let reading = download.run(sources(at));
    let (read, written) = futures_util::join!(reading, writing);
    read?;
    let (bytes, digest) = written?;
    if digest != layer.blob {
        return Err(Error::wrong_digest(object, layer.blob, digest));
    }
    if bytes != layer.size {
        return Err(Error::invalid(
            object,
            Fault::WrongSize {
                expected: layer.size,
                actual: bytes,
            },
        ));
    }
    Ok(())
}

fn write(mut chunks: mpsc::Receiver<Bytes>, path: &Path) -> Result<(u64, Digest)> {
    let mut file = File::create(path).map_err(Error::io("create", path))?;
    let mut hasher = Hasher::default();
    let mut bytes = 0;
    while let Some(chunk) = chunks.blocking_recv() {
        hasher.update(&chunk);
        file.write_all(&chunk).map_err(Error::io("write", path))?;
        bytes += chunk.len() as u64;
    }
    Ok((bytes, hasher.finish()))
}
