//! Cuts a file into the same chunks as restic, so that unchanged parts of it are stored once.
//!
//! A chunk ends where the Rabin fingerprint of its last 64 bytes ends in 20 zero bits. This is a crate of its own so that
//! debug builds can optimise it.

mod fingerprint;

use std::io::{self, Read};

use fingerprint::{Tables, WINDOW_BYTES};

/// Size of the smallest chunk, except for the last one of a file. A run of zeros is cut into chunks of this size.
pub const CHUNK_BYTES_MIN: usize = 512 << 10;
pub const CHUNK_BYTES_MAX: usize = 8 << 20;
const READ_BYTES: usize = 128 << 10;

pub struct Chunker {
    tables: Tables,
    /// The bytes that have been read after the last chunk.
    buffer: Vec<u8>,
}

impl Chunker {
    /// Returns `None` unless the repository's polynomial has restic's degree.
    pub fn new(polynomial: u64) -> Option<Self> {
        Some(Self {
            tables: Tables::new(polynomial)?,
            buffer: Vec::new(),
        })
    }

    /// Reads `file` to its end, and passes each chunk to `take`.
    pub fn cut(&mut self, file: &mut dyn Read, take: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        self.buffer.clear();
        loop {
            let searched = self.buffer.len().max(CHUNK_BYTES_MIN);
            let wanted = READ_BYTES.min(CHUNK_BYTES_MAX - self.buffer.len());
            self.buffer.reserve(wanted);
            let read = file.take(wanted as u64).read_to_end(&mut self.buffer)?;
            if let Some(end) = self.end_of_chunk(searched) {
                take(&self.buffer[..end]);
                self.buffer.drain(..end);
            }
            if read < wanted {
                if !self.buffer.is_empty() {
                    take(&self.buffer);
                }
                return Ok(());
            }
        }
    }

    /// Returns the length of the buffer's first chunk, which is at least `shortest`.
    fn end_of_chunk(&self, shortest: usize) -> Option<usize> {
        let start = shortest - WINDOW_BYTES;
        match self.tables.first_boundary(self.buffer.get(start..)?) {
            Some(end) => Some(start + end),
            None => (self.buffer.len() == CHUNK_BYTES_MAX).then_some(CHUNK_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub const POLYNOMIAL: u64 = 0x003d_a335_8b4d_c173;

    pub fn noise(length: usize) -> Vec<u8> {
        let mut state: u64 = 1;
        let mut bytes = vec![0; length];
        for byte in &mut bytes {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            *byte = (state >> 56) as u8;
        }
        bytes
    }

    /// Returns the lengths of the chunks, and checks that they add up to the file.
    fn lengths(file: &[u8]) -> Vec<usize> {
        let mut chunks = Vec::new();
        let mut chunker = Chunker::new(POLYNOMIAL).unwrap();
        chunker
            .cut(&mut &file[..], &mut |chunk| chunks.push(chunk.to_vec()))
            .unwrap();
        assert!(chunks.concat() == file);
        chunks.iter().map(Vec::len).collect()
    }

    #[test]
    fn chunks_stay_within_their_limits() {
        assert_eq!(lengths(&[]), []);
        assert_eq!(lengths(&noise(READ_BYTES)), [READ_BYTES]);
        assert_eq!(lengths(&vec![0; 2 * CHUNK_BYTES_MIN]), [CHUNK_BYTES_MIN; 2]);
        assert_eq!(lengths(&vec![1; CHUNK_BYTES_MAX + 1]), [CHUNK_BYTES_MAX, 1]);
    }

    #[test]
    fn an_insertion_changes_only_its_chunk() {
        let file = noise(20 << 20);
        let mut expected = lengths(&file);
        assert!(expected.len() > 5);
        expected[0] += 3;
        assert_eq!(lengths(&[b"new", &file[..]].concat()), expected);
    }

    #[test]
    fn a_polynomial_of_another_degree_is_refused() {
        assert!(Chunker::new(0).is_none());
        assert!(Chunker::new(u64::MAX).is_none());
    }
}
