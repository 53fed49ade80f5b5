//! Looks up an image in its registry or in a mirror.

use std::collections::BTreeSet;

use reqwest::Method;
use reqwest::header::ACCEPT;

use crate::digest::{Digest, ImageId};
use crate::documents::{
    DOCKER_INDEX, DOCKER_MANIFEST, INDEX_DEPTH_MAX, Index, OCI_INDEX, OCI_MANIFEST, Platform,
    is_index, parse, parse_manifest, select,
};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Limits, within};
use crate::reference::Reference;
use crate::registry::{Auth, PullOptions, Registry};

/// Image in a registry.
pub struct RemoteImage {
    /// Id of the image for the requested platform.
    pub id: ImageId,
    /// Digest of `root`.
    pub digest: Digest,
    /// Manifest or index that the name refers to.
    pub root: Vec<u8>,
    /// Platforms of an index, or the one of a single image.
    pub platforms: Vec<Platform>,
    /// Platform of the image `id`.
    pub platform: Platform,
    pub(super) reference: Reference,
    pub(super) manifest: Vec<u8>,
    pub(super) config: Vec<u8>,
    /// Digests of the indexes that lead to the manifest.
    pub(super) lists: BTreeSet<Digest>,
    /// Server that has answered, then the remaining ones.
    pub(super) servers: Vec<Registry>,
    pub(super) limits: Limits,
}

impl RemoteImage {
    /// Reads and verifies an image's manifest and config. Tries the mirrors first.
    pub async fn find(reference: &Reference, auth: &Auth, options: &PullOptions) -> Result<Self> {
        let origin = Registry::of(reference, "pull", auth, options).await?;
        for mirror in &options.mirrors {
            if mirror.registry != reference.registry() {
                continue;
            }
            match Self::read(
                Registry::mirror(mirror, reference, options).await?,
                reference,
                options,
            )
            .await
            {
                Ok(mut found) => {
                    found.servers.push(origin);
                    return Ok(found);
                }
                Err(error) => tracing::info!(%error, "skipping a mirror"),
            }
        }
        Self::read(origin, reference, options).await
    }

    async fn read(
        registry: Registry,
        reference: &Reference,
        options: &PullOptions,
    ) -> Result<Self> {
        let bytes_max = options.limits.metadata_bytes_max;
        let wanted = options.platform.clone().unwrap_or_else(Platform::host);
        let asked = reference.digest().map(|digest| digest.to_string());
        let asked = asked.as_deref().or(reference.tag()).unwrap_or("latest");
        let object = format!("{}: manifest {asked}", registry.name);
        let root = read_manifest(&registry, asked, bytes_max).await?;
        let (mut manifest, mut lists, mut platforms) = (root.clone(), BTreeSet::new(), Vec::new());
        while is_index(&manifest) {
            lists.insert(Digest::of(&manifest));
            if lists.len() > INDEX_DEPTH_MAX {
                let fault = Fault::Malformed("its indexes are nested too deeply".to_owned());
                return Err(Error::invalid(object, fault));
            }
            let index: Index = parse(&object, &manifest)?;
            let entry = select(&object, &index, &wanted)?.digest(&object)?;
            platforms.extend(
                index
                    .manifests
                    .into_iter()
                    .filter_map(|entry| entry.platform),
            );
            manifest = read_manifest(&registry, &entry.to_string(), bytes_max).await?;
        }
        let entry = parse_manifest(&object, &manifest)?.config;
        let id = entry.digest(&object)?;
        let object = format!("{}: config {id}", registry.name);
        within("config in bytes", entry.size, bytes_max)
            .map_err(|fault| Error::invalid(&object, fault))?;
        let response = registry
            .send(Method::GET, &format!("blobs/{id}"), |request| request)
            .await?;
        let config = registry.body(response, entry.size, &object).await?;
        verify(&object, &config, id)?;
        let platform: Platform = parse(&object, &config)?;
        if platforms.is_empty() {
            platforms.push(platform.clone());
        }
        Ok(Self {
            id,
            digest: Digest::of(&root),
            root,
            platforms,
            platform,
            reference: reference.clone(),
            manifest,
            config,
            lists,
            servers: vec![registry],
            limits: options.limits,
        })
    }
}

/// Returns the manifest or index with this tag or digest.
async fn read_manifest(registry: &Registry, asked: &str, bytes_max: u64) -> Result<Vec<u8>> {
    let accept = [OCI_MANIFEST, OCI_INDEX, DOCKER_MANIFEST, DOCKER_INDEX].join(", ");
    let path = format!("manifests/{asked}");
    let response = registry
        .send(Method::GET, &path, |request| {
            request.header(ACCEPT, &accept)
        })
        .await?;
    let announced = response.headers().get("docker-content-digest");
    let requested = asked.parse().ok().filter(|_| asked.contains(':'));
    let expected = requested.or_else(|| announced?.to_str().ok()?.parse().ok());
    let object = format!("{}: manifest {asked}", registry.name);
    let body = registry.body(response, bytes_max, &object).await?;
    if let Some(expected) = expected {
        verify(&object, &body, expected)?;
    }
    Ok(body)
}

pub(super) fn verify(object: &str, document: &[u8], expected: Digest) -> Result<()> {
    match Digest::of(document) {
        actual if actual == expected => Ok(()),
        actual => Err(Error::wrong_digest(object, expected, actual)),
    }
}
