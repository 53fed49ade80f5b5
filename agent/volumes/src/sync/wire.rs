//! The messages of the sender, and their encoding.

use std::io::{self, Read, Write};

use bincode::config::{Config, standard};
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

use super::blocks::Hash;
use crate::entry::Entry;
use crate::error::invalid;

/// Starts the stream and the index. Changes with the format of either.
pub const VERSION: [u8; 8] = *b"volsync1";
/// Size of a page of the index. A page holds about 35,000 small files.
pub const PAGE_BYTES: usize = 1 << 20;
const MESSAGE_BYTES_MAX: usize = 4 << 20;

#[derive(Encode, Decode)]
pub enum Message {
    /// Requests the next page of the index. Valid between any two messages.
    NextPage,
    /// This number of records of the index are unchanged.
    Keep(u32),
    /// The next record of the index is gone, with everything below it.
    Remove,
    /// A new or changed entry. Blocks and `EndOfFile` follow a regular file, which `patch` changes
    /// in place.
    Put {
        entry: Entry,
        stamp: Option<Hash>,
        patch: bool,
    },
    /// A block, followed by its data if `changed`. Gaps between blocks are holes.
    Block {
        offset: u64,
        len: u32,
        hash: Option<Hash>,
        changed: bool,
    },
    EndOfFile,
    EndOfRound,
}

fn config() -> impl Config {
    standard().with_limit::<MESSAGE_BYTES_MAX>()
}

pub fn write(output: &mut impl Write, value: impl Encode) -> io::Result<()> {
    match bincode::encode_into_std_write(value, output, config()) {
        Ok(_) => Ok(()),
        Err(EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}

pub fn read<T: Decode<()>>(input: &mut impl Read) -> io::Result<T> {
    bincode::decode_from_std_read(input, config()).map_err(|error| match error {
        DecodeError::Io { inner, .. } => inner,
        error => invalid(format!("malformed message: {error}")),
    })
}

/// The stream from the other node. Its end is an error, because a round ends with a message.
pub struct Incoming<R>(pub R);

impl<R: Read> Read for Incoming<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the stream ended before the copy was complete",
            )),
            len => Ok(len),
        }
    }
}
