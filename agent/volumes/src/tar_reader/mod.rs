//! The one reader of untrusted tar archives, in the formats ustar, GNU and PAX. Layers, builds, copies into containers and
//! volumes all use it.
//!
//! `tar::Archive` doesn't fit: it reads extended headers of any size into memory, and hides the positions of holes. PAX records
//! are split by their length, so that values may contain any byte: file capabilities contain newlines.

mod entry;
mod error;
mod extended_header;
mod fields;
mod sparse;
#[cfg(test)]
mod tests;
mod writer;

pub use entry::{Entry, Kind, normalise, printable};
pub use error::{Fault, TarError};
pub use sparse::{EXTENTS_MAX, Extent, SparseMap, write_content};

pub use writer::{TAR_END, padding};

use error::within;
use extended_header::ExtendedHeader;
use fields::{number, until_nul};
use sparse::SparseRecords;
use std::io::{self, Read};
use tar::{EntryType, GnuExtSparseHeader, Header};

const BLOCK: usize = 512;
/// Space that an entry is assumed to need apart from its content.
pub(crate) const ENTRY_BYTES: u64 = 4096;

/// Limits of one entry, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// All its extended headers.
    pub header_bytes_max: u64,
    /// Its path, and the target of a link.
    pub path_bytes_max: u64,
    /// A sparse file with its holes.
    pub sparse_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            header_bytes_max: 4 << 20,
            path_bytes_max: 4096,
            sparse_bytes_max: 64 << 30,
        }
    }
}

/// Deviations from the formats that a reader accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// A layer, whose digest shows that it is complete. It may be empty, and lack its last padding. Sparse files of the old GNU
    /// format are refused, as in Docker.
    Layer,
    /// The archive may end after any entry.
    Plain,
    /// The archive has an entry and its end marker, and no attributes that the reader would drop.
    Exact,
}

/// Reader of the entries of an archive. After [`next_entry`](Self::next_entry), reading returns that entry's data.
pub struct TarReader<R> {
    inner: R,
    limits: Limits,
    /// Unread bytes of the current entry's data.
    data: u64,
    /// Zero bytes behind the data, up to a whole block.
    padding: u64,
    ended: bool,
    first: bool,
    rules: Rules,
    sparse: Option<SparseMap>,
    #[cfg(target_os = "linux")]
    meter: Option<crate::space::Meter>,
}

impl<R: Read> TarReader<R> {
    /// Creates a reader at the start of an archive.
    pub fn new(inner: R, rules: Rules, limits: Limits) -> Self {
        Self {
            inner,
            limits,
            data: 0,
            padding: 0,
            ended: false,
            first: true,
            rules,
            sparse: None,
            #[cfg(target_os = "linux")]
            meter: None,
        }
    }

    /// Makes reads fail with `StorageFull` once the file system of `dir` has only its reserve left. A few MiB always pass.
    #[cfg(target_os = "linux")]
    #[must_use]
    pub fn writing_to(self, dir: &std::path::Path) -> Self {
        let meter = Some(crate::space::Meter::after_first_bytes(dir));
        Self { meter, ..self }
    }

