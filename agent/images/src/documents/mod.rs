//! JSON documents of images: indexes, manifests and configs. Unknown fields are ignored.

mod config;
mod json;
mod manifest;
mod platform;
#[cfg(test)]
mod tests;

pub use config::{ImageConfig, ImageHealthCheck};
pub(crate) use config::{ParsedImage, ParsedLayer, parse_image};
pub(crate) use json::parse;
pub(crate) use manifest::{
    DOCKER_CONFIG, DOCKER_GZIP_LAYER, DOCKER_INDEX, DOCKER_MANIFEST, Descriptor, INDEX_DEPTH_MAX,
    Index, Manifest, NAME_ANNOTATION, OCI_INDEX, OCI_LAYER, OCI_MANIFEST, REF_ANNOTATION,
    blob_name, is_index, parse_manifest, select,
};
pub use platform::Platform;
