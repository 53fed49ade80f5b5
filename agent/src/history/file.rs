//! The file of the history: rings of blocks, in which the time determines the place.
//!
//! ```text
//! layer 0   | fine ring: 384 steps of 10 s | coarse ring: 2,024 steps of 5 min |    the first 21 series of each step
//! layer 1   | ...                                                             |    the next 21
//! block     checksum, number of the step since the epoch, 21 x (key, 4 values)      512 bytes, little-endian
//! ```
//!
//! There is no header and no index, and nothing to repair or to compact. A block counts only if it has the expected step and
//! checksum. So damage, an interrupted write or a jump of the clock costs only the blocks that it touches.

use api::model::ServiceId;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::{AddAssign, RangeInclusive};
use std::os::unix::fs::FileExt;

const BLOCK_LEN: usize = 512;
const HEAD_LEN: usize = 8;
const ENTRY_LEN: usize = 24;
const BLOCK_ENTRIES: usize = (BLOCK_LEN - HEAD_LEN) / ENTRY_LEN;
const LAYER_BLOCKS: u32 = FINE.steps + COARSE.steps;
const LAYERS_MAX: u32 = 48;
/// Maximum number of series in one step.
pub(super) const SERIES_MAX: usize = BLOCK_ENTRIES * LAYERS_MAX as usize;
/// Number of blocks that are read at once.
const READ_BLOCKS: u32 = 128;

/// Identifies a series. 0 marks an unused entry.
pub(super) type Key = u64;
/// Key of the node. It is the lowest, and therefore in the first layer.
pub(super) const NODE: Key = 1;
/// Key of the free bytes on the node's disk.
pub(super) const DISK: Key = 2;

/// Returns the key of a service. Ids are random, so half of their bits suffice.
pub(super) fn service_key(service: ServiceId) -> Key {
    (service.0 as u64).max(DISK + 1)
}

/// Values of a series in one step. Those of a node or a service are thousandths of a processor, bytes of memory, and received
/// and sent bytes per second. NaN stands for a value that can't be measured.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Values(pub [f32; 4]);

impl AddAssign for Values {
    fn add_assign(&mut self, other: Self) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own += other;
        }
    }
}

impl Values {
    /// Returns the mean, for a sum of `count` values.
    pub fn mean(self, count: u32) -> Self {
        Self(self.0.map(|sum| sum / count.max(1) as f32))
    }
}

/// The last steps of one length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ring {
    pub step_ms: i64,
    pub steps: u32,
    /// Number of its first block in a layer.
    first_block: u32,
}

/// A little more than an hour.
pub(super) const FINE: Ring = Ring {
    step_ms: 10_000,
    steps: 384,
    first_block: 0,
};
/// A little more than a week.
pub(super) const COARSE: Ring = Ring {
    step_ms: 300_000,
    steps: 2_024,
    first_block: FINE.steps,
};

impl Ring {
    /// Returns the number of the step that contains a time.
    pub fn step_at(self, at_ms: i64) -> u32 {
        u32::try_from(at_ms.max(0) / self.step_ms).unwrap_or(u32::MAX)
    }

    fn offset(self, layer: u32, step: u32) -> u64 {
        let block = layer * LAYER_BLOCKS + self.first_block + step % self.steps;
        u64::from(block) * BLOCK_LEN as u64
    }

    /// Stores the series of a step, which are sorted by their keys, up to [`SERIES_MAX`].
    pub fn write(self, file: &File, step: u32, series: &[(Key, Values)]) -> io::Result<()> {
        for (layer, entries) in (0..LAYERS_MAX).zip(series.chunks(BLOCK_ENTRIES)) {
            file.write_all_at(&encode(step, entries), self.offset(layer, step))?;
        }
        Ok(())
    }

    /// Calls `visit` with each stored value of some steps. The range must not be longer than the ring. Keys up to `key_max` are
    /// needed.
    pub fn read(
        self,
        file: &File,
        key_max: Key,
        steps: RangeInclusive<u32>,
        mut visit: impl FnMut(u32, Key, Values),
    ) {
        let len = file.metadata().map_or(0, |meta| meta.len());
        let layers = if key_max <= DISK { 1 } else { LAYERS_MAX };
        let mut last_keys: BTreeMap<u32, Key> = BTreeMap::new();
        let mut buffer = vec![0; READ_BLOCKS as usize * BLOCK_LEN];
        for layer in (0..layers).take_while(|layer| self.offset(*layer, 0) < len) {
            let mut first = *steps.start();
            while first <= *steps.end() {
                let until_wrap = self.steps - first % self.steps;
                let count = (steps.end() - first + 1).min(until_wrap).min(READ_BLOCKS);
                let part = &mut buffer[..count as usize * BLOCK_LEN];
                // A part that can't be read is a gap.
                let read = file.read_at(part, self.offset(layer, first)).unwrap_or(0);
                let (blocks, _) = part[..read].as_chunks::<BLOCK_LEN>();
                for (block, step) in blocks.iter().zip(first..) {
                    if is_valid(block, step) {
                        let last = last_keys.entry(step).or_default();
                        for (key, values) in entries(block) {
                            // Higher layers may remain from an earlier write of the step.
                            if key > *last {
                                *last = key;
                                visit(step, key, values);
                            }
                        }
                    }
                }
                first += count;
            }
        }
    }
}

fn encode(step: u32, entries: &[(Key, Values)]) -> Vec<u8> {
    let mut block = vec![0; 4];
    block.extend(step.to_le_bytes());
    for (key, values) in entries {
        block.extend(key.to_le_bytes());
        block.extend(values.0.iter().flat_map(|value| value.to_le_bytes()));
    }
    block.resize(BLOCK_LEN, 0);
    let checksum = crc32fast::hash(&block[4..]);
    block[..4].copy_from_slice(&checksum.to_le_bytes());
    block
}

fn is_valid(block: &[u8], step: u32) -> bool {
    block[4..HEAD_LEN] == step.to_le_bytes()
        && block[..4] == crc32fast::hash(&block[4..]).to_le_bytes()
}

fn entries(block: &[u8]) -> impl Iterator<Item = (Key, Values)> {
    let (entries, _) = block[HEAD_LEN..].as_chunks::<ENTRY_LEN>();
    entries.iter().filter_map(|entry| {
        let (key, values) = entry.split_first_chunk()?;
        let (numbers, _) = values.as_chunks::<4>();
        let values = std::array::from_fn(|at| f32::from_le_bytes(numbers[at]));
        Some((Key::from_le_bytes(*key), Values(values)))
    })
}
