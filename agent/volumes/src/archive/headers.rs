//! Writes the headers of a PAX archive, with sparse files in GNU's format 1.0.

use std::io::{self, Write};
use std::ops::Range;

use tar::{EntryType, Header};

use super::SECTOR_BYTES;
use super::pax::{Records, format_time};
use crate::entry::{Entry, Kind};

/// Writes everything that precedes the content. Returns the size of the content without holes.
pub(super) fn write_headers(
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
    // Linux's layout, also on other systems.
    header.set_device_major((device >> 8 & 0xfff | device >> 32 & !0xfff) as u32)?;
    header.set_device_minor((device & 0xff | device >> 12 & 0xffff_ff00) as u32)?;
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
