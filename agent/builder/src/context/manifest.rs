//! Record of the content of a copy, so that unchanged files are neither sent nor read again.
//!
//! The file exists only while it describes the copy. Neither is synced, so both are valid for one boot of the node.
//! After the boot's id, each entry has three fields that end in a zero byte: path, stamp, and the content's digest.

use crate::files::ContentHash;
use images::Digest;
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::{fs, io};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Entries by their relative path.
#[derive(Default)]
pub(super) struct Manifest(pub HashMap<OsString, Record>);

pub(super) struct Record {
    /// Text that changes with the client's entry. Starts with the entry's kind.
    pub stamp: String,
    /// Digest of a regular file; zeros for other entries.
    pub content: ContentHash,
}

impl Manifest {
    /// Returns the manifest and the digest of its file, or `None` if that is missing, damaged or from an earlier boot.
    pub fn read(path: &Path) -> Option<(Self, Digest)> {
        let bytes = fs::read(path).ok()?;
        let mut rest = bytes.strip_prefix(fs::read(BOOT_ID).ok()?.as_slice())?;
        let mut entries = HashMap::new();
        while !rest.is_empty() {
            let mut fields = rest.splitn(3, |byte| *byte == 0);
            let (path, stamp) = (fields.next()?, fields.next()?);
            let (content, behind) = fields.next()?.split_first_chunk()?;
            let record = Record {
                stamp: str::from_utf8(stamp).ok()?.into(),
                content: *content,
            };
            entries.insert(OsStr::from_bytes(path).into(), record);
            rest = behind.strip_prefix(&[0])?;
        }
        Some((Self(entries), Digest::of(&bytes)))
    }

    /// Returns the digest of the file.
    pub fn write(&self, path: &Path) -> io::Result<Digest> {
        let mut bytes = fs::read(BOOT_ID)?;
        for (name, record) in &self.0 {
            for field in [name.as_bytes(), record.stamp.as_bytes(), &record.content] {
                bytes.extend_from_slice(field);
                bytes.push(0);
            }
        }
        let new = path.with_extension("new");
        fs::write(&new, &bytes)?;
        fs::rename(new, path).map(|()| Digest::of(&bytes))
    }
}
