//! Pushes images to registries.
//!
//! The store has no compressed layers, so each is compressed to a temporary file first. The result is the same each
//! time, so a layer that the repository has is not uploaded again.

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::{Compression, bufread::GzEncoder};
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use reqwest::{Body, Method, RequestBuilder};
use serde_json::{Value, json};
use tokio_util::io::ReaderStream;

use crate::blocking::blocking;
use crate::digest::{Digest, Hasher};
use crate::documents::{DOCKER_CONFIG, DOCKER_MANIFEST};
use crate::error::{Error, Result};
use crate::progress::{Counter, CountingReader, Phase, ProgressFn};
use crate::reference::Reference;
use crate::registry::{Auth, PullOptions, READ_TIMEOUT, Registry};
use crate::store::{ExportedLayer, Store};

const GZIP_LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";
/// Maximum number of layers that are compressed or uploaded at a time.
const UPLOADS_MAX: usize = 3;
/// Rate below which an upload times out.
const BYTES_PER_S_MIN: u64 = 10_000;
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
                name: name.familiar(),
                reason: "a push needs a tag, not a digest".to_owned(),
            })?;
        let (store, text) = (self.clone(), name.familiar());
        let (id, _hold, image) = blocking(move || {
            let id = store.describe(&text)?.id;
            Ok((id, store.hold(id), store.export(id)?))
        })
        .await?;
        let registry = Registry::of(name, "pull,push", auth, options).await?;
        // Sent first, so that wrong credentials fail before any layer is compressed.
        let config = Pushed::of(&image.config);
        upload(&registry, config, || image.config.clone().into()).await?;
        let uploads: Vec<_> = image
            .layers
            .iter()
            .map(|layer| self.push_layer(&registry, layer, progress))
            .collect();
        let layers: Vec<Value> = stream::iter(uploads)
            .buffered(UPLOADS_MAX)
            .try_collect()
            .await?;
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
            .await?;
        let (store, name, pushed) = (self.clone(), name.clone(), Pushed::of(manifest.as_bytes()));
        blocking(move || store.note_digest(id, &name, pushed.digest)).await?;
        Ok(pushed)
    }

    /// Returns the layer's entry in the manifest.
    async fn push_layer(
        &self,
        registry: &Registry,
        layer: &ExportedLayer,
        progress: &ProgressFn,
    ) -> Result<Value> {
        let begin = |phase, size| Counter::new(progress, layer.digest.short(), phase, Some(size));
        let (store, digest, counter) = (
            self.clone(),
            layer.digest,
            begin(Phase::Compressing, layer.size),
        );
        let (_temp, path, blob) = blocking(move || {
            let temp = store.inner.temp_dir()?;
            let path = temp.path().join("layer");
            let missing = || Error::NoRecipe {
                name: digest.short(),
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
        Ok(blob.descriptor(GZIP_LAYER))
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

/// Uploads a blob. Returns false if the repository has it already.
async fn upload(registry: &Registry, blob: Pushed, body: impl Fn() -> Body) -> Result<bool> {
    match registry
        .send(Method::HEAD, &format!("blobs/{}", blob.digest), |request| {
            request
        })
        .await
    {
        Ok(_) => return Ok(false),
        // The next request is refused with a reason, which a response to HEAD lacks.
        Err(Error::NotInRegistry { .. } | Error::Unauthorized { .. }) => {}
        Err(error) => return Err(error),
    }
    let begun = match registry
        .send(Method::POST, "blobs/uploads/", |request| {
            request.header(CONTENT_LENGTH, 0)
        })
        .await
    {
        Err(Error::NotInRegistry { .. }) => {
            Err(registry.bad_answer("the repository has to be created first"))
        }
        begun => begun,
    }?;
    let location = begun.headers().get(LOCATION);
    let mut url = location
        .and_then(|location| begun.url().join(location.to_str().ok()?).ok())
        .ok_or_else(|| registry.bad_answer("it named no location for the upload"))?;
    url.query_pairs_mut()
        .append_pair("digest", &blob.digest.to_string());
    let fill = |request: RequestBuilder| {
        request
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, blob.size)
            .timeout(READ_TIMEOUT + Duration::from_secs(blob.size / BYTES_PER_S_MIN))
            .body(body())
    };
    registry.send(Method::PUT, url.as_str(), fill).await?;
    Ok(true)
}
