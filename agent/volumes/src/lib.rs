//! Copies the content of volumes: between nodes with [`send`] and [`receive`], and to and from
//! tar archives with [`archive`].
//!
//! Folders, streams and archives are untrusted. Each file operation is relative to an open folder
//! and follows no link. All calls block, and need Linux 5.6 and `/proc`.

pub mod archive;
mod entry;
mod error;
mod extents;
mod inode;
mod sync;
mod target;
mod walk;
mod writeback;

pub use sync::{Progress, receive, send};

pub use sync::Journal;

/// Size of the reads and writes on streams.
const BUFFER_BYTES: usize = 256 << 10;
