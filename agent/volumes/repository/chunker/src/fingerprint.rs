//! The Rabin fingerprint: a window of bytes as a polynomial over GF(2), modulo the repository's polynomial.

use std::array;

pub const WINDOW_BYTES: usize = 64;
const DEGREE: u32 = 53;
/// The bits of a fingerprint that are zero at a boundary.
const BOUNDARY_MASK: u64 = (1 << 20) - 1;
/// Each step of a fingerprint waits for the previous one, so a CPU computes several in the time of one.
const LANES: usize = 4;
const LANE_BYTES: usize = 2048;
const BLOCK_BYTES: usize = LANES * LANE_BYTES;

pub struct Tables {
    /// The term that reduces a fingerprint after a shift by one byte, by its top byte.
    reductions: [u64; 256],
    /// The share of a fingerprint that belongs to the byte that leaves the window.
    departures: [u64; 256],
}

impl Tables {
    pub fn new(polynomial: u64) -> Option<Self> {
        if polynomial.checked_ilog2() != Some(DEGREE) {
            return None;
        }
        Some(Self {
            reductions: array::from_fn(|byte| {
                let term = (byte as u64) << DEGREE;
                term ^ remainder(term, polynomial)
            }),
            departures: array::from_fn(|byte| {
                (0..WINDOW_BYTES).fold(byte as u64, |term, _| remainder(term << 8, polynomial))
            }),
        })
    }

    /// Returns the end of the first window in `bytes` whose fingerprint marks a boundary.
    pub fn first_boundary(&self, bytes: &[u8]) -> Option<usize> {
        let mut start = 0;
        while let Some(block) = bytes[start..].first_chunk()
            && !self.has_boundary(block)
        {
            start += BLOCK_BYTES;
        }
        let mut end = start + WINDOW_BYTES;
        let mut fingerprint = self.of_window(bytes.get(start..end)?);
        while fingerprint & BOUNDARY_MASK != 0 {
            fingerprint = self.slide(fingerprint, bytes[end - WINDOW_BYTES], *bytes.get(end)?);
            end += 1;
        }
        Some(end)
    }

    /// Examines the windows that start in the first [`BLOCK_BYTES`].
    fn has_boundary(&self, block: &[u8; BLOCK_BYTES + WINDOW_BYTES]) -> bool {
        let mut fingerprints: [u64; LANES] =
            array::from_fn(|lane| self.of_window(&block[lane * LANE_BYTES..][..WINDOW_BYTES]));
        for offset in 0..LANE_BYTES {
            for (lane, fingerprint) in fingerprints.iter_mut().enumerate() {
                if *fingerprint & BOUNDARY_MASK == 0 {
                    return true;
                }
                let start = lane * LANE_BYTES + offset;
                *fingerprint = self.slide(*fingerprint, block[start], block[start + WINDOW_BYTES]);
            }
        }
        false
    }

    fn of_window(&self, window: &[u8]) -> u64 {
        window
            .iter()
            .fold(0, |fingerprint, &byte| self.slide(fingerprint, 0, byte))
    }

    fn slide(&self, fingerprint: u64, leaving: u8, entering: u8) -> u64 {
        let top_byte = (fingerprint >> (DEGREE - 8)) as u8;
        (fingerprint << 8 | u64::from(entering))
            ^ self.departures[usize::from(leaving)]
            ^ self.reductions[usize::from(top_byte)]
    }
}

/// Divides without carry. The divisor must not be zero.
fn remainder(mut dividend: u64, divisor: u64) -> u64 {
    while let Some(shift) = divisor
        .leading_zeros()
        .checked_sub(dividend.leading_zeros())
    {
        dividend ^= divisor << shift;
    }
    dividend
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{POLYNOMIAL, noise};

    #[test]
    fn the_fingerprint_is_the_remainder_of_the_window() {
        let tables = Tables::new(POLYNOMIAL).unwrap();
        let bytes = noise(1000);
        let mut fingerprint = tables.of_window(&bytes[..WINDOW_BYTES]);
        for step in bytes.windows(WINDOW_BYTES + 1) {
            fingerprint = tables.slide(fingerprint, step[0], step[WINDOW_BYTES]);
            let expected = step[1..].iter().fold(0, |rest, &byte| {
                remainder(rest << 8 | u64::from(byte), POLYNOMIAL)
            });
            assert_eq!(fingerprint, expected);
        }
    }

    #[test]
    fn a_boundary_is_found_at_each_position() {
        let tables = Tables::new(POLYNOMIAL).unwrap();
        let plain = vec![1; BLOCK_BYTES + 3 * WINDOW_BYTES];
        assert_eq!(tables.first_boundary(&plain), None);
        for end in WINDOW_BYTES..=plain.len() {
            let mut bytes = plain.clone();
            bytes[end - WINDOW_BYTES..end].fill(0);
            assert_eq!(tables.first_boundary(&bytes), Some(end));
        }
    }
}
