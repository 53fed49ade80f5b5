//! Reads untrusted tar archives in the formats ustar, GNU and PAX.
//!
//! Extended headers are limited to `metadata_bytes_max` and paths to `path_bytes_max`. PAX records are split by their
//! length, so that values may contain any byte: file capabilities contain newlines. Sparse files of the old GNU format
//! are refused, as in Docker.

use std::io::{self, Read};

use tar::{EntryType, Header};

use super::entry::{Entry, Kind, printable};
use super::extended_header::ExtendedHeader;
use super::fields::{number, until_nul};
use super::sparse::{SparseMap, SparseRecords};
use crate::fault::Fault;
use crate::limits::{Limits, within};

const BLOCK: usize = 512;

/// Error while reading an archive.
#[derive(Debug)]
pub(crate) enum TarError {
    /// The archive is invalid.
    Fault(Fault),
    /// The data can't be read.
    Read(io::Error),
}

impl From<Fault> for TarError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// Reader of the entries of an archive. After [`next_entry`](Self::next_entry), reading returns that entry's data.
pub(crate) struct TarReader<R> {
    inner: R,
    limits: Limits,
    /// Unread bytes of the current entry's data.
    data: u64,
    /// Zero bytes behind the data, up to a whole block.
    padding: u64,
    ended: bool,
    first: bool,
    is_layer: bool,
    sparse: Option<SparseMap>,
}

impl<R: Read> TarReader<R> {
    pub(crate) fn new(inner: R, limits: Limits) -> Self {
        Self {
            inner,
            limits,
            data: 0,
            padding: 0,
            ended: false,
            first: true,
            is_layer: false,
            sparse: None,
        }
    }

    /// Creates a reader for a layer. A layer may be empty, lack its last padding and have sparse files.
    pub(crate) fn of_layer(inner: R, limits: Limits) -> Self {
        Self {
            is_layer: true,
            ..Self::new(inner, limits)
        }
    }

    /// Returns the layout of the current entry's data if the entry is a sparse file.
    pub(crate) fn take_sparse_map(&mut self) -> Option<SparseMap> {
        self.sparse.take()
    }

    pub(crate) fn get_mut(&mut self) -> &mut R {
        &mut self.inner
    }

    /// Returns the underlying reader at its current position.
    pub(crate) fn into_inner(self) -> R {
        self.inner
    }

    /// Skips the rest of the current entry's data and returns the next entry, or `None` at the end of the archive.
    pub(crate) fn next_entry(&mut self) -> Result<Option<Entry>, TarError> {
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
                    extensions = extensions.saturating_add(size);
                    within(
                        "extended header in bytes",
                        extensions,
                        self.limits.metadata_bytes_max,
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
        if extended.sparse.is_some() && !self.is_layer {
            return Err(refuse("a sparse file").into());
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
            // Times before 1970 and invalid ones are accepted as 0.
            None => (
                number(&old.mtime)
                    .and_then(|s| i64::try_from(s).ok())
                    .unwrap_or(0),
                0,
            ),
        };
        // Only files have data. Old archives store the target's size in the header of a link.
        let size = if kind == Kind::File {
            extended.size.unwrap_or(size)
        } else {
            0
        };
        self.begin(size);
        self.sparse = None;
        if let Some(records) = extended.sparse.filter(|_| kind == Kind::File) {
            let map = self.sparse_map(records)?;
            self.sparse = Some(map.ok_or_else(|| field("bad map of a sparse file"))?);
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
            let (mut bytes, mut failure) = (0, None);
            let read = records.read_map(|| {
                if self.data < BLOCK as u64 {
                    return None;
                }
                bytes += BLOCK as u64;
                let limit = self.limits.metadata_bytes_max;
                let block = within("map of a sparse file in bytes", bytes, limit)
                    .map_err(TarError::from)
                    .and_then(|()| self.read_data(BLOCK as u64));
                block.map_err(|error| failure = Some(error)).ok()
            });
            if read.is_none() {
                return failure.map_or(Ok(None), Err);
            }
        }
        Ok(records.into_map(self.data))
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
                Ok(0) if filled == 0 && (self.is_layer || !self.first) => {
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

    fn begin(&mut self, size: u64) {
        self.data = size;
        self.padding = (BLOCK as u64 - size % BLOCK as u64) % BLOCK as u64;
    }

    /// Returns all data of the current entry. The caller has checked `size` against a limit.
    fn read_data(&mut self, size: u64) -> Result<Vec<u8>, TarError> {
        let mut data = Vec::new();
        self.by_ref()
            .take(size)
            .read_to_end(&mut data)
            .map_err(TarError::Read)?;
        if data.len() as u64 == size {
            Ok(data)
        } else {
            Err(Fault::Truncated.into())
        }
    }

    /// Skips the rest of the current entry.
    fn skip(&mut self) -> Result<(), TarError> {
        let rest = self
            .data
            .checked_add(self.padding)
            .ok_or(Fault::Truncated)?;
        let skipped = io::copy(&mut self.inner.by_ref().take(rest), &mut io::sink())
            .map_err(TarError::Read)?;
        let required = if self.is_layer { self.data } else { rest };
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
        self.data -= n as u64;
        Ok(n)
    }
}
