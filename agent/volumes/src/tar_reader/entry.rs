//! Entries of a tar archive and their paths.

/// Type of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Symlink,
    HardLink,
    CharDevice,
    BlockDevice,
    Fifo,
}

/// Header of an entry. [`TarReader`](super::TarReader) returns its data.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Path as written in the archive.
    pub path: Vec<u8>,
    /// Target of a symlink or hard link.
    pub target: Vec<u8>,
    pub kind: Kind,
    /// Permission bits, including setuid, setgid and sticky.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Size of the data that follows, in bytes.
    pub size: u64,
    /// Modification time: seconds since 1970, and nanoseconds.
    pub mtime: (i64, u32),
    /// Major and minor number of a device.
    pub device: (u32, u32),
    /// Extended attributes: names and values.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Entry {
    /// Returns the path for messages.
    pub fn printable_path(&self) -> String {
        printable(&self.path)
    }
}

/// Returns a path as text for messages, cut to 200 characters.
pub fn printable(path: &[u8]) -> String {
    let text = String::from_utf8_lossy(path);
    match text.char_indices().nth(200) {
        None => text.escape_debug().to_string(),
        Some((end, _)) => format!("{}…", text[..end].escape_debug()),
    }
}

/// Returns a path relative to the root, without `.`, `..` and empty parts. `..` cancels the part before it, even if
/// that names a symlink. Returns `None` if a relative path leaves the root.
pub fn normalise(path: &[u8]) -> Option<Vec<u8>> {
    let mut parts = Vec::new();
    for part in path.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." => {
                if parts.pop().is_none() && !path.starts_with(b"/") {
                    return None;
                }
            }
            _ => parts.push(part),
        }
    }
    Some(parts.join(&b'/'))
}
