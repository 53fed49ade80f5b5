//! Packs a folder on Linux, with all that its files have.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::headers::write_headers;
use super::{SECTOR_BYTES, padding};
use crate::entry::Kind;
use crate::error::Context;
use crate::tar_reader::EXTENTS_MAX;
use crate::walk::{HardLinks, Mounts, Walk};
use crate::{BUFFER_BYTES, extents};

/// Writes a sorted archive of the folder or file `path`, whose entry is called `name`: `.` gives
/// the content of a folder. Follows a link at `path` and no other. Skips sockets.
///
/// Fails if an entry is unreadable or a file shrinks. The output then lacks the end marker.
pub fn pack(path: &Path, name: &str, mut output: impl Write) -> io::Result<()> {
    run(path, name.trim_end_matches('/').as_bytes(), &mut output)
}

fn run(root: &Path, name: &[u8], output: &mut dyn Write) -> io::Result<()> {
    let output = &mut BufWriter::with_capacity(BUFFER_BYTES, output);
    let mut walk = Walk::new(root, Mounts::Enter);
    let mut links = HardLinks::<Vec<u8>>::default();
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        if let Some(inode) = walk.open()? {
            let path = &walk.path[..];
            let full = if path.is_empty() {
                name.to_vec()
            } else {
                [name, path].join(&b'/')
            };
            let mut entry = inode.describe(&full).at(root, path)?;
            if full == b"." && entry.kind != Kind::Folder {
                return Err(io::ErrorKind::NotADirectory).at(root, path);
            }
            if let Some(first) = links.get(&inode.stat) {
                entry.kind = Kind::HardLink(first.clone());
            }
            links.insert(&inode.stat, || full);
            let extents = match entry.kind {
                Kind::File { size } => map(&inode.file, size).at(root, path)?,
                _ => Vec::new(),
            };
            let stored = write_headers(output, &entry, &extents)?;
            for Range { start, end } in extents {
                for offset in (start..end).step_by(BUFFER_BYTES) {
                    let data = &mut buffer[..BUFFER_BYTES.min((end - offset) as usize)];
                    inode
                        .file
                        .read_exact_at(data, offset)
                        .map_err(explain_eof)
                        .at(root, path)?;
                    output.write_all(data)?;
                }
            }
            output.write_all(&[0; SECTOR_BYTES][..padding(stored)])?;
        }
        if !walk.advance() {
            output.write_all(&[0; 2 * SECTOR_BYTES])?;
            return output.flush();
        }
    }
}

fn explain_eof(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ io::ErrorKind::UnexpectedEof => {
            io::Error::new(kind, "the file shrank while it was read")
        }
        _ => error,
    }
}

/// Returns the runs of data, in whole sectors. Holes beyond the limit are stored as zeros.
fn map(file: &File, size: u64) -> io::Result<Vec<Range<u64>>> {
    let sector = SECTOR_BYTES as u64;
    let mut map = Vec::new();
    let mut end = 0;
    while let Some(extent) = extents::first(file, end..size)? {
        end = if map.len() + 2 < EXTENTS_MAX {
            extent.end.next_multiple_of(sector).min(size)
        } else {
            size
        };
        map.push(extent.start / sector * sector..end);
    }
    Ok(map)
}
