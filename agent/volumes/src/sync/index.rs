//! The format of the index: records in the order of a walk, each followed by its block hashes.

use std::io::{self, Read, Write};

use bincode::{Decode, Encode};

use super::blocks::Hash;
use super::wire;
use crate::error::invalid;

#[derive(Encode, Decode, Clone, Copy, PartialEq, Default)]
pub struct Record {
    /// For a hard link, the hash of the first path.
    pub stamp: Option<Hash>,
    /// True for the first name of a regular file. No other name may change the file in place,
    /// because the names may be separate files at the source by now.
    pub patchable: bool,
}

#[derive(Encode, Decode)]
enum Item {
    /// Followed by `added` bytes of the path, which starts with `shared` bytes of the previous one.
    Record {
        shared: u16,
        added: u16,
        record: Record,
    },
    Block(u64, Hash),
    End,
}

pub struct Writer<W> {
    output: W,
    path: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub fn new(output: W) -> Self {
        Self {
            output,
            path: Vec::new(),
        }
    }

    pub fn record(&mut self, path: &[u8], record: Record) -> io::Result<()> {
        let len = u16::try_from(path.len()).map_err(|_| invalid("a path is too long"))?;
        let shared = path
            .iter()
            .zip(&self.path)
            .take_while(|(a, b)| a == b)
            .count() as u16;
        path.clone_into(&mut self.path);
        wire::write(
            &mut self.output,
            Item::Record {
                shared,
                added: len - shared,
                record,
            },
        )?;
        self.output.write_all(&path[shared.into()..])
    }

    pub fn block(&mut self, offset: u64, hash: Hash) -> io::Result<()> {
        wire::write(&mut self.output, Item::Block(offset, hash))
    }

    pub fn finish(mut self) -> io::Result<W> {
        wire::write(&mut self.output, Item::End)?;
        self.output.flush()?;
        Ok(self.output)
    }
}

/// A cursor on the records of an index.
pub struct Reader<R> {
    pub input: R,
    pub path: Vec<u8>,
    /// `None` at the end.
    pub record: Option<Record>,
    ahead: Item,
}

impl<R: Read> Reader<R> {
    pub fn new(mut input: R) -> io::Result<Self> {
        let ahead = wire::read(&mut input)?;
        let mut reader = Self {
            input,
            path: Vec::new(),
            record: None,
            ahead,
        };
        reader.advance()?;
        Ok(reader)
    }

    /// Returns the current record if it belongs to `path`.
    pub fn record_of(&self, path: &[u8]) -> Option<Record> {
        self.record.filter(|_| self.path == path)
    }

    pub fn advance(&mut self) -> io::Result<()> {
        while self.block_up_to(u64::MAX)?.is_some() {}
        self.record = None;
        if let Item::Record {
            shared,
            added,
            record,
        } = self.ahead
        {
            self.path
                .resize(usize::from(shared) + usize::from(added), 0);
            self.input.read_exact(&mut self.path[shared.into()..])?;
            self.record = Some(record);
            self.ahead = wire::read(&mut self.input)?;
        }
        Ok(())
    }

    /// Moves past the current record and all records below its path.
    pub fn skip_tree(&mut self) -> io::Result<()> {
        let prefix = [&self.path[..], b"/"].concat();
        self.advance()?;
        while self.record.is_some() && self.path.starts_with(&prefix) {
            self.advance()?;
        }
        Ok(())
    }

    /// Takes the next block of the current record, unless its offset is above `limit`.
    pub fn block_up_to(&mut self, limit: u64) -> io::Result<Option<(u64, Hash)>> {
        match self.ahead {
            Item::Block(offset, hash) if offset <= limit => {
                self.ahead = wire::read(&mut self.input)?;
                Ok(Some((offset, hash)))
            }
            _ => Ok(None),
        }
    }
}
