//! Pulls images from registries and from other nodes.
//!
//! A few layers are downloaded at a time, and unpacked as they arrive. They enter the store in order.
//! Each layer stays locked from its download until it is stored, so that a concurrent pull waits and then finds the
//! layer in the store. Locks are taken in the order of the layers, so pulls can't deadlock.
//!
//! Cancel safety: dropping the future stops the downloads. Their blocking threads then remove the partial layers.

mod download;
mod lookup;
mod remote;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::{mpsc, oneshot};

use crate::blocking::blocking;
use crate::chunk_reader::ChunkReader;
use crate::digest::{Digest, ImageId};
use crate::documents::{ParsedImage, parse_image, parse_manifest};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Budget, Limits, within};
use crate::progress::{Counter, Phase, ProgressFn};
use crate::reference::Reference;
use crate::registry::{Auth, PullOptions};
use crate::store::{
    ImageInfo, ImageRecord, Ingest, LayerGuard, LayerJob, LayerRecord, Publication, RemoteBlob,
    StagedLayer, Store, seconds,
};
use download::Download;

pub use remote::{RemoteImage, RemoteName};
pub use source::{Chunks, LayerSource};

/// Maximum number of downloads at a time, the same as Docker's default.
const DOWNLOADS_MAX: usize = 3;
/// Maximum number of chunks of a download that wait to be unpacked.
const CHUNKS_MAX: usize = 16;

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

/// Data shared by the blocking threads of a pull. Dropped with the last of them.
struct Shared {
    /// Downloaded layers by number. Dropped before `ingest`, so that the files are gone when garbage collection starts.
    staged: Mutex<BTreeMap<usize, StagedLayer>>,
    ingest: Ingest,
    doc: ParsedImage,
    budget: Budget,
    progress: ProgressFn,
    name: String,
    /// Dropped last. This closes the channel, which signals that all threads have ended.
    _done: oneshot::Sender<()>,
}

