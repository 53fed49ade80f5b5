//! The file of a manager's events, encrypted with the key of its store.
//!
//! ```text
//! file    "CLSTEVTS", format byte, blocks
//! block   "EVTB", length of the rest (u32, little-endian), encrypted events as length-delimited protobuf
//! ```
//!
//! A block holds whole revisions, so a crash leaves all events of a transaction or none. A reader skips a damaged block
//! by searching for the next mark.

use super::history::BYTES_MAX;
use api::proto::ClusterEvent;
use prost::Message;
use raft_store::DataKey;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Name of the file in the folder of the replicated state. It is removed together with the state.
pub(crate) const FILE: &str = "events";
const HEADER: &[u8] = b"CLSTEVTS\x01";
const MARK: &[u8] = b"EVTB";
/// Size after which a block ends, bytes. Damage costs one block.
const BLOCK_BYTES: usize = 16 << 10;
/// Maximum size of the file, bytes.
const FILE_BYTES_MAX: usize = 2 * BYTES_MAX;

pub struct EventFile {
    path: PathBuf,
    key: DataKey,
    /// Size of the file; `None` while it is missing or damaged.
    bytes: Option<usize>,
}

impl EventFile {
    /// Returns the file and the events that can be read from it.
    pub fn open(dir: &Path, key: DataKey) -> (Self, Vec<ClusterEvent>) {
        let mut file = Self {
            path: dir.join(FILE),
            key,
            bytes: None,
        };
        let mut content = Vec::new();
        let read = File::open(&file.path)
            .and_then(|open| open.take(FILE_BYTES_MAX as u64).read_to_end(&mut content));
        let path = file.path.display();
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return (file, Vec::new()),
            Err(error) => tracing::warn!(%error, "{path} can't be read to its end"),
            Ok(_) => {}
        }
        let (events, is_whole) = file.decode(&content);
        match is_whole {
            true => file.bytes = Some(content.len()),
            false => tracing::warn!(
                "{path} is damaged or of a later version; it is replaced, and keeps {} events",
                events.len()
            ),
        }
        (file, events)
    }

    /// Returns false while the file is missing or damaged.
    pub fn is_whole(&self) -> bool {
        self.bytes.is_some()
    }

    /// Appends events without waiting for the disk. Returns false if the file has to be replaced instead.
    pub fn append(&mut self, events: &[Arc<ClusterEvent>]) -> io::Result<bool> {
        let mut blocks = Vec::new();
        self.encode(events, &mut blocks)?;
        let size = self.bytes.take().map(|bytes| bytes + blocks.len());
        if size.is_none_or(|size| size > FILE_BYTES_MAX) {
            return Ok(false);
        }
        match File::options().append(true).open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened?.write_all(&blocks)?,
        }
        self.bytes = size;
        Ok(true)
    }

    /// Replaces the file as a whole.
    pub fn replace(&mut self, events: &[Arc<ClusterEvent>]) -> io::Result<()> {
        self.bytes = None;
        let mut content = HEADER.to_vec();
        self.encode(events, &mut content)?;
        let options = support::atomic_file::Options::DURABLE.mode(0o600);
        options.write(&self.path, &content)?;
        self.bytes = Some(content.len());
        Ok(())
    }

    /// Waits until the appended events are on disk.
    pub fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_data()
    }

    fn encode(&self, events: &[Arc<ClusterEvent>], out: &mut Vec<u8>) -> io::Result<()> {
        let mut plain = Vec::new();
        let mut revisions = events.chunk_by(|a, b| a.revision == b.revision).peekable();
        while let Some(revision) = revisions.next() {
            for event in revision {
                plain.extend(event.encode_length_delimited_to_vec());
            }
            if plain.len() >= BLOCK_BYTES || revisions.peek().is_none() {
                let length = u32::try_from(plain.len() + disk_encryption::OVERHEAD);
                out.extend_from_slice(MARK);
                out.extend(length.map_err(io::Error::other)?.to_le_bytes());
                self.key.encrypt_onto(out, HEADER, &plain)?;
                plain.clear();
            }
        }
        Ok(())
    }

    /// Returns the events of the undamaged blocks, and whether there was no damage.
    fn decode(&self, content: &[u8]) -> (Vec<ClusterEvent>, bool) {
        let mut is_whole = content.starts_with(HEADER);
        let mut rest = content.get(HEADER.len()..).unwrap_or_default();
        let mut events = Vec::new();
        while let Some((_, after_first)) = rest.split_first() {
            match self.block(rest) {
                Some((found, after)) => {
                    events.extend(found);
                    rest = after;
                }
                None => (is_whole, rest) = (false, after_first),
            }
        }
        (events, is_whole)
    }

    /// Returns the events of the block at the beginning of `bytes`, and the bytes after it.
    fn block<'a>(&self, bytes: &'a [u8]) -> Option<(Vec<ClusterEvent>, &'a [u8])> {
        let (length, rest) = bytes.strip_prefix(MARK)?.split_first_chunk::<4>()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        let (encrypted, after) = rest.split_at_checked(length)?;
        let mut plain = Vec::new();
        if !self.key.decrypt_onto(&mut plain, HEADER, encrypted) {
            return None;
        }
        let (mut unread, mut events) = (plain.as_slice(), Vec::new());
        while !unread.is_empty() {
            events.push(ClusterEvent::decode_length_delimited(&mut unread).ok()?);
        }
        Some((events, after))
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::tests::task;
    use super::*;
    use std::fs;

    fn event(revision: u64) -> Arc<ClusterEvent> {
        Arc::new(task(revision, "billing.1", 1, "running"))
    }

    fn read(dir: &Path, key: &DataKey) -> (Vec<u64>, bool) {
        let (file, events) = EventFile::open(dir, key.clone());
        let revisions = events.iter().map(|event| event.revision).collect();
        (revisions, file.is_whole())
    }

    /// Writes three blocks.
    fn write(dir: &Path, key: &DataKey) -> Vec<u8> {
        let (mut file, _) = EventFile::open(dir, key.clone());
        assert!(!file.append(&[event(1)]).unwrap(), "there is no file yet");
        file.replace(&[event(1)]).unwrap();
        assert!(file.append(&[event(2), event(2)]).unwrap());
        assert!(file.append(&[event(3)]).unwrap());
        fs::read(dir.join(FILE)).unwrap()
    }

    #[test]
    fn only_the_key_of_the_store_reads_the_events() {
        let (dir, key) = (tempfile::tempdir().unwrap(), DataKey::random());
        let content = write(dir.path(), &key);
        assert!(!content.windows(7).any(|part| part == b"billing"));
        assert_eq!(read(dir.path(), &key), (vec![1, 2, 2, 3], true));
        assert_eq!(read(dir.path(), &DataKey::random()), (vec![], false));
    }

    #[test]
    fn damage_costs_one_block_and_never_half_a_revision() {
        let (dir, key) = (tempfile::tempdir().unwrap(), DataKey::random());
        let content = write(dir.path(), &key);
        let (file, _) = EventFile::open(dir.path(), key);
        let revisions = |events: Vec<ClusterEvent>| -> Vec<u64> {
            events.iter().map(|event| event.revision).collect()
        };
        for at in 0..content.len() {
            let mut changed = content.clone();
            changed[at] ^= 0x40;
            let (events, is_whole) = file.decode(&changed);
            let left: [&[u64]; 4] = [&[1, 2, 2, 3], &[2, 2, 3], &[1, 3], &[1, 2, 2]];
            assert!(!is_whole && left.contains(&&*revisions(events)), "{at}");
            let left: [&[u64]; 3] = [&[], &[1], &[1, 2, 2]];
            assert!(left.contains(&&*revisions(file.decode(&content[..at]).0)));
        }
    }

    #[test]
    fn the_file_does_not_grow_beyond_its_bound() {
        let (dir, key) = (tempfile::tempdir().unwrap(), DataKey::random());
        let (mut file, _) = EventFile::open(dir.path(), key);
        file.replace(&[]).unwrap();
        let large = [Arc::new(ClusterEvent {
            message: "x".repeat(1 << 20),
            ..ClusterEvent::default()
        })];
        let appended = (0..20).take_while(|_| file.append(&large).unwrap());
        assert_eq!(appended.count(), 7);
    }
}
