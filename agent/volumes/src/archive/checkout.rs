//! Reduces an uploaded archive to what a checkout of Git has: folders, files that may be executable, and links.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::path::Path;

use super::headers::write_headers;
use super::reader::Reader;
use super::{SECTOR_BYTES, padding};
use crate::entry::{Attributes, Entry, Kind};
use crate::error::{Context, invalid};

/// Length of a path in an error.
const SHOWN_BYTES_MAX: usize = 200;

/// Limits of the unpacked files.
#[derive(Debug, Clone, Copy)]
pub struct CheckoutLimits {
    /// Sum of their sizes. Holes and hard links count in full.
    pub bytes_max: u64,
    /// Number of files, folders and links.
    pub entries_max: usize,
}

/// Copies an archive without its owners, special modes and extended attributes. All entries get the time `mtime_seconds`.
///
/// Fails with `FileTooLarge` as soon as a header exceeds the limits. Fails with `InvalidData` if the input is no complete tar
/// archive, has a device, or has a path or a link that leaves the folder.
pub fn repack_as_checkout(
    input: &mut dyn Read,
    mut output: &mut dyn Write,
    limits: CheckoutLimits,
    mtime_seconds: i64,
) -> io::Result<()> {
    let mut reader = Reader::new(input);
    let mut listing = Listing::new(limits);
    let mut is_empty = true;
    while let Some(mut entry) = reader.next_entry()? {
        let shown = entry.path.get(..SHOWN_BYTES_MAX).unwrap_or(&entry.path);
        listing.add(&entry).at(Path::new(""), shown)?;
        if entry.path.is_empty() || is_apple_double(&entry) {
            continue;
        }
        is_empty = false;
        let is_executable = entry.kind == Kind::Folder || entry.attributes.mode & 0o100 != 0;
        entry.attributes = Attributes {
            mode: if is_executable { 0o755 } else { 0o644 },
            mtime: (mtime_seconds, 0),
            ..Attributes::default()
        };
        let content = match entry.kind {
            Kind::File { size } => 0..size,
            _ => 0..0,
        };
        let size = write_headers(&mut output, &entry, &[content])?;
        copy_content(&mut reader, output, size)?;
    }
    if is_empty {
        return Err(invalid("it has no files"));
    }
    output.write_all(&[0; 2 * SECTOR_BYTES])?;
    output.flush()
}

/// Returns true for a file `._NAME`, in which the tar of macOS stores the attributes of `NAME`.
fn is_apple_double(entry: &Entry) -> bool {
    let name = entry
        .path
        .rsplit(|byte| *byte == b'/')
        .next()
        .unwrap_or_default();
    matches!(entry.kind, Kind::File { .. }) && name.starts_with(b"._")
}

/// Writes the content of the current entry, with zeros for its holes.
fn copy_content(reader: &mut Reader<'_>, output: &mut dyn Write, size: u64) -> io::Result<()> {
    let mut position = 0;
    while let Some((offset, data)) = reader.next_data()? {
        write_zeros(output, offset.saturating_sub(position))?;
        output.write_all(data)?;
        position = offset + data.len() as u64;
    }
    write_zeros(output, size.saturating_sub(position) + padding(size) as u64)
}

fn write_zeros(output: &mut dyn Write, count: u64) -> io::Result<()> {
    io::copy(&mut io::repeat(0).take(count), output).map(drop)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Folder,
    File { size: u64 },
    Symlink,
}

/// The entries so far.
struct Listing {
    limits: CheckoutLimits,
    bytes: u64,
    entries: usize,
    /// The key is a hash of the path, so that long paths need no memory.
    paths: HashMap<u64, Listed>,
    hasher: RandomState,
}

impl Listing {
    fn new(limits: CheckoutLimits) -> Self {
        Self {
            limits,
            bytes: 0,
            entries: 0,
            paths: HashMap::new(),
            hasher: RandomState::new(),
        }
    }

    fn add(&mut self, entry: &Entry) -> io::Result<()> {
        let listed = match &entry.kind {
            Kind::Folder => Listed::Folder,
            Kind::File { size } => Listed::File { size: *size },
            Kind::Symlink(target) if stays_inside(&entry.path, target) => Listed::Symlink,
            Kind::Symlink(_) => return Err(invalid("the link leads out of the folder")),
            Kind::HardLink(first) => match self.get(first) {
                Some(file @ Listed::File { .. }) => file,
                _ => return Err(invalid("the hard link names no earlier file")),
            },
            Kind::Fifo | Kind::CharDevice(_) | Kind::BlockDevice(_) => {
                return Err(invalid("devices and pipes are not allowed"));
            }
        };
        self.insert(&entry.path, listed)?;

        // An archive needs no entries for its folders.
        let mut path = &entry.path[..];
        while let Some(end) = path.iter().rposition(|byte| *byte == b'/') {
            path = &path[..end];
            match self.get(path) {
                None => self.insert(path, Listed::Folder)?,
                Some(Listed::Folder) => break,
                Some(_) => return Err(invalid("the path leads through a link or a file")),
            }
        }
        Ok(())
    }