impl Shared {
    fn staged(&self) -> MutexGuard<'_, BTreeMap<usize, StagedLayer>> {
        self.staged.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
        self.pull_found(self.find_remote(reference, auth, options).await?, progress)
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
        let entries = parse_manifest(&reference.familiar(), &remote.manifest)?.layers;
        let incoming = Incoming {
            name: reference.familiar(),
            manifest: remote.manifest,
            config: remote.config,
            list_digests: remote.lists.iter().map(|list| Digest::of(list)).collect(),
            // A name with a digest moves no tag.
            tag: reference.digest().is_none().then(|| reference.clone()),
            limits: remote.limits,
        };
        let sources: Vec<_> = servers
            .iter()
            .map(|server| server as &dyn LayerSource)
            .collect();
        let (info, downloaded) = self
            .take_in(incoming, &|_| sources.clone(), progress)
            .await?;
        let mut blobs = Vec::new();
        for at in downloaded
            .into_iter()
            .filter(|at| entries[*at].is_gzip_layer())
        {
            let entry = &entries[at];
            let blob =
                RemoteBlob::new(&reference, entry.digest(&reference.familiar())?, entry.size);
            blobs.push((info.rootfs[at].diff_id, blob));
        }
        let publication = Publication {
            digest,
            documents: remote.lists,
            blobs,
        };
        let store = self.clone();
        blocking(move || {
            store.note_publication(id, &reference, publication)?;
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
        lookup::verify(&name, &config, id)?;
        // Otherwise the image could be found by the digest of another image's manifest.
        lookup::verify(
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
        Ok(self.take_in(incoming, &rotated, progress).await?.0)
    }

    /// Stores an image. Also returns the numbers of the layers that were downloaded and matched their diff ids.
    async fn take_in(
        &self,
        incoming: Incoming,
        sources: &Sources<'_>,
        progress: &ProgressFn,
    ) -> Result<(ImageInfo, Vec<usize>)> {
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
            staged: Mutex::default(),
            ingest,
            doc,
            budget: Budget::new(limits),
            progress: progress.clone(),
            name: name.clone(),
            _done: done,
        });
        let mut downloaded = Vec::new();
        let result = match layers(sources, &shared).await {
            Ok(added) => {
                downloaded.extend((0..added.len()).filter(|at| added[*at].is_downloaded));
                let layers = added.into_iter().map(|layer| layer.record).collect();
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
        let info = result?.pop().ok_or_else(|| Error::NotFound {
            name,
            looked_for: manifest_digest.to_string(),
        })?;
        Ok((info, downloaded))
    }
}

/// Layer that is in the store.
struct AddedLayer {
    record: LayerRecord,
    /// False if the store had the layer before.
    is_downloaded: bool,
}

/// Downloads and unpacks all layers.
async fn layers(sources: &Sources<'_>, shared: &Arc<Shared>) -> Result<Vec<AddedLayer>> {
    let (senders, receivers): (Vec<_>, Vec<_>) = shared
        .doc
        .layers
        .iter()
        .map(|_| oneshot::channel::<LayerGuard>())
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
    let adding = async {
        let mut layers = Vec::new();
        for (at, receiver) in receivers.into_iter().enumerate() {
            // The download failed and returns its own error.
            let Ok(guard) = receiver.await else {
                return Ok(Vec::new());
            };
            let shared = shared.clone();
            layers.push(blocking(move || add_fetched(&shared, at, guard)).await?);
        }
        Ok(layers)
    };
    let ((), layers) = futures_util::try_join!(downloads, adding)?;
    Ok(layers)
}

async fn fetch_and_send(
    sources: &Sources<'_>,
    shared: &Arc<Shared>,
    at: usize,
    sender: oneshot::Sender<LayerGuard>,
) -> Result<()> {
    // Sending fails after a lower layer was refused. That error is the one to return.
    let _ = sender.send(fetch(sources, shared, at).await?);
    Ok(())
}

async fn fetch(sources: &Sources<'_>, shared: &Arc<Shared>, at: usize) -> Result<LayerGuard> {
    let layer = &shared.doc.layers[at];
    let inner = &shared.ingest.inner;
    let guard = inner.layer_locks.lock(layer.chain_id).await;
    if inner.layer_bytes(&layer.chain_id).is_none() {
        download(sources, shared, at).await?;
    }
    Ok(guard)
}

fn add_fetched(shared: &Shared, at: usize, _guard: LayerGuard) -> Result<AddedLayer> {
    let job = LayerJob {
        image: &shared.name,
        layer: &shared.doc.layers[at],
        below: &shared.doc.layers[..at],
        progress: &shared.progress,
    };
    let mut is_downloaded = false;
    let record = shared.ingest.inner.add_layer(&job, |object| {
        is_downloaded = true;
        shared
            .staged()
            .remove(&at)
            .ok_or_else(|| Error::invalid(object, Fault::Truncated))
    })?;
    Ok(AddedLayer {
        record,
        is_downloaded,
    })
}

/// Downloads a blob and checks its size and digest. Blocking threads hash and unpack the data.
async fn download(sources: &Sources<'_>, shared: &Arc<Shared>, at: usize) -> Result<()> {
    let layer = &shared.doc.layers[at];
    let object = format!("{}: layer {}", shared.name, layer.blob);
    let counter = Counter::new(
        &shared.progress,
        layer.diff_id.short(),
        Phase::Downloading,
        Some(layer.size),
    );
    let (sender, mut receiver) = mpsc::channel::<Bytes>(CHUNKS_MAX);
    let (name, held) = (object.clone(), shared.clone());
    let writing = blocking(move || {
        let data = ChunkReader::new(std::iter::from_fn(move || receiver.blocking_recv().map(Ok)));
        let blob = held.ingest.inner.stage_blob(&name, data, &held.budget)?;
        let unpacked = blob
            .layer
            .map(|layer| drop(held.staged().insert(at, layer)));
        Ok((blob.size, blob.digest, unpacked))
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
    let (bytes, digest, unpacked) = written?;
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
    unpacked.map_err(|fault| Error::invalid(object, fault))
}
