//! Sparse files in GNU's formats. Their data in the archive is that of the extents, without the holes.
//!
//! | format | place of the extents |
//! | --- | --- |
//! | old | fields of the header, and blocks behind it |
//! | 0.0 | pairs of the records `offset` and `numbytes` |
//! | 0.1 | the record `map`, with commas |
//! | 1.0 | lines at the start of the data, after a line with their count, padded to whole blocks |

use super::error::{Fault, TarError, within};
use super::fields::{number, text};
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use tar::GnuSparseHeader;

/// Limit for the runs of data in a sparse file, whose map is held in memory.
pub const EXTENTS_MAX: usize = 1 << 20;
const DIGITS_MAX: usize = 20;

/// Part of a sparse file that has data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Position in the file, in bytes.
    pub offset: u64,
    /// Size in bytes.
    pub length: u64,
}

/// Layout of a sparse file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SparseMap {
    /// Size with the holes, in bytes.
    pub size: u64,
    /// Extents in ascending order.
    pub extents: Vec<Extent>,
}

/// Values of an entry's records `GNU.sparse.*`.
#[derive(Default)]
pub(super) struct SparseRecords {
    pub(super) name: Option<Vec<u8>>,
    version: (u64, u64),
    size: Option<u64>,
    /// Offsets and lengths in turn.
    numbers: Vec<u64>,
}

impl SparseRecords {
    /// Adds a record by the last part of its key. Returns `None` if it is invalid.
    pub(super) fn record(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match key {
            b"name" => self.name = Some(value.to_vec()),
            b"major" => self.version.0 = decimal(value)?,
            b"minor" => self.version.1 = decimal(value)?,
            b"size" | b"realsize" => self.size = Some(decimal(value)?),
            b"offset" | b"numbytes" => self.numbers.push(decimal(value)?),
            b"map" if !value.is_empty() => {
                let numbers = value.split(|byte| *byte == b',').map(decimal);
                self.numbers = numbers.collect::<Option<_>>()?;
            }
            _ => {}
        }
        Some(())
    }

    /// Returns true if the extents are at the start of the entry's data.
    pub(super) fn has_map_in_data(&self) -> bool {
        self.version == (1, 0)
    }

    /// Returns the start of a map in the old format.
    pub(super) fn of_size(size: Option<u64>) -> Self {
        Self {
            size,
            ..Self::default()
        }
    }

    /// Adds extents of the old format. Returns false if they are invalid, or there are none.
    pub(super) fn add_gnu(&mut self, extents: &[GnuSparseHeader]) -> Result<bool, Fault> {
        let before = self.numbers.len();
        for extent in extents.iter().filter(|it| !it.is_empty()) {
            let Some(pair) = number(&extent.offset).zip(number(&extent.numbytes)) else {
                return Ok(false);
            };
            self.numbers.extend(<[u64; 2]>::from(pair));
        }
        check_count(self.numbers.len() as u64 / 2)?;
        Ok(self.numbers.len() > before)
    }

    /// Takes the extents from the start of the data. Returns false if they are invalid.
    pub(super) fn read_map(
        &mut self,
        mut next_block: impl FnMut() -> Result<Option<Vec<u8>>, TarError>,
    ) -> Result<bool, TarError> {
        let (mut count, mut line) = (None, Vec::new());
        self.numbers.clear();
        while let Some(block) = next_block()? {
            for byte in block {
                if byte != b'\n' && line.len() < DIGITS_MAX {
                    line.push(byte);
                    continue;
                }
                let Some(number) = decimal(&std::mem::take(&mut line)).filter(|_| byte == b'\n')
                else {
                    return Ok(false);
                };
                match count {
                    None => count = Some(check_count(number).map(|()| number * 2)?),
                    Some(_) => self.numbers.push(number),
                }
                if count == Some(self.numbers.len() as u64) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns the layout, or `None` unless the extents are ordered, inside the file and as long as its data.
    pub(super) fn into_map(self, data_bytes: u64) -> Option<SparseMap> {
        let size = self
            .size
            .filter(|_| matches!(self.version, (0, 0 | 1) | (1, 0)))?;
        let (mut extents, mut end, mut total) = (Vec::new(), 0, 0);
        for pair in self.numbers.chunks(2) {
            let &[offset, length] = pair else {
                return None;
            };
            if offset < end {
                return None;
            }
            end = offset.checked_add(length)?;
            total += length;
            extents.push(Extent { offset, length });
        }
        (end <= size && total == data_bytes).then_some(SparseMap { size, extents })
    }
}

fn check_count(extents: u64) -> Result<(), Fault> {
    within(
        "number of the parts of a sparse file",
        extents,
        EXTENTS_MAX as u64,
    )
}

fn decimal(value: &[u8]) -> Option<u64> {
    text(value)?.parse().ok()
}

/// Writes the data of an entry into an empty file, around the holes of `map`.
pub fn write_content(data: &mut dyn Read, map: Option<SparseMap>, file: File) -> io::Result<()> {
    let mut file = BufWriter::with_capacity(64 << 10, file);
    match map {
        None => drop(io::copy(data, &mut file)?),
        Some(map) => {
            file.get_ref().set_len(map.size)?;
            for extent in map.extents {
                file.seek(SeekFrom::Start(extent.offset))?;
                io::copy(&mut data.take(extent.length), &mut file)?;
            }
        }
    }
    file.flush()
}
