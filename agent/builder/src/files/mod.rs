//! Reads and writes trees whose links may point anywhere.
//!
//! Every path passes [`resolve`], which keeps it inside its root. The result stays valid because one build at a time uses
//! a tree, and no container runs on a tree while it is read or written here.

mod archive;
mod download;
mod root;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

pub(crate) use archive::{detect_tar, unpack, unpack_file};
pub(crate) use download::download;
pub(crate) use root::{Selected, remove, resolve, select};
pub(crate) use tree::{ContentHash, copy, copy_dirs, digest};
pub use writer::CAPABILITY;
pub(crate) use writer::{Attributes, Content, Owner, Writer, set_access};
