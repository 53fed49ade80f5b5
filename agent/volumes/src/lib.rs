//! Copies the content of volumes: between nodes with [`send`] and [`receive`], within a node
//! with [`Mirror`], and to and from tar archives with [`archive`].
//!
//! Folders, streams and archives are untrusted. Each file operation is relative to an open folder
//! and follows no link. All calls block, and need Linux 5.6 and `/proc`.

pub mod archive;
mod entry;
mod error;
mod extents;
mod inode;
mod reflink;
mod space;
mod sync;
mod target;
mod walk;
mod writeback;

pub use space::{needed_bytes, spare_bytes};
pub use sync::{Mirror, Progress, Round, Writers, file_versions, receive, send};

/// Reads and writes a folder entry by entry, for other formats.
pub mod tree {
    pub use crate::entry::{Attributes, Entry, Kind, check_depth};
    pub use crate::inode::Inode;
    pub use crate::target::Target;
    pub use crate::walk::{Mounts, Walk};
}

/// Size of the reads and writes on streams.
const BUFFER_BYTES: usize = 256 << 10;
