//! Reads and writes trees whose links may point anywhere.
//!
//! Every path passes [`resolve`], which keeps it inside its root. The result stays valid because each tree is private to
//! its build, and no container runs on a tree while it is read or written here.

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
pub(crate) use tree::{copy, digest};
pub(crate) use writer::{Owner, Writer, set_access};
