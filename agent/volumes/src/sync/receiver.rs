//! Applies the sender's messages to the copy and writes the next index.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::blocks::{BLOCK_BYTES, Hash};
use super::index::{Reader, Record};
use super::index_file::{Draft, HEADER_BYTES, IndexFile};
use super::wire::{self, Incoming, Message, PAGE_BYTES, VERSION};
use crate::entry::{Entry, Kind};
use crate::error::{Context, invalid};
use crate::inode::Inode;
use crate::target::Target;
use crate::{BUFFER_BYTES, extents};

/// Counters that a round adds to.
#[derive(Default)]
pub struct Progress {
    /// Entries received: the new ones, the changed ones and those compared by content.
    pub files: AtomicU64,
    /// Bytes of content received.
    pub bytes: AtomicU64,
}

/// Makes `dir` equal to the folder of [`send`](super::send), and returns once the copy is durable.
/// Creates `dir` if needed. Waits for an earlier round on the same `dir` to end.
///
/// The files `index` and `<index>.new` lie outside `dir` and carry state to the next round. Remove
/// `index` if anything else has written to `dir`. Without an index, as after a failed round, both
/// sides read all content and only the differences are sent.
pub fn receive(
    dir: &Path,
    index: &Path,
    input: impl Read + Send,
    output: impl Write + Send,
    progress: &Progress,
) -> io::Result<()> {
    run(dir, index, Box::new(input), Box::new(output), progress)
}

/// Not generic, so that the code is compiled once and with this crate's optimisation level.
fn run<'a>(
    dir: &'a Path,
    index: &'a Path,
    input: Box<dyn Read + 'a>,
    output: Box<dyn Write + 'a>,
    progress: &'a Progress,
) -> io::Result<()> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, Incoming(input));
    if wire::read::<[u8; 8]>(&mut input)? != VERSION {
        return Err(invalid(
            "the sender uses an unknown version of the protocol",
        ));
    }
    fs::create_dir_all(dir).at(dir, b"")?;
    let lock = File::open(dir).at(dir, b"")?;
    lock.lock().at(dir, b"")?;
    let mut target = Target::open(dir)?;
    let store = IndexFile {
        dir,
        path: index,
        boot: None,
    };
    let old = match store.take().at(index, b"")? {
        Some(file) => file,
        None => {
            target.writeback.add_everything();
            store.rebuild()?
        }
    };
    let mut receiver = Receiver {
        input,
        output,
        target,
        index,
        old: Reader::new(BufReader::with_capacity(BUFFER_BYTES, old)).at(index, b"")?,
        new: store.draft().at(index, b"")?,
        page_offset: HEADER_BYTES,
        buffer: vec![0; BLOCK_BYTES],
        progress,
    };
    receiver.apply_all()?;
    receiver.target.finish()?;
    store.commit(receiver.new).at(index, b"")
}

struct Receiver<'a> {
    input: BufReader<Incoming<Box<dyn Read + 'a>>>,
    output: Box<dyn Write + 'a>,
    target: Target<'a>,
    index: &'a Path,
    old: Reader<BufReader<File>>,
    new: Draft,
    page_offset: u64,
    buffer: Vec<u8>,
    progress: &'a Progress,
}

impl Receiver<'_> {
    fn apply_all(&mut self) -> io::Result<()> {
        loop {
            match self.next_message()? {
                Message::Keep(count) => (0..count)
                    .try_for_each(|_| self.keep())
                    .at(self.index, b"")?,
                Message::Remove if self.old.record.is_some() => {
                    self.target.remove(&self.old.path)?;
                    self.old.skip_tree().at(self.index, b"")?;
                }
                Message::Put {
                    entry,
                    stamp,
                    patch,
                } => self.put(&entry, stamp, patch)?,
                Message::EndOfRound if self.old.record.is_none() => return Ok(()),
                _ => return Err(unexpected()),
            }
        }
    }

    fn next_message(&mut self) -> io::Result<Message> {
        loop {
            match wire::read(&mut self.input)? {
                Message::NextPage => self.send_page()?,
                message => return Ok(message),
            }
        }
    }

    fn send_page(&mut self) -> io::Result<()> {
        let mut page = vec![0; PAGE_BYTES];
        let len = self
            .old
            .input
            .get_ref()
            .read_at(&mut page, self.page_offset)
            .at(self.index, b"")?;
        self.page_offset += len as u64;
        let mut encoded = Vec::new();
        wire::write(&mut encoded, &page[..len])?;
        for part in encoded.chunks(BUFFER_BYTES) {
            self.output.write_all(part)?;
        }
        self.output.flush()
    }

    fn keep(&mut self) -> io::Result<()> {
        self.new
            .record(&self.old.path, self.old.record.ok_or_else(unexpected)?)?;
        while let Some((offset, hash)) = self.old.block_up_to(u64::MAX)? {
            self.new.block(offset, hash)?;
        }
        self.old.advance()
    }

    fn put(&mut self, entry: &Entry, stamp: Option<Hash>, patch: bool) -> io::Result<()> {
        let file = if patch {
            Some(self.target.edit(&entry.path)?)
        } else {
            self.target.create(entry)?
        };
        self.new
            .record(
                &entry.path,
                Record {
                    stamp,
                    patchable: file.is_some(),
                },
            )
            .at(self.index, b"")?;
        if let Some(inode) = file {
            self.content(&inode, entry)?;
            self.target.close(inode, entry)?;
        }
        self.progress.files.fetch_add(1, Relaxed);
        match self.old.record_of(&entry.path) {
            Some(_) if entry.kind == Kind::Folder => self.old.advance(),
            Some(_) => self.old.skip_tree(),
            None => Ok(()),
        }
        .at(self.index, b"")
    }

    fn content(&mut self, inode: &Inode, entry: &Entry) -> io::Result<()> {
        let Kind::File { size } = entry.kind else {
            return Err(unexpected());
        };
        let root = self.target.root;
        let old_size = inode.stat.st_size as u64;
        let clear = |start, end| {
            extents::clear(&inode.file, start..old_size.min(end)).at(root, &entry.path)
        };
        let mut position = 0;
        loop {
            match self.next_message()? {
                Message::Block {
                    offset,
                    len,
                    hash,
                    changed,
                } if (position..size).contains(&offset) && u64::from(len) <= size - offset => {
                    clear(position, offset)?;
                    position = offset + u64::from(len);
                    if changed {
                        let data = self.buffer.get_mut(..len as usize).ok_or_else(unexpected)?;
                        self.input.read_exact(data)?;
                        self.target.write(inode, entry, offset, data)?;
                        self.progress.bytes.fetch_add(len.into(), Relaxed);
                    }
                    if let Some(hash) = hash {
                        self.new.block(offset, hash).at(self.index, b"")?;
                    }
                }
                Message::EndOfFile => return clear(position, size),
                _ => return Err(unexpected()),
            }
        }
    }
}

fn unexpected() -> io::Error {
    invalid("unexpected message from the sender")
}
