//! Pushes images to registries.
//!
//! A layer that this node has pulled from the registry or pushed to it is mounted from that repository. The store has
//! no compressed layers, so any other is compressed to a temporary file first. The result is the same each time, so a
//! layer that the repository has is not uploaded again.

mod upload;

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use flate2::{Compression, bufread::GzEncoder};
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Body, Method, RequestBuilder};
use serde_json::{Value, json};
use tokio_util::io::ReaderStream;

use crate::blocking::blocking;
use crate::digest::{Digest, Hasher};
use crate::documents::{DOCKER_CONFIG, DOCKER_GZIP_LAYER, DOCKER_MANIFEST};
use crate::error::{Error, Result};
use crate::progress::{Counter, CountingReader, Phase, ProgressFn};
use crate::reference::Reference;
use crate::registry::{Auth, PullOptions, Registry};
use crate::store::{ExportedLayer, Publication, RemoteBlob, Store};
use upload::{exists, mount, no_repository, upload};

/// Maximum number of layers that are compressed or uploaded at a time.
const UPLOADS_MAX: usize = 3;
const CHUNK_BYTES: usize = 256 << 10;

/// Blob or manifest in a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pushed {
    /// Digest of the content.
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
}

impl Pushed {
    fn of(content: &[u8]) -> Self {
        Self {
            digest: Digest::of(content),
            size: content.len() as u64,
        }
    }

    fn descriptor(self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "size": self.size, "digest": self.digest })
    }
}

impl Store {
    /// Pushes the image with this name, and returns its manifest. The registry's tag moves last. Cancel-safe.
    pub async fn push(
        &self,
        name: &Reference,
        auth: &Auth,
        options: &PullOptions,
        progress: &ProgressFn,
    ) -> Result<Pushed> {
        let tag = name
            .tag()
            .filter(|_| name.digest().is_none())
            .ok_or_else(|| Error::BadReference {
                forms: "REGISTRY/NAME[:TAG]",
                name: name.familiar(),
                reason: "a push needs a tag, not a digest".to_owned(),
            })?;
        let (store, text) = (self.clone(), name.familiar());
        let (id, _hold, image) = blocking(move || {
            let id = store.describe(&text)?.id;
            let exported = store.repack(id)?;
            Ok((id, store.hold(exported), store.export(exported)?))
        })
        .await?;
        let registry = Registry::of(name, "pull,push", auth, options).await?;
        // Sent first, so that wrong credentials fail before any layer is compressed.
        let config = Pushed::of(&image.config);
        upload(&registry, config, || image.config.clone().into()).await?;
        let uploads: Vec<_> = image
            .layers
            .iter()
            .map(|layer| self.push_layer(&registry, name, layer, progress))
            .collect();
        let blobs: Vec<Pushed> = stream::iter(uploads)
            .buffered(UPLOADS_MAX)
            .try_collect()
            .await?;
        let layers: Vec<Value> = blobs
            .iter()
            .map(|blob| blob.descriptor(DOCKER_GZIP_LAYER))
            .collect();
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": DOCKER_MANIFEST,
            "config": config.descriptor(DOCKER_CONFIG),
            "layers": layers,
        })
        .to_string();
        let fill = |request: RequestBuilder| {
            request
                .header(CONTENT_TYPE, DOCKER_MANIFEST)
                .body(manifest.clone())
        };
        registry
            .send(Method::PUT, &format!("manifests/{tag}"), fill)
            .await
            .map_err(|error| match error {
                Error::NotInRegistry { .. } => no_repository(&registry),
                other => other,
            })?;
        let pushed = Pushed::of(manifest.as_bytes());
        let blobs = image.layers.iter().zip(blobs);
        let publication = Publication {
            digest: pushed.digest,
            documents: vec![manifest.into_bytes()],
            blobs: blobs
                .map(|(layer, blob)| (layer.digest, RemoteBlob::new(name, blob.digest, blob.size)))
                .collect(),
        };
        let (store, name) = (self.clone(), name.clone());
        blocking(move || store.note_publication(id, &name, publication)).await?;
        Ok(pushed)
    }

    /// Returns the layer's blob in the repository of `name`.
    async fn push_layer(
        &self,
        registry: &Registry,
        name: &Reference,
        layer: &ExportedLayer,
        progress: &ProgressFn,
    ) -> Result<Pushed> {
        let begin = |phase, size| Counter::new(progress, layer.digest.short(), phase, Some(size));
        for known in self.remote_blobs(layer.digest, name) {
            let RemoteBlob { digest, size, .. } = known;
            let phase = if exists(registry, digest).await? {
                Phase::Present
            } else if known.repository != name.repository()
                && mount(registry, digest, &known.repository).await
            {
                Phase::Mounted
            } else {
                continue;
            };
            begin(phase, size);
            return Ok(Pushed { digest, size });
        }
        let (store, digest, counter) = (
            self.clone(),
            layer.digest,
            begin(Phase::Compressing, layer.size),
        );
        let (_temp, path, blob) = blocking(move || {
            let temp = store.inner.temp_dir()?;
            let path = temp.path().join("layer");
            let missing = || Error::NotFound {
                name: digest.short(),
                looked_for: format!("the layer {digest}"),
            };
            let inner = store.open_blob(&digest)?.ok_or_else(missing)?;
            let blob = compress(CountingReader { inner, counter }, &path)
                .map_err(Error::io("compress a layer to", &path))?;
            Ok((temp, path, blob))
        })
        .await?;
        let body = || file_body(path.clone(), begin(Phase::Uploading, blob.size));
        let is_new = upload(registry, blob, body).await?;
        begin(
            if is_new {
                Phase::Uploaded
            } else {
                Phase::Present
            },
            blob.size,
        );
        Ok(blob)
    }
}

fn compress(tar: impl Read, path: &Path) -> io::Result<Pushed> {
    let mut gzip = GzEncoder::new(
        BufReader::with_capacity(CHUNK_BYTES, tar),
        Compression::default(),
    );
    let (mut file, mut hasher, mut size) = (File::create(path)?, Hasher::default(), 0);
    let mut chunk = vec![0; CHUNK_BYTES];
    while let n @ 1.. = gzip.read(&mut chunk)? {
        hasher.update(&chunk[..n]);
        file.write_all(&chunk[..n])?;
        size += n as u64;
    }
    Ok(Pushed {
        digest: hasher.finish(),
        size,
    })
}

fn file_body(path: PathBuf, mut counter: Counter) -> Body {
    let chunks = stream::once(tokio::fs::File::open(path))
        .map_ok(|file| ReaderStream::with_capacity(file, CHUNK_BYTES))
        .try_flatten();
    Body::wrap_stream(chunks.inspect_ok(move |chunk| counter.add(chunk.len() as u64)))
}
