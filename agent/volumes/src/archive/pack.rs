//! Writes a PAX archive, with sparse files in GNU's format 1.0.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use tar::{EntryType, Header};

use super::pax::{Records, format_time};
use super::{EXTENTS_MAX, SECTOR_BYTES, padding};
use crate::entry::{Entry, Kind};
use crate::error::Context;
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

/// Writes everything that precedes the content. Returns the size of the content without holes.
fn write_headers(
    output: &mut impl Write,
    entry: &Entry,
    extents: &[Range<u64>],
) -> io::Result<u64> {
    let stored: u64 = extents.iter().map(|extent| extent.end - extent.start).sum();
    let mut header = Header::new_ustar();
    let mut records = Records::default();
    let mut path = entry.path.clone();
    let mut map = Vec::new();
    let (kind, link, device): (_, &[u8], _) = match &entry.kind {
        Kind::Folder => (EntryType::Directory, b"", 0),
        Kind::File { .. } => (EntryType::Regular, b"", 0),
        Kind::Symlink(target) => (EntryType::Symlink, target, 0),
        Kind::HardLink(first) => (EntryType::Link, first, 0),
        Kind::Fifo => (EntryType::Fifo, b"", 0),
        Kind::CharDevice(device) => (EntryType::Char, b"", *device),
        Kind::BlockDevice(device) => (EntryType::Block, b"", *device),
    };
    match entry.kind {
        Kind::Folder => path.push(b'/'),
        Kind::File { size } if stored < size => {
            records.set("GNU.sparse.major", "1");
            records.set("GNU.sparse.minor", "0");
            records.set("GNU.sparse.realsize", size.to_string());
            records.set("GNU.sparse.name", &*path);
            // A reader that lacks the format must not extract the map under the real name.
            path = [b"GNUSparseFile.0/", &path[..path.len().min(80)]].concat();
            path[16..]
                .iter_mut()
                .filter(|byte| **byte == b'/')
                .for_each(|byte| *byte = b'_');
            writeln!(map, "{}", extents.len() + 1)?;
            for Range { start, end } in extents.iter().chain([&(size..size)]) {
                writeln!(map, "{start}\n{}", end - start)?;
            }
            map.resize(map.len().next_multiple_of(SECTOR_BYTES), 0);
        }
        _ => {}
    }
    let fields = header.as_old_mut();
    for (key, field, value) in [
        ("path", &mut fields.name, &*path),
        ("linkpath", &mut fields.linkname, link),
    ] {
        let len = value.len().min(field.len());
        field[..len].copy_from_slice(&value[..len]);
        if len < value.len() {
            records.set(key, value);
        }
    }
    let attributes = &entry.attributes;
    records.set("mtime", format_time(attributes.mtime));
    for (name, value) in &attributes.xattrs {
        records.set_xattr(name, value);
    }
    header.set_entry_type(kind);
    header.set_size(map.len() as u64 + stored);
    header.set_mode(attributes.mode);
    header.set_uid(attributes.uid.into());
    header.set_gid(attributes.gid.into());
    header.set_mtime(attributes.mtime.0.max(0) as u64);
    header.set_device_major(libc::major(device))?;
    header.set_device_minor(libc::minor(device))?;
    header.set_cksum();
    write_records(output, &records)?;
    output.write_all(header.as_bytes())?;
    output.write_all(&map)?;
    Ok(stored)
}

fn write_records(output: &mut impl Write, records: &Records) -> io::Result<()> {
    let mut data = records.encode();
    let mut header = Header::new_ustar();
    header.set_path("PaxHeader")?;
    header.set_entry_type(EntryType::XHeader);
    header.set_size(data.len() as u64);
    header.set_cksum();
    data.resize(data.len().next_multiple_of(SECTOR_BYTES), 0);
    output.write_all(header.as_bytes())?;
    output.write_all(&data)
}