    /// Counts bytes that the caller will write.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    fn count(&mut self, bytes: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Some(meter) = &mut self.meter {
            meter.take(bytes)?;
        }
        Ok(())
    }

    /// Returns the layout of the current entry's data if the entry is a sparse file.
    pub fn take_sparse_map(&mut self) -> Option<SparseMap> {
        self.sparse.take()
    }

    /// Returns the underlying reader.
    pub fn get_mut(&mut self) -> &mut R {
        &mut self.inner
    }

    /// Returns the underlying reader at its current position.
    pub fn into_inner(self) -> R {
        self.inner
    }

    /// Skips the rest of the current entry's data and returns the next entry, or `None` at the end of the archive.
    pub fn next_entry(&mut self) -> Result<Option<Entry>, TarError> {
        let mut extended = ExtendedHeader::default();
        let mut extensions = 0_u64;
        loop {
            self.skip()?;
            let Some(header) = self.header()? else {
                return Ok(None);
            };
            let field = |name: &str| Fault::Entry {
                path: printable(&header.path_bytes()),
                reason: format!("bad {name}"),
            };
            let kind = header.entry_type();
            let size = number(&header.as_old().size).ok_or_else(|| field("size"))?;
            match kind {
                EntryType::XHeader
                | EntryType::GNULongName
                | EntryType::GNULongLink
                | EntryType::XGlobalHeader => {
                    extensions = extensions.saturating_add(size).saturating_add(BLOCK as u64);
                    within(
                        "extended header in bytes",
                        extensions,
                        self.limits.header_bytes_max,
                    )?;
                    self.begin(size);
                    let data = self.read_data(size)?;
                    match kind {
                        EntryType::XHeader => {
                            extended.pax(&data).map_err(|reason| field(&reason))?
                        }
                        EntryType::GNULongName => extended.path = Some(until_nul(&data)),
                        EntryType::GNULongLink => extended.target = Some(until_nul(&data)),
                        // Global headers hold comments on the whole archive, such as git's.
                        _ if self.rules == Rules::Exact && !ExtendedHeader::is_comment(&data) => {
                            return Err(Fault::NotATar(
                                "global PAX headers are not supported".into(),
                            )
                            .into());
                        }
                        _ => {}
                    }
                }
                _ => return self.entry(&header, extended, size).map(Some),
            }
        }
    }

    fn entry(
        &mut self,
        header: &Header,
        mut extended: ExtendedHeader,
        size: u64,
    ) -> Result<Entry, TarError> {
        let sparse_name = extended
            .sparse
            .as_mut()
            .and_then(|sparse| sparse.name.take());
        let path = sparse_name
            .or(extended.path)
            .unwrap_or_else(|| header.path_bytes().into_owned());
        let field = |reason: &str| Fault::Entry {
            path: printable(&path),
            reason: reason.to_owned(),
        };
        within(
            "path in bytes",
            path.len() as u64,
            self.limits.path_bytes_max,
        )?;
        if path.contains(&0) {
            return Err(field("its name contains a zero byte").into());
        }
        let refuse = |kind: &str| Fault::EntryKind {
            path: printable(&path),
            kind: kind.to_owned(),
        };
        self.count(ENTRY_BYTES).map_err(TarError::Read)?;
        if self.rules == Rules::Exact
            && extended.has_text_acl
            && !extended
                .xattrs
                .iter()
                .any(|it| it.0.starts_with(b"system.posix_acl_"))
        {
            return Err(field(
                "ACLs in text form are not supported; use tar --xattrs --xattrs-include='*'",
            )
            .into());
        }
        let kind = match header.entry_type() {
            // In old archives, a folder is a file whose name ends in a slash.
            EntryType::Regular | EntryType::Continuous if path.ends_with(b"/") => Kind::Directory,
            EntryType::Regular | EntryType::Continuous => Kind::File,
            EntryType::Directory => Kind::Directory,
            EntryType::Symlink => Kind::Symlink,
            EntryType::Link => Kind::HardLink,
            EntryType::Char => Kind::CharDevice,
            EntryType::Block => Kind::BlockDevice,
            EntryType::Fifo => Kind::Fifo,
            EntryType::GNUSparse if self.rules != Rules::Layer => Kind::File,
            EntryType::GNUSparse => {
                return Err(refuse("a sparse file in the old GNU format").into());
            }
            other => {
                return Err(refuse(&format!("of type {:?}", char::from(other.as_byte()))).into());
            }
        };
        let target = match kind {
            Kind::Symlink | Kind::HardLink => extended
                .target
                .or_else(|| header.link_name_bytes().map(|name| name.into_owned()))
                .filter(|target| !target.is_empty())
                .ok_or_else(|| field("it is a link without a target"))?,
            _ => Vec::new(),
        };
        within(
            "link target in bytes",
            target.len() as u64,
            self.limits.path_bytes_max,
        )?;
        if target.contains(&0) {
            return Err(field("its target contains a zero byte").into());
        }
        let old = header.as_old();
        let id = |value: Option<u64>, header: &[u8], what: &str| {
            let value = value
                .or_else(|| number(header))
                .ok_or_else(|| field(&format!("bad {what}")))?;
            // `chown` interprets the last value as "unchanged".
            u32::try_from(value)
                .ok()
                .filter(|id| *id != u32::MAX)
                .ok_or_else(|| field(&format!("{what} {value} is out of range")))
        };
        let device = match kind {
            Kind::CharDevice | Kind::BlockDevice => {
                // Both formats that support devices have the numbers at the same offsets.
                let bytes = header.as_bytes();
                let part = |range: std::ops::Range<usize>| {
                    let value = number(&bytes[range]).and_then(|value| u32::try_from(value).ok());
                    value.ok_or_else(|| field("bad device number"))
                };
                (part(329..337)?, part(337..345)?)
            }
            _ => (0, 0),
        };
        let mtime = match extended.mtime {
            Some(mtime) => mtime,
            None => (fields::time(&old.mtime).unwrap_or(0), 0),
        };
        // Only files have data. Old archives store the target's size in the header of a link.
        let size = if kind == Kind::File {
            extended.size.unwrap_or(size)
        } else {
            0
        };
        if header.entry_type() == EntryType::GNUSparse {
            extended.sparse = Some(
                self.gnu_map(header)?
                    .ok_or_else(|| field("bad map of a sparse file"))?,
            );
        }
        self.begin(size);
        self.sparse = None;
        if let Some(records) = extended.sparse.filter(|_| kind == Kind::File) {
            let map = self
                .sparse_map(records)?
                .ok_or_else(|| field("bad map of a sparse file"))?;
            within(
                "size of a sparse file in bytes",
                map.size,
                self.limits.sparse_bytes_max,
            )?;
            self.sparse = Some(map);
        }
        Ok(Entry {
            target,
            kind,
            mode: u32::try_from(number(&old.mode).ok_or_else(|| field("bad mode"))? & 0o7777)
                .unwrap_or(0),
            uid: id(extended.uid, &old.uid, "uid")?,
            gid: id(extended.gid, &old.gid, "gid")?,
            size: self.data,
            mtime,
            device,
            xattrs: extended.xattrs,
            path,
        })
    }

    /// Returns the layout of the current entry, or `None` if it is invalid.
    fn sparse_map(&mut self, mut records: SparseRecords) -> Result<Option<SparseMap>, TarError> {
        if records.has_map_in_data() {
            let is_valid = records.read_map(|| match self.data < BLOCK as u64 {
                true => Ok(None),
                false => self.read_data(BLOCK as u64).map(Some),
            })?;
            if !is_valid {
                return Ok(None);
            }
        }
        Ok(records.into_map(self.data))
    }

    /// Reads the map of the old GNU format, from a header and the blocks behind it. Returns `None` if it is invalid.
    fn gnu_map(&mut self, header: &Header) -> Result<Option<SparseRecords>, TarError> {
        let Some(gnu) = header.as_gnu() else {
            return Ok(None);
        };
        let mut records = SparseRecords::of_size(number(&gnu.realsize));
        let (mut is_valid, mut is_extended) = (records.add_gnu(&gnu.sparse)?, gnu.is_extended());
        while is_valid && is_extended {
            let mut more = GnuExtSparseHeader::new();
            self.begin(BLOCK as u64);
            more.as_mut_bytes()
                .copy_from_slice(&self.read_data(BLOCK as u64)?);
            (is_valid, is_extended) = (records.add_gnu(more.sparse())?, more.is_extended());
        }
        Ok(is_valid.then_some(records))
    }

    /// Returns the next header block, or `None` at the end of the archive.
    fn header(&mut self) -> Result<Option<Header>, TarError> {
        if self.ended {
            return Ok(None);
        }
        let mut header = Header::new_old();
        let block = header.as_mut_bytes();
        let mut filled = 0;
        while filled < BLOCK {
            match self.inner.read(&mut block[filled..]) {
                Ok(0) if filled == 0 && self.may_end() => {
                    self.ended = true;
                    return Ok(None);
                }
                Ok(0) if self.first => {
                    return Err(Fault::NotATar("shorter than one block".to_owned()).into());
                }
                Ok(0) => return Err(Fault::Truncated.into()),
                Ok(n) => filled += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(TarError::Read(error)),
            }
        }
        let first = std::mem::replace(&mut self.first, false);
        if block.iter().all(|byte| *byte == 0) {
            self.ended = true;
            if self.rules == Rules::Exact {
                self.begin(BLOCK as u64);
                if first || self.read_data(BLOCK as u64)? != [0; BLOCK] {
                    return Err(Fault::NotATar("an empty block is not its end".into()).into());
                }
            }
            return Ok(None);
        }
        let sum: u32 = block[..148]
            .iter()
            .chain(&block[156..])
            .map(|byte| u32::from(*byte))
            .sum::<u32>()
            + 8 * 32;
        if number(&header.as_old().cksum) != Some(sum.into()) {
            let reason = if first {
                "its first block is not a header"
            } else {
                "a header's checksum is wrong"
            };
            return Err(Fault::NotATar(reason.to_owned()).into());
        }
        Ok(Some(header))
    }

    fn may_end(&self) -> bool {
        match self.rules {
            Rules::Layer => true,
            Rules::Plain => !self.first,
            Rules::Exact => false,
        }
    }

    fn begin(&mut self, size: u64) {
        self.data = size;
        self.padding = (BLOCK as u64 - size % BLOCK as u64) % BLOCK as u64;
    }

    /// Returns all data of the current entry. The caller has checked `size` against a limit.
    fn read_data(&mut self, size: u64) -> Result<Vec<u8>, TarError> {
        let mut data = vec![0; size as usize];
        self.read_exact(&mut data)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => Fault::Truncated.into(),
                _ => TarError::Read(error),
            })?;
        Ok(data)
    }

    /// Skips the rest of the current entry.
    fn skip(&mut self) -> Result<(), TarError> {
        let rest = self
            .data
            .checked_add(self.padding)
            .ok_or(Fault::Truncated)?;
        let skipped = io::copy(&mut self.inner.by_ref().take(rest), &mut io::sink())
            .map_err(TarError::Read)?;
        let required = if self.rules == Rules::Layer {
            self.data
        } else {
            rest
        };
        if skipped < required {
            return Err(Fault::Truncated.into());
        }
        (self.data, self.padding) = (0, 0);
        Ok(())
    }
}

impl<R: Read> Read for TarReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let max = usize::try_from(self.data)
            .unwrap_or(usize::MAX)
            .min(buffer.len());
        if max == 0 {
            return Ok(0);
        }
        let n = self.inner.read(&mut buffer[..max])?;
        if n == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                Fault::Truncated.to_string(),
            ));
        }
        self.data -= n as u64;
        self.count(n as u64)?;
        Ok(n)
    }
}
