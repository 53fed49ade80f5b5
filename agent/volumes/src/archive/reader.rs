//! Parses ustar, GNU and PAX archives.
//!
//! `tar::Archive` doesn't fit: it accepts a missing end marker, reads extended headers of any size
//! into memory and hides the positions of holes.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::path::Path;

use tar::{GnuExtSparseHeader, GnuSparseHeader, Header};

use super::pax::{Records, number, parse_time};
use super::{EXTENTS_MAX, SECTOR_BYTES, padding};
use crate::BUFFER_BYTES;
use crate::entry::{Attributes, Entry, Kind, names};
use crate::error::{Context, invalid};

/// Limit for the extended headers of one entry.
const EXTENSION_BYTES_MAX: u64 = 2 << 20;

pub struct Reader<'a> {
    input: BufReader<&'a mut dyn Read>,
    /// Unread content of the current entry.
    extents: VecDeque<Range<u64>>,
    padding: usize,
    buffer: Vec<u8>,
    started: bool,
}

impl<'a> Reader<'a> {
    pub fn new(input: &'a mut dyn Read) -> Self {
        Self {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            extents: VecDeque::new(),
            padding: 0,
            buffer: vec![0; BUFFER_BYTES],
            started: false,
        }
    }

    /// Returns the next entry. The content of the previous entry must have been read.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        let mut records = Records::default();
        let mut budget = EXTENSION_BYTES_MAX;
        while let Some(header) = self.header()? {
            let kind = header.entry_type().as_byte();
            if !b"xgLK".contains(&kind) {
                return self.entry(&header, &records).map(Some);
            }
            let len = header.entry_size().map_err(|_| malformed())?;
            budget = budget
                .checked_sub(len)
                .ok_or_else(|| invalid("a tar header is larger than 2 MiB"))?;
            let mut data = vec![0; len as usize];
            fill(&mut self.input, &mut data)?;
            self.padding = padding(len);
            let name = data.strip_suffix(b"\0").unwrap_or(&data);
            match kind {
                b'L' => records.set("path", name),
                b'K' => records.set("linkpath", name),
                _ => records.decode(&data).ok_or_else(malformed)?,
            }
            if kind == b'g' && records.0.keys().any(|key| key != b"comment") {
                return Err(invalid("global PAX headers are not supported"));
            }
        }
        Ok(None)
    }

    /// Returns the next piece of content and its offset, which is a multiple of the sector size.
    pub fn next_data(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        let Some(Range { start, end }) = self.extents.pop_front() else {
            return Ok(None);
        };
        let len = (end - start).min(BUFFER_BYTES as u64);
        if start + len < end {
            self.extents.push_front(start + len..end);
        }
        let data = &mut self.buffer[..len as usize];
        fill(&mut self.input, data)?;
        Ok(Some((start, data)))
    }

    fn header(&mut self) -> io::Result<Option<Header>> {
        fill(&mut self.input, &mut self.buffer[..self.padding])?;
        let mut header = Header::new_old();
        fill(&mut self.input, header.as_mut_bytes())?;
        if header.as_bytes() == &[0; SECTOR_BYTES] {
            if !self.started {
                return Err(invalid("the archive is empty"));
            }
            fill(&mut self.input, header.as_mut_bytes())?;
            if header.as_bytes() != &[0; SECTOR_BYTES] {
                return Err(malformed());
            }
            // Tar pads its output, and fails if a pipe closes before the padding is written.
            io::copy(&mut self.input, &mut io::sink())?;
            return Ok(None);
        }
        let stated = header.cksum().ok();
        header.set_cksum();
        if stated != header.cksum().ok() {
            return Err(if self.started {
                malformed()
            } else {
                invalid("the input is not an uncompressed tar archive")
            });
        }
        self.started = true;
        Ok(Some(header))
    }

    fn entry(&mut self, header: &Header, records: &Records) -> io::Result<Entry> {
        let short = header.path_bytes();
        let path = records
            .get("GNU.sparse.name")
            .or(records.get("path"))
            .unwrap_or(&short);
        let entry = describe(path, header, records).at(Path::new(""), path)?;
        self.padding = 0;
        if let Kind::File { size } = entry.kind {
            let mut stored = field(records, "size", header.entry_size())?;
            self.padding = padding(stored);
            if header.entry_type().is_gnu_sparse() {
                self.gnu_map(header)?;
            } else if records.has_prefix("GNU.sparse.") {
                stored = stored.checked_sub(self.pax_map()?).ok_or_else(malformed)?;
            } else {
                self.add_extent(0, stored)?;
            }
            let mapped: u64 = self
                .extents
                .iter()
                .map(|extent| extent.end - extent.start)
                .sum();
            if mapped != stored || self.extents.back().is_some_and(|last| last.end > size) {
                return Err(malformed()).at(Path::new(""), path);
            }
        }
        Ok(entry)
    }

    fn add_extent(&mut self, start: u64, len: u64) -> io::Result<()> {
        if self.extents.len() == EXTENTS_MAX {
            return Err(invalid(format!(
                "a sparse file has more than {EXTENTS_MAX} parts"
            )));
        }
        if len > 0 && padding(start) > 0 || self.extents.back().is_some_and(|last| start < last.end)
        {
            return Err(invalid(
                "the parts of a sparse file overlap or are not aligned",
            ));
        }
        self.extents
            .push_back(start..start.checked_add(len).ok_or_else(malformed)?);
        Ok(())
    }

    fn gnu_map(&mut self, header: &Header) -> io::Result<()> {
        let header = header.as_gnu().ok_or_else(malformed)?;
        self.add_gnu_extents(&header.sparse)?;
        let mut extended = header.is_extended();
        while extended {
            let mut more = GnuExtSparseHeader::new();
            fill(&mut self.input, more.as_mut_bytes())?;
            self.add_gnu_extents(more.sparse())?;
            extended = more.is_extended();
        }
        Ok(())
    }

    fn add_gnu_extents(&mut self, extents: &[GnuSparseHeader]) -> io::Result<()> {
        for extent in extents.iter().filter(|extent| !extent.is_empty()) {
            let (start, len) = extent
                .offset()
                .ok()
                .zip(extent.length().ok())
                .ok_or_else(malformed)?;
            self.add_extent(start, len)?;
        }
        Ok(())
    }

    /// Reads the map at the start of the content, and returns its padded size.
    fn pax_map(&mut self) -> io::Result<u64> {
        let mut consumed = 0;
        for _ in 0..self.map_line(&mut consumed)? {
            let start = self.map_line(&mut consumed)?;
            let len = self.map_line(&mut consumed)?;
            self.add_extent(start, len)?;
        }
        fill(&mut self.input, &mut self.buffer[..padding(consumed)])?;
        Ok(consumed + padding(consumed) as u64)
    }

    fn map_line(&mut self, consumed: &mut u64) -> io::Result<u64> {
        let mut line = [0; 21];
        for len in 0..line.len() {
            fill(&mut self.input, &mut line[len..=len])?;
            *consumed += 1;
            if line[len] == b'\n' {
                return number(&line[..len]).ok_or_else(malformed);
            }
        }
        Err(malformed())
    }
}

