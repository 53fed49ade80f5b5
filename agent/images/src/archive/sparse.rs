//! Sparse files in GNU's PAX formats. Their data in the archive is that of the extents, without the holes.
//!
//! | format | place of the extents |
//! | --- | --- |
//! | 0.0 | pairs of the records `offset` and `numbytes` |
//! | 0.1 | the record `map`, with commas |
//! | 1.0 | lines at the start of the data, after a line with their count, padded to whole blocks |

use super::fields::text;
use std::io::Read;

const BLOCK_BYTES: u64 = 512;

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

impl SparseMap {
    /// Reads the layout of an entry from its records, by the part of their keys behind `GNU.sparse.`, and from the start
    /// of its `data_bytes` of data. Returns `None` if the layout is invalid or exceeds the default limits.
    pub fn read(
        records: &[(Vec<u8>, Vec<u8>)],
        data: &mut dyn Read,
        data_bytes: u64,
    ) -> Option<Self> {
        let (mut sparse, limits) = (SparseRecords::default(), crate::Limits::default());
        for (key, value) in records {
            sparse.record(key, value)?;
        }
        let mut map_bytes = 0;
        if sparse.has_map_in_data() {
            sparse.read_map(|| {
                let mut block = vec![0; BLOCK_BYTES as usize];
                map_bytes += BLOCK_BYTES;
                data.read_exact(&mut block).ok()?;
                (map_bytes <= limits.metadata_bytes_max).then_some(block)
            })?;
        }
        let map = sparse.into_map(data_bytes.checked_sub(map_bytes)?)?;
        (map.size <= limits.unpacked_bytes_max).then_some(map)
    }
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

    /// Takes the extents from the start of the data. Returns `None` if they are invalid.
    pub(super) fn read_map(
        &mut self,
        mut next_block: impl FnMut() -> Option<Vec<u8>>,
    ) -> Option<()> {
        let (mut count, mut line) = (None, Vec::new());
        self.numbers.clear();
        loop {
            for byte in next_block()? {
                if byte != b'\n' {
                    line.push(byte);
                    continue;
                }
                let number = decimal(&std::mem::take(&mut line))?;
                match count {
                    None => count = Some(number.checked_mul(2)?),
                    Some(_) => self.numbers.push(number),
                }
                if count == Some(self.numbers.len() as u64) {
                    return Some(());
                }
            }
        }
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

fn decimal(value: &[u8]) -> Option<u64> {
    text(value)?.parse().ok()
}
