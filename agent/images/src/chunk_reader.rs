//! Reads data that another thread sends in pieces.

use std::io::{self, Read};

use bytes::{Buf, Bytes};

/// Reader of the chunks of an iterator.
pub(crate) struct ChunkReader<I> {
    chunks: I,
    chunk: Bytes,
}

impl<I> ChunkReader<I> {
    pub(crate) fn new(chunks: I) -> Self {
        Self {
            chunks,
            chunk: Bytes::new(),
        }
    }
}

impl<I: Iterator<Item = io::Result<Bytes>>> Read for ChunkReader<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !buffer.is_empty() {
            match self.chunks.next() {
                Some(chunk) => self.chunk = chunk?,
                None => break,
            }
        }
        let n = self.chunk.len().min(buffer.len());
        self.chunk.copy_to_slice(&mut buffer[..n]);
        Ok(n)
    }
}