    fn get(&self, path: &[u8]) -> Option<Listed> {
        self.paths.get(&self.hasher.hash_one(path)).copied()
    }

    fn insert(&mut self, path: &[u8], listed: Listed) -> io::Result<()> {
        let CheckoutLimits {
            bytes_max,
            entries_max,
        } = self.limits;
        self.entries += 1;
        if self.entries > entries_max {
            return Err(too_large(format!(
                "there are more than {entries_max} files and folders"
            )));
        }
        if let Listed::File { size } = listed {
            self.bytes = self.bytes.saturating_add(size);
        }
        if self.bytes > bytes_max {
            return Err(too_large(format!(
                "the files have more than {} MB",
                bytes_max / 1_000_000
            )));
        }
        match self.paths.insert(self.hasher.hash_one(path), listed) {
            Some(Listed::Folder) if listed != Listed::Folder => {
                Err(invalid("a folder has this path already"))
            }
            _ => Ok(()),
        }
    }
}

fn too_large(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, text)
}

/// Returns true if a link can't lead out of the folder. `..` may only begin the target: a name before it could be another link.
fn stays_inside(path: &[u8], target: &[u8]) -> bool {
    let mut levels_above = path.split(|byte| *byte == b'/').count() - 1;
    for name in target.split(|byte| *byte == b'/') {
        match name {
            b"" | b"." => {}
            b".." if levels_above == 0 => return false,
            b".." => levels_above -= 1,
            _ => levels_above = 0,
        }
    }
    !target.starts_with(b"/")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: CheckoutLimits = CheckoutLimits {
        bytes_max: 1_000_000,
        entries_max: 6,
    };

    fn entry(path: &str, kind: Kind) -> Entry {
        let attributes = Attributes {
            uid: 501,
            mode: 0o4700,
            xattrs: [(b"security.capability".to_vec(), vec![1])].into(),
            ..Attributes::default()
        };
        Entry {
            path: path.into(),
            kind,
            attributes,
        }
    }

    /// Returns a file that is one hole.
    fn file(path: &str, size: u64) -> Entry {
        entry(path, Kind::File { size })
    }

    fn link(path: &str, target: &str) -> Entry {
        entry(path, Kind::Symlink(target.into()))
    }

    fn hard_link(path: &str, first: &str) -> Entry {
        entry(path, Kind::HardLink(first.into()))
    }

    fn repack(entries: &[Entry]) -> io::Result<Vec<u8>> {
        let mut input = Vec::new();
        for entry in entries {
            write_headers(&mut input, entry, &[])?;
        }
        input.extend([0; 2 * SECTOR_BYTES]);
        let mut output = Vec::new();
        repack_as_checkout(&mut &input[..], &mut output, LIMITS, 7)?;
        Ok(output)
    }

    #[test]
    fn only_what_git_stores_is_left() -> io::Result<()> {
        let output = repack(&[
            file("./._run", 9),
            file("./run", 700),
            link("./bin/run", "../run"),
        ])?;
        let mut input = &output[..];
        let mut reader = Reader::new(&mut input);
        let plain = Attributes {
            mode: 0o755,
            mtime: (7, 0),
            ..Attributes::default()
        };
        for expected in [file("run", 700), link("bin/run", "../run")] {
            let found = reader.next_entry()?.unwrap();
            assert_eq!(found.path, expected.path);
            assert!(found.kind == expected.kind && found.attributes == plain);
        }
        assert!(reader.next_entry()?.is_none());
        Ok(())
    }

    #[test]
    fn nothing_leaves_the_folder_or_passes_a_limit() {
        for (entries, reason) in [
            (vec![file("../a", 0)], "stay inside"),
            (vec![file("/a", 0)], "absolute"),
            (vec![link("a", "/etc")], "leads out"),
            (vec![link("a/b", "../..")], "leads out"),
            (vec![link("a", "."), link("b", "a/..")], "leads out"),
            (vec![link("a", "."), link("a/b", "..")], "through a link"),
            (
                vec![file("a/b/c", 0), link("a", ".")],
                "a folder has this path",
            ),
            (
                vec![link("a/b", ".."), hard_link("c", "a/b")],
                "no earlier file",
            ),
            (vec![hard_link("a", "../b")], "stay inside"),
            (vec![entry("disk", Kind::BlockDevice(1))], "devices"),
            (vec![entry(".", Kind::Folder)], "no files"),
            (vec![file("a", 1 << 40)], "more than 1 MB"),
            (
                vec![file("a", 600_000), hard_link("b", "a")],
                "more than 1 MB",
            ),
            (vec![file("a/b/c/d/e/f/g", 0)], "more than 6 files"),
        ] {
            let error = repack(&entries).unwrap_err().to_string();
            assert!(error.contains(reason), "{reason}: {error}");
        }
    }
}
