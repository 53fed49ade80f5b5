//! Sends the differences between the source and the receiver's index.

use std::io::{self, BufReader, BufWriter, Cursor, Read, Write};
use std::mem;
use std::path::Path;

use super::blocks::{BLOCK_BYTES, Blocks, block_hash, is_unchanged};
use super::index::Reader;
use super::merge::{Change, Destination, Merge};
use super::stamps::Stamps;
use super::wire::{self, Incoming, Message, VERSION};
use crate::BUFFER_BYTES;
use crate::entry::Kind;
use crate::error::Context;
use crate::inode::Inode;
use crate::walk::{Mounts, Walk};

/// A stamped file up to this size has no block hashes, and is sent whole when it changes.
const SMALL_FILE_BYTES: i64 = 128 << 10;
/// Number of entries between flushes, which let the receiver work during the walk.
const FLUSH_ENTRIES: u64 = 4096;

/// Sends one round of `dir` to [`receive`](super::receive). The copy is exact if `dir` doesn't
/// change during the round.
///
/// Returns once everything is written to `output`. Only the receiver's result proves the copy.
pub fn send(dir: &Path, input: impl Read + Send, output: impl Write + Send) -> io::Result<()> {
    run(dir, Box::new(input), Box::new(output))
}

/// Not generic, so that the code is compiled once and with this crate's optimisation level.
fn run<'a>(
    dir: &'a Path,
    input: Box<dyn Read + 'a>,
    output: Box<dyn Write + 'a>,
) -> io::Result<()> {
    let stamps = Stamps::new(dir)?;
    let mut peer = Peer {
        input: BufReader::new(Incoming(input)),
        output: BufWriter::with_capacity(BUFFER_BYTES, output),
        page: Cursor::default(),
        kept: 0,
    };
    peer.output.write_all(&VERSION)?;
    let sender = Sender {
        dir,
        index: Reader::new(peer)?,
        buffer: vec![0; BLOCK_BYTES],
    };
    let mut merge = Merge::new(dir, stamps, sender);
    let mut walk = Walk::new(dir, Mounts::Refuse);
    for count in 1.. {
        merge.visit(&mut walk)?;
        if !walk.advance() {
            break;
        }
        if count % FLUSH_ENTRIES == 0 {
            merge.copy.index.input.flush()?;
        }
    }
    merge.finish()?;
    merge.copy.index.input.send(Message::EndOfRound)?;
    merge.copy.index.input.flush()
}

/// The connection to the receiver. Reading from it yields the index.
struct Peer<'a> {
    input: BufReader<Incoming<Box<dyn Read + 'a>>>,
    output: BufWriter<Box<dyn Write + 'a>>,
    page: Cursor<Vec<u8>>,
    /// Unchanged records since the last message.
    kept: u32,
}

impl Peer<'_> {
    fn send(&mut self, message: Message) -> io::Result<()> {
        self.send_kept()?;
        wire::write(&mut self.output, message)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send_kept()?;
        self.output.flush()
    }

    fn send_kept(&mut self) -> io::Result<()> {
        match mem::take(&mut self.kept) {
            0 => Ok(()),
            count => wire::write(&mut self.output, Message::Keep(count)),
        }
    }
}

impl Read for Peer<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.page.position() == self.page.get_ref().len() as u64 {
            self.send(Message::NextPage)?;
            self.flush()?;
            self.page = Cursor::new(wire::read(&mut self.input)?);
        }
        self.page.read(buffer)
    }
}

struct Sender<'a> {
    dir: &'a Path,
    index: Reader<Peer<'a>>,
    buffer: Vec<u8>,
}

impl<'a> Destination for Sender<'a> {
    type Index = Peer<'a>;

    fn index(&mut self) -> &mut Reader<Peer<'a>> {
        &mut self.index
    }

    fn keep(&mut self) -> io::Result<()> {
        self.index.input.kept += 1;
        Ok(())
    }

    fn remove(&mut self) -> io::Result<()> {
        self.index.input.send(Message::Remove)
    }

    fn put(&mut self, change: Change) -> io::Result<()> {
        let Change {
            inode,
            entry,
            stamp,
            patch,
        } = change;
        let file = matches!(entry.kind, Kind::File { .. }).then(|| entry.path.clone());
        self.index.input.send(Message::Put {
            entry,
            stamp,
            patch,
        })?;
        let with_hashes = stamp.is_none() || inode.stat.st_size > SMALL_FILE_BYTES;
        file.map_or(Ok(()), |path| {
            self.content(&path, inode, patch, with_hashes)
        })
    }
}

impl Sender<'_> {
    fn content(
        &mut self,
        path: &[u8],
        inode: &Inode,
        patch: bool,
        with_hashes: bool,
    ) -> io::Result<()> {
        let mut blocks = Blocks::new(inode);
        while let Some((offset, data)) = blocks.read(&mut self.buffer).at(self.dir, path)? {
            let new = with_hashes.then(|| block_hash(data));
            let mut changed = true;
            while patch && let Some((at, indexed)) = self.index.block_up_to(offset)? {
                changed = at != offset || !is_unchanged(indexed, data, new);
            }
            let peer = &mut self.index.input;
            peer.send(Message::Block {
                offset,
                len: data.len() as u32,
                hash: new,
                changed,
            })?;
            if changed {
                peer.output.write_all(data)?;
            }
        }
        self.index.input.send(Message::EndOfFile)
    }
}