fn describe(path: &[u8], header: &Header, records: &Records) -> io::Result<Entry> {
    if records.has_prefix("GNU.sparse.") && records.get("GNU.sparse.major") != Some(b"1") {
        return Err(invalid(
            "this sparse format is not supported; use tar --sparse-version=1.0",
        ));
    }
    if records.has_prefix("SCHILY.acl.") && !records.has_prefix("SCHILY.xattr.system.posix_acl_") {
        return Err(invalid(
            "ACLs in text form are not supported; use tar --xattrs --xattrs-include='*'",
        ));
    }
    let short = header.link_name_bytes().unwrap_or_default();
    let link = records.get("linkpath").unwrap_or(&short);
    let device =
        || match (header.device_major(), header.device_minor()) {
            (Ok(Some(major)), Ok(Some(minor))) => {
                // Linux's layout, also on other systems.
                let (major, minor) = (u64::from(major), u64::from(minor));
                Ok((major & 0xfff) << 8
                    | (major & !0xfff) << 32
                    | minor & 0xff
                    | (minor & !0xff) << 12)
            }
            _ => Err(malformed()),
        };
    let kind = match header.entry_type().as_byte() {
        b'0' if path.ends_with(b"/") => Kind::Folder,
        b'0' | b'7' | b'S' => Kind::File {
            size: field(
                records,
                "GNU.sparse.realsize",
                field(records, "size", header.size()),
            )?,
        },
        b'1' => Kind::HardLink(normalize(link)?),
        b'2' => Kind::Symlink(link.to_vec()),
        b'3' => Kind::CharDevice(device()?),
        b'4' => Kind::BlockDevice(device()?),
        b'5' => Kind::Folder,
        b'6' => Kind::Fifo,
        other => {
            return Err(invalid(format!(
                "tar entries of type {:?} are not supported",
                char::from(other)
            )));
        }
    };
    let id = |key, value| u32::try_from(field(records, key, value)?).map_err(|_| malformed());
    let mtime = match records.get("mtime") {
        Some(text) => parse_time(text),
        None => header
            .mtime()
            .ok()
            .map(|seconds| (seconds.cast_signed(), 0)),
    };
    let attributes = Attributes {
        uid: id("uid", header.uid())?,
        gid: id("gid", header.gid())?,
        mode: header.mode().map_err(|_| malformed())? & 0o7777,
        mtime: mtime.ok_or_else(malformed)?,
        xattrs: records.xattrs(),
    };
    Ok(Entry {
        path: normalize(path)?,
        kind,
        attributes,
    })
}

/// Returns the number in the record `key`, or else the number in the header.
fn field(records: &Records, key: &str, in_header: io::Result<u64>) -> io::Result<u64> {
    records
        .get(key)
        .map_or(in_header.ok(), number)
        .ok_or_else(malformed)
}

fn normalize(path: &[u8]) -> io::Result<Vec<u8>> {
    if path.starts_with(b"/") {
        return Err(invalid("absolute paths are not allowed"));
    }
    let parts = path
        .split(|&byte| byte == b'/')
        .filter(|name| !matches!(*name, b"" | b"."));
    let path = parts.collect::<Vec<_>>().join(&b'/');
    names(&path)?;
    Ok(path)
}

/// Like `read_exact`, but distinguishes the end of the input from an error of the input.
fn fill(input: &mut impl Read, mut buffer: &mut [u8]) -> io::Result<()> {
    while !buffer.is_empty() {
        match input.read(buffer) {
            Ok(0) => {
                return Err(invalid(
                    "the input is empty, truncated or not an uncompressed tar archive",
                ));
            }
            Ok(len) => buffer = &mut buffer[len..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn malformed() -> io::Error {
    invalid("a tar header is damaged")
}
