//! Manifests and indexes, in OCI's and Docker's formats.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::json::{nullable, parse};
use super::platform::{Fit, Platform};
use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::fault::Fault;

pub(crate) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub(crate) const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub(crate) const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub(crate) const DOCKER_CONFIG: &str = "application/vnd.docker.container.image.v1+json";
pub(crate) const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const OCI_GZIP_LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
pub(crate) const DOCKER_GZIP_LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// Annotation with an image's full name, written by containerd and Docker.
pub(crate) const NAME_ANNOTATION: &str = "io.containerd.image.name";
/// Annotation with a tag or a full name, defined by the OCI image specification.
pub(crate) const REF_ANNOTATION: &str = "org.opencontainers.image.ref.name";

/// Maximum nesting of indexes.
pub(crate) const INDEX_DEPTH_MAX: usize = 4;

/// Supported media types of layers. The data itself determines its compression.
const LAYER_TYPES: [&str; 10] = [
    OCI_LAYER,
    OCI_GZIP_LAYER,
    "application/vnd.oci.image.layer.v1.tar+zstd",
    "application/vnd.oci.image.layer.nondistributable.v1.tar",
    "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip",
    "application/vnd.oci.image.layer.nondistributable.v1.tar+zstd",
    "application/vnd.docker.image.rootfs.diff.tar",
    DOCKER_GZIP_LAYER,
    "application/vnd.docker.image.rootfs.diff.tar.zstd",
    "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip",
];

/// Reference to a blob, with its digest and size.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) media_type: String,
    pub(crate) digest: String,
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<Platform>,
    #[serde(
        default,
        deserialize_with = "nullable",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub(crate) annotations: BTreeMap<String, String>,
}

impl Descriptor {
    pub(crate) fn digest(&self, object: &str) -> Result<Digest> {
        self.digest.parse().map_err(|_| {
            let shown: String = self.digest.chars().take(100).collect();
            Error::invalid(object, Fault::BadDigest(format!("bad digest `{shown}`")))
        })
    }

    /// Returns how well the entry of an index suits a platform, or `None` if it doesn't.
    pub(crate) fn fit(&self, platform: &Platform) -> Option<Fit> {
        platform.fit(self.platform.as_ref()?)
    }

    /// Returns true for a gzip layer that registries store themselves.
    pub(crate) fn is_gzip_layer(&self) -> bool {
        matches!(self.media_type.as_str(), OCI_GZIP_LAYER | DOCKER_GZIP_LAYER)
    }

    pub(crate) fn is_index(&self) -> bool {
        matches!(self.media_type.as_str(), OCI_INDEX | DOCKER_INDEX)
    }
}

/// List of images: those of a layout, or the variants of one image for several platforms.
#[derive(Debug, Deserialize)]
pub(crate) struct Index {
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) manifests: Vec<Descriptor>,
}

/// List of the blobs of an image for one platform.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) schema_version: u32,
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) media_type: String,
    pub(crate) config: Descriptor,
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) layers: Vec<Descriptor>,
}

impl Manifest {
    /// Returns the manifest of a config and of uncompressed layers, given by digest and size.
    pub(crate) fn uncompressed(
        config: &[u8],
        layers: impl IntoIterator<Item = (Digest, u64)>,
    ) -> Self {
        let descriptor = |media_type: &str, (digest, size): (Digest, u64)| Descriptor {
            media_type: media_type.to_owned(),
            digest: digest.to_string(),
            size,
            platform: None,
            annotations: BTreeMap::new(),
        };
        Self {
            schema_version: 2,
            media_type: OCI_MANIFEST.to_owned(),
            config: descriptor(OCI_CONFIG, (Digest::of(config), config.len() as u64)),
            layers: layers
                .into_iter()
                .map(|layer| descriptor(OCI_LAYER, layer))
                .collect(),
        }
    }

    pub(crate) fn encode(&self, object: &str) -> Result<Vec<u8>> {
        serde_json::to_vec(self)
            .map_err(|error| Error::invalid(object, Fault::Malformed(error.to_string())))
    }
}

/// Returns the path of a blob in an OCI layout.
pub(crate) fn blob_name(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

/// Returns true if a document is an index. Checks the content, because some layouts leave out media types.
pub(crate) fn is_index(bytes: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Shape {
        manifests: Option<serde::de::IgnoredAny>,
    }
    serde_json::from_slice::<Shape>(bytes).is_ok_and(|shape| shape.manifests.is_some())
}

/// Parses a manifest. Fails if it doesn't describe a container image.
pub(crate) fn parse_manifest(object: &str, bytes: &[u8]) -> Result<Manifest> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Kind {
        #[serde(default)]
        schema_version: Option<u32>,
        #[serde(default)]
        media_type: Option<String>,
    }
    let kind: Kind = parse(object, bytes)?;
    let refuse = |media_type: String| Err(Error::invalid(object, Fault::MediaType(media_type)));
    match kind.media_type {
        Some(other) if !matches!(other.as_str(), "" | OCI_MANIFEST | DOCKER_MANIFEST) => {
            return refuse(other);
        }
        _ if kind.schema_version == Some(1) => {
            return refuse("application/vnd.docker.distribution.manifest.v1+json".to_owned());
        }
        _ => {}
    }
    let manifest: Manifest = parse(object, bytes)?;
    if !matches!(
        manifest.config.media_type.as_str(),
        "" | OCI_CONFIG | DOCKER_CONFIG
    ) {
        return refuse(manifest.config.media_type);
    }
    for layer in &manifest.layers {
        if !LAYER_TYPES.contains(&layer.media_type.as_str()) {
            return Err(Error::invalid(
                format!("{object}: layer {}", layer.digest(object)?),
                Fault::MediaType(layer.media_type.chars().take(100).collect()),
            ));
        }
    }
    Ok(manifest)
}

/// Returns the first of the index entries that suit a platform best. A single entry without a platform is accepted, too.
pub(crate) fn select<'a>(
    object: &str,
    index: &'a Index,
    host: &Platform,
) -> Result<&'a Descriptor> {
    let fitting = index
        .manifests
        .iter()
        .filter_map(|entry| Some((entry.fit(host)?, entry)));
    if let Some((_, entry)) = fitting.min_by_key(|(fit, _)| Reverse(*fit)) {
        return Ok(entry);
    }
    if let [only] = index.manifests.as_slice()
        && only.platform.is_none()
    {
        return Ok(only);
    }
    let found: Vec<String> = index
        .manifests
        .iter()
        .filter_map(|entry| entry.platform.as_ref())
        .map(Platform::label)
        .take(20)
        .collect();
    let found = if found.is_empty() {
        "none".to_owned()
    } else {
        found.join(", ")
    };
    Err(Error::invalid(
        object,
        Fault::Platform {
            platform: host.label(),
            found,
        },
    ))
}
