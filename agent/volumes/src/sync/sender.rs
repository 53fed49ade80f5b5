//! Merges a walk of the source with the receiver's index and sends the differences.

use std::io::{self, BufReader, BufWriter, Cursor, Read, Write};
use std::mem;
use std::path::Path;

use nix::sys::stat::FileStat;

use super::blocks::{BLOCK_BYTES, Blocks, hash};
use super::index::Reader;
use super::stamps::Stamps;
use super::wire::{self, Incoming, Message, VERSION};
use crate::BUFFER_BYTES;
use crate::entry::{Kind, precedes};
use crate::error::Context;
use crate::inode::Inode;
use crate::walk::{HardLinks, Mounts, Walk};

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
    let mut sender = Sender {
        dir,
        stamps,
        index: Reader::new(peer)?,
        links: HardLinks::default(),
        buffer: vec![0; BLOCK_BYTES],
    };
    let mut walk = Walk::new(dir, Mounts::Refuse);
    for count in 1.. {
        sender.visit(&mut walk)?;
        if !walk.advance() {
            break;
        }
        if count % FLUSH_ENTRIES == 0 {
            sender.index.input.flush()?;
        }
    }
    sender.remove_while(|_| true)?;
    sender.index.input.send(Message::EndOfRound)?;
    sender.index.input.flush()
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

/// The first name of an inode that has several.
#[derive(Default)]
struct First {
    path: Vec<u8>,
    /// If false, the receiver may have replaced the inode, so the other names are linked again.
    kept: bool,
}

struct Sender<'a> {
    dir: &'a Path,
    stamps: Stamps,
    index: Reader<Peer<'a>>,
    links: HardLinks<First>,
    buffer: Vec<u8>,
}

impl Sender<'_> {
    fn visit(&mut self, walk: &mut Walk) -> io::Result<()> {
        self.remove_while(|path| precedes(path, &walk.path))?;
        if self.index.record_of(&walk.path).is_some()
            && let Some(stat) = walk.peek()
            && self.keep(&walk.path, &stat)?
        {
            return Ok(());
        }
        match walk.open()? {
            Some(inode) if !self.keep(&walk.path, &inode.stat)? => self.put(&walk.path, &inode),
            _ => Ok(()),
        }
    }

    fn remove_while(&mut self, is_gone: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        while self.index.record.is_some() && is_gone(&self.index.path) {
            self.index.input.send(Message::Remove)?;
            self.index.skip_tree()?;
        }
        Ok(())
    }

    /// Keeps the current record and returns true if the entry is unchanged.
    fn keep(&mut self, path: &[u8], stat: &FileStat) -> io::Result<bool> {
        let stamp = self.index.record_of(path).and_then(|record| record.stamp);
        let unchanged = stamp.is_some_and(|stamp| match self.links.get(stat) {
            Some(first) => first.kept && stamp == hash(&first.path),
            None => stamp == self.stamps.of(stat),
        });
        if unchanged {
            self.links.insert(stat, || First {
                path: path.to_vec(),
                kept: true,
            });
            self.index.input.kept += 1;
            self.index.advance()?;
        }
        Ok(unchanged)
    }

    fn put(&mut self, path: &[u8], inode: &Inode) -> io::Result<()> {
        let mut stamp = self.stamps.issue(inode).at(self.dir, path)?;
        let mut entry = inode.describe(path).at(self.dir, path)?;
        if let Some(first) = self.links.get(&inode.stat) {
            entry.kind = Kind::HardLink(first.path.clone());
            stamp = Some(hash(&first.path));
        }
        self.links.insert(&inode.stat, || First {
            path: path.to_vec(),
            kept: false,
        });
        let old = self.index.record_of(path);
        let is_folder = entry.kind == Kind::Folder;
        let is_file = matches!(entry.kind, Kind::File { .. });
        let patch = is_file && old.is_some_and(|record| record.patchable);
        self.index.input.send(Message::Put {
            entry,
            stamp,
            patch,
        })?;
        if is_file {
            let with_hashes = stamp.is_none() || inode.stat.st_size > SMALL_FILE_BYTES;
            self.content(path, inode, patch, with_hashes)?;
        }
        match old {
            Some(_) if is_folder => self.index.advance(),
            Some(_) => self.index.skip_tree(),
            None => Ok(()),
        }
    }

    fn content(
        &mut self,
        path: &[u8],
        inode: &Inode,
        patch: bool,
        with_hashes: bool,
    ) -> io::Result<()> {
        let mut blocks = Blocks::new(inode);
        while let Some((offset, data)) = blocks.read(&mut self.buffer).at(self.dir, path)? {
            let new = with_hashes.then(|| hash(data));
            let mut changed = true;
            while patch && let Some(old) = self.index.block_up_to(offset)? {
                changed = old != (offset, new.unwrap_or_else(|| hash(data)));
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
