//! A round in two parts, for a copy that must stay whole: the first stores the sender's messages,
//! the second applies them.
//!
//! The messages refer to the index from before the round, which is kept beside them. With that
//! index, applying them again to a copy that has some of the changes gives the same result.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

use super::blocks::BLOCK_BYTES;
use super::index::Reader;
use super::index_file::{HEADER_BYTES, IndexFile};
use super::receiver::{Progress, receive};
use super::wire::{self, Incoming, Message, PAGE_BYTES, VERSION};
use crate::BUFFER_BYTES;
use crate::entry::{Entry, Kind, names};
use crate::error::{Context, invalid};
use crate::space::ENTRY_BYTES;

/// The changes of one round that wait to be applied.
pub struct Journal<'a> {
    /// The copy. Nothing else may write to it.
    pub dir: &'a Path,
    /// Index of the copy, as for [`receive`]. The journal's files are beside it.
    pub index: &'a Path,
}

impl Journal<'_> {
    /// Stores a round of [`send`](super::send) without changing the copy. Returns an upper bound
    /// of the bytes by which it lets the copy grow.
    ///
    /// The journal is durable once the folder of `index` is synced.
    pub fn record(
        &self,
        input: &mut dyn Read,
        output: &mut dyn Write,
        progress: &Progress,
    ) -> io::Result<u64> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, Incoming(input));
        if wire::read::<[u8; 8]>(&mut input)? != VERSION {
            return Err(invalid(
                "the sender uses an unknown version of the protocol",
            ));
        }
        self.remove()?;
        let (store, path) = (self.store(), self.messages());
        let index = match store.take().at(self.index, b"")? {
            Some(file) => file,
            None => store.rebuild()?,
        };
        self.install(index).at(self.index, b"")?;
        fs::hard_link(self.index, self.base()).at(self.index, b"")?;
        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(0o600).open(&path);
        let mut recorder = Recorder {
            input,
            output,
            journal: BufWriter::with_capacity(BUFFER_BYTES, file.at(&path, b"")?),
            old: Reader::new(BufReader::new(self.open_base()?))?,
            page_offset: HEADER_BYTES,
            growth: 0,
            progress,
        };
        recorder.journal.write_all(&VERSION)?;
        recorder.record_all()?;
        let file = recorder.journal.into_inner()?;
        file.sync_all().at(&path, b"")?;
        Ok(recorder.growth)
    }

    /// Applies the stored round, and returns once the copy is durable. After an error or a power
    /// loss, the copy is whole only after another call has succeeded.
    pub fn apply(&self) -> io::Result<()> {
        self.install(self.open_base()?).at(self.index, b"")?;
        let messages = File::open(self.messages()).at(&self.messages(), b"")?;
        let progress = Progress::default();
        receive(self.dir, self.index, messages, io::sink(), &progress)
    }

    /// Deletes the stored round, if there is one.
    pub fn remove(&self) -> io::Result<()> {
        for path in [self.messages(), self.base()] {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.at(&path, b"")?,
            }
        }
        Ok(())
    }

    fn store(&self) -> IndexFile<'_> {
        IndexFile {
            dir: self.dir,
            path: self.index,
            boot: None,
        }
    }

    fn messages(&self) -> PathBuf {
        self.index.with_added_extension("journal")
    }

    fn base(&self) -> PathBuf {
        self.index.with_added_extension("base")
    }

    fn open_base(&self) -> io::Result<File> {
        let mut file = File::open(self.base()).at(&self.base(), b"")?;
        file.seek(SeekFrom::Start(HEADER_BYTES))?;
        Ok(file)
    }

    /// Makes the records of a file the index of the copy.
    fn install(&self, records: File) -> io::Result<()> {
        let mut old = Reader::new(BufReader::with_capacity(BUFFER_BYTES, records))?;
        let mut new = self.store().draft()?;
        while let Some(record) = old.record {
            new.record(&old.path, record)?;
            while let Some((offset, hash)) = old.block_up_to(u64::MAX)? {
                new.block(offset, hash)?;
            }
            old.advance()?;
        }
        self.store().commit(new)
    }
}

/// Stores messages. It refuses those that the receiver would refuse, while the copy is still whole.
struct Recorder<'a, R> {
    input: R,
    output: &'a mut dyn Write,
    journal: BufWriter<File>,
    old: Reader<BufReader<File>>,
    page_offset: u64,
    growth: u64,
    progress: &'a Progress,
}

impl<R: Read> Recorder<'_, R> {
    fn record_all(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; BLOCK_BYTES];
        loop {
            match self.next_message()? {
                Message::Keep(count) => {
                    for _ in 0..count {
                        self.old.record.ok_or_else(unexpected)?;
                        self.old.advance()?;
                    }
                }
                Message::Remove if self.old.record.is_some() => self.old.skip_tree()?,
                Message::Put { entry, patch, .. } => self.put(&entry, patch, &mut buffer)?,
                Message::EndOfRound if self.old.record.is_none() => return Ok(()),
                _ => return Err(unexpected()),
            }
        }
    }

    /// Returns the next message for the copy, after storing it.
    fn next_message(&mut self) -> io::Result<Message> {
        loop {
            let message = wire::read(&mut self.input)?;
            if !matches!(message, Message::NextPage) {
                wire::write(&mut self.journal, &message)?;
                return Ok(message);
            }
            let (mut page, mut encoded) = (vec![0; PAGE_BYTES], Vec::new());
            let index = self.old.input.get_ref();
            let len = index.read_at(&mut page, self.page_offset)?;
            self.page_offset += len as u64;
            wire::write(&mut encoded, &page[..len])?;
            self.output.write_all(&encoded)?;
            self.output.flush()?;
        }
    }

    fn put(&mut self, entry: &Entry, patch: bool, buffer: &mut [u8]) -> io::Result<()> {
        names(&entry.path)?;
        let old = self.old.record_of(&entry.path);
        match entry.kind {
            _ if patch && !old.is_some_and(|old| old.patchable) => return Err(unexpected()),
            Kind::File { size } => self.content(size, buffer)?,
            _ if patch => return Err(unexpected()),
            _ => {}
        }
        self.growth += ENTRY_BYTES;
        self.progress.files.fetch_add(1, Relaxed);
        match old {
            Some(_) if entry.kind == Kind::Folder => self.old.advance(),
            Some(_) => self.old.skip_tree(),
            None => Ok(()),
        }
    }

    fn content(&mut self, size: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut position = 0;
        loop {
            match self.next_message()? {
                Message::Block {
                    offset,
                    len,
                    changed,
                    ..
                } if (position..size).contains(&offset) && u64::from(len) <= size - offset => {
                    position = offset + u64::from(len);
                    if changed {
                        let data = buffer.get_mut(..len as usize).ok_or_else(unexpected)?;
                        self.input.read_exact(data)?;
                        self.journal.write_all(data)?;
                        self.growth += u64::from(len);
                        self.progress.bytes.fetch_add(len.into(), Relaxed);
                    }
                }
                Message::EndOfFile => return Ok(()),
                _ => return Err(unexpected()),
            }
        }
    }
}

fn unexpected() -> io::Error {
    invalid("unexpected message from the sender")
}
