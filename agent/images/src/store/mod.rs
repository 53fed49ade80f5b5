//! Image store: a folder with the images of this node.
//!
//! ```text
//! images/lock               held by the process that has the store open
//!        index.json         index of the images
//!        blobs/sha256/HEX   indexes, manifests and configs, unchanged
//!        layers/HEX         unpacked layers, by chain id; those of repacked images are links to others
//!        recipes/HEX        tar headers of the layers, by chain id
//!        reserve            space for writing the index on a full disk
//!        tmp/N              temporary files
//! ```
//!
//! - All files that an index refers to are synced before the index is written, with one `syncfs` per load or pull.
//!   Other files are garbage. They are removed right after a failure, or at the next start after a crash.
//! - Garbage collection pauses while a load or pull is in progress, because the index doesn't refer to new layers
//!   yet. The last load or pull to finish starts it.
//! - A layer's blob is unpacked as it arrives, and never stored. Its recipe and its files give the uncompressed archive again.
//! - Layers of release 0.1.0 have no recipe. They count as missing for loads and pulls, which then add the recipe.
//!   Until then, `repack` provides a copy of their images.

mod blobs;
mod commit;
mod documents;
mod export;
mod handle;
mod hold;
mod image_info;
mod index;
mod layer;
mod layer_locks;
mod prune;
mod remote_blobs;
mod repack;
mod reserve;
mod state;
mod tags;
mod temp_dir;

pub use export::{Exported, ExportedLayer};
pub use handle::Store;
pub use hold::Hold;
pub use image_info::{Image, ImageInfo};
pub(crate) use index::{ImageRecord, seconds};
pub use index::{LayerRecord, Removed, TagOrigin};
pub(crate) use layer::{LayerJob, StagedLayer};
pub(crate) use layer_locks::LayerGuard;
pub use prune::{CacheLimit, Pruned};
pub(crate) use remote_blobs::RemoteBlob;
pub(crate) use state::{Ingest, Inner};
pub(crate) use tags::Publication;
pub(crate) use temp_dir::TempDir;
