//! Defects of archives, manifests and layers, each with its cure.

use crate::digest::Digest;
use volume_data::tar_reader;

/// Defect of an image's file or blob. An image with a defect is refused as a whole.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The archive is neither an OCI layout nor written by `docker save`.
    #[error(
        "neither an OCI layout (no index.json) nor an archive of `docker save` (no manifest.json); make one with `docker save -o FILE IMAGE` or `skopeo copy … oci-archive:FILE`"
    )]
    NotAnImage,
    /// The data is not a tar archive.
    #[error("not a tar archive ({0}); copy or download it again")]
    NotATar(String),
    /// The data ends too early.
    #[error("truncated; copy or download it again")]
    Truncated,
    /// The compressed data is damaged.
    #[error("damaged ({0}); copy or download it again")]
    Corrupt(String),
    /// The name of an entry leads above the root.
    #[error(
        "entry `{0}` leads out of its archive, which is hostile or damaged; get it from a trusted source"
    )]
    Traversal(String),
    /// A hard link leads out of the layer.
    #[error(
        "hard link `{path}` to `{target}` leads out of its layer, which is hostile or damaged; get it from a trusted source"
    )]
    LinkOutside {
        /// Path of the entry.
        path: String,
        /// Target of the link.
        target: String,
    },
    /// The target of a hard link is missing.
    #[error(
        "hard link `{path}` to `{target}`, which the layer does not contain; build the image again"
    )]
    LinkMissing {
        /// Path of the entry.
        path: String,
        /// Target of the link.
        target: String,
    },
    /// The entry has a type that layers don't support.
    #[error(
        "entry `{path}` is {kind}, which a layer cannot contain; create the archive with plain tar"
    )]
    EntryKind {
        /// Path of the entry.
        path: String,
        /// Type of the entry.
        kind: String,
    },
    /// A field of the entry is invalid.
    #[error("entry `{path}`: {reason}; build the image again")]
    Entry {
        /// Path of the entry.
        path: String,
        /// Cause of the refusal.
        reason: String,
    },
    /// The data has another digest than its reference.
    #[error("wrong digest: expected {expected}, got {actual}; get it again from a trusted source")]
    WrongDigest {
        /// Digest in the reference.
        expected: Digest,
        /// Digest of the data.
        actual: Digest,
    },
    /// An unpacked layer has another digest than the one in the image's config.
    #[error(
        "unpacks to {actual}, but the image's config lists diff_id {expected}; build the image again"
    )]
    WrongDiffId {
        /// Digest in the config.
        expected: Digest,
        /// Digest of the unpacked layer.
        actual: Digest,
    },
    /// The data has another size than its reference.
    #[error("wrong size: expected {expected} bytes, got {actual}; download it again")]
    WrongSize {
        /// Size in the reference, in bytes.
        expected: u64,
        /// Size of the data, in bytes.
        actual: u64,
    },
    /// A limit is exceeded.
    #[error("too large: {quantity} exceeds the limit of {limit}; build a smaller image")]
    TooLarge {
        /// Quantity that exceeds its limit.
        quantity: &'static str,
        /// Value of the limit.
        limit: u64,
    },
    /// A blob is listed but missing.
    #[error("refers to {0}, which is missing; save or push the image again")]
    MissingBlob(String),
    /// A JSON document can't be parsed or contradicts itself.
    #[error("invalid content ({0}); build or save the image again")]
    Malformed(String),
    /// The media type is unknown.
    #[error(
        "media type `{0}` is not supported; build the image with tar layers, plain or compressed by gzip or zstd"
    )]
    MediaType(String),
    /// The digest is malformed or uses another algorithm.
    #[error("{0}; only sha256 is supported, build the image again")]
    BadDigest(String),
    /// The image has no variant for this machine.
    #[error("no variant for {platform} (available: {found}); build it for {platform}")]
    Platform {
        /// Platform of this machine.
        platform: String,
        /// Platforms of the image, listed.
        found: String,
    },
    /// The archive gives the image an invalid name.
    #[error("gives the image the name `{name}`: {reason}; save the image again under a valid name")]
    BadName {
        /// Name in the archive.
        name: String,
        /// Cause of the refusal.
        reason: String,
    },
    /// The user gave one name for an archive of several images.
    #[error("contains {0} images, so one name cannot apply to it; load it without a name")]
    NameForSeveral(usize),
}

impl From<tar_reader::Fault> for Fault {
    fn from(fault: tar_reader::Fault) -> Self {
        match fault {
            tar_reader::Fault::NotATar(reason) => Self::NotATar(reason),
            tar_reader::Fault::Truncated => Self::Truncated,
            tar_reader::Fault::EntryKind { path, kind } => Self::EntryKind { path, kind },
            tar_reader::Fault::Entry { path, reason } => Self::Entry { path, reason },
            tar_reader::Fault::TooLarge { quantity, limit } => Self::TooLarge { quantity, limit },
        }
    }
}
