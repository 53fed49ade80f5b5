//! One round of making a folder equal to a folder on another node.
//!
//! The receiver has an index of its copy, in the order of a walk: for each entry a stamp of the
//! source's stat, and the hashes of its blocks. The sender merges its walk with that index and
//! sends the differences. The receiver applies them in place and writes the next index.
//!
//! The sender requests the index in pages and writes nothing until a page has arrived. Only one
//! side writes at a time, so that bounded pipes can't deadlock, not even after a failure.
//!
//! The index is absent while the copy changes. After an interrupted round, the receiver rebuilds
//! the index from the content of the copy.
//!
//! `mirror` does the same within one node, without a stream. `journal` stores a round before it
//! changes the copy.

mod blocks;
mod index;
mod index_file;
mod journal;
mod merge;
mod mirror;
mod receiver;
mod sender;
mod stamps;
mod wire;

pub use journal::Journal;
pub use mirror::{Mirror, Round, Writers, file_versions};
pub use receiver::{Progress, receive};
pub use sender::send;
