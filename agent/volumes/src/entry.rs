//! The description of a file, apart from its content.
//!
//! A path is a byte string of names joined by `/`. The path of the root is empty.

use std::collections::BTreeMap;
use std::io;

use bincode::{Decode, Encode};

use crate::error::invalid;

/// Each level of folders holds one descriptor open.
pub const DEPTH_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 255;

#[derive(Encode, Decode)]
pub struct Entry {
    pub path: Vec<u8>,
    pub kind: Kind,
    pub attributes: Attributes,
}

#[derive(Encode, Decode, PartialEq)]
pub enum Kind {
    Folder,
    File {
        size: u64,
    },
    Symlink(Vec<u8>),
    /// Another name of the earlier entry with this path.
    HardLink(Vec<u8>),
    Fifo,
    CharDevice(u64),
    BlockDevice(u64),
}

#[derive(Encode, Decode, Clone, Default, PartialEq)]
pub struct Attributes {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    /// Seconds and nanoseconds.
    pub mtime: (i64, u32),
    pub xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// Splits a path into its names. Refuses a path that could leave the root or exceeds the limits.
pub fn names(path: &[u8]) -> io::Result<Vec<&[u8]>> {
    if path.is_empty() {
        return Ok(Vec::new());
    }
    let names: Vec<_> = path
        .split(|&byte| byte == b'/')
        .take(DEPTH_MAX + 1)
        .collect();
    check_depth(names.len())?;
    for &name in &names {
        if matches!(name, b"" | b"." | b"..") {
            return Err(invalid(
                "the path must be relative and stay inside the folder",
            ));
        }
        if name.len() > NAME_BYTES_MAX || name.contains(&0) {
            return Err(invalid("a name is too long or contains a zero byte"));
        }
    }
    Ok(names)
}

pub fn check_depth(depth: usize) -> io::Result<()> {
    if depth > DEPTH_MAX {
        return Err(invalid(format!("more than {DEPTH_MAX} levels of folders")));
    }
    Ok(())
}

/// Returns true if a walk visits `a` before `b`.
pub fn precedes(a: &[u8], b: &[u8]) -> bool {
    let rank = |&byte: &u8| if byte == b'/' { 0 } else { byte };
    a != b && a.iter().map(rank).lt(b.iter().map(rank))
}
