//! Stores the index so that it exists only while it describes the copy.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

use super::blocks::{BLOCK_BYTES, Blocks, block_hash};
use super::index::{Record, Writer};
use super::wire::VERSION;
use crate::BUFFER_BYTES;
use crate::error::Context;
use crate::inode::file_type;
use crate::walk::{HardLinks, Mounts, Walk};

pub const HEADER_BYTES: u64 = 40;

pub type Draft = Writer<BufWriter<File>>;

pub struct IndexFile<'a> {
    pub dir: &'a Path,
    pub path: &'a Path,
    /// Set for a local copy. Its index is never synced, is valid in this boot only, and has no
    /// hashes of blocks.
    pub boot: Option<[u8; 8]>,
}

impl IndexFile<'_> {
    /// Removes the index durably. Returns it, positioned after the header, if it fits the copy.
    pub fn take(&self) -> io::Result<Option<File>> {
        let mut file = match File::open(self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(file?),
        };
        if let Some(open) = &mut file {
            fs::remove_file(self.path)?;
            let mut header = Vec::new();
            open.take(HEADER_BYTES).read_to_end(&mut header)?;
            if header != self.header(open)? {
                file = None;
            }
        }
        // Also without an index: the previous round may have been killed just before this sync.
        if self.boot.is_none() {
            File::open(self.path.with_file_name("."))?.sync_all()?;
        }
        Ok(file)
    }

    /// Returns an index without stamps, made from the content of the copy.
    pub fn rebuild(&self) -> io::Result<File> {
        let mut draft = self.draft().at(self.path, b"")?;
        fs::remove_file(self.draft_path()).at(self.path, b"")?;
        let mut walk = Walk::new(self.dir, Mounts::Refuse);
        let mut links = HardLinks::default();
        let mut buffer = vec![0; BLOCK_BYTES];
        loop {
            let file = walk.open()?.filter(|inode| {
                file_type(&inode.stat) == libc::S_IFREG && links.get(&inode.stat).is_none()
            });
            draft
                .record(
                    &walk.path,
                    Record {
                        stamp: None,
                        patchable: file.is_some(),
                    },
                )
                .at(self.path, b"")?;
            if let Some(inode) = file {
                links.insert(&inode.stat, || ());
                // After a failed writeback, the cache holds clean pages that the disk lacks.
                posix_fadvise(&inode.file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)
                    .at(self.dir, &walk.path)?;
                let mut blocks = Blocks::new(&inode);
                while self.boot.is_none()
                    && let Some((offset, data)) =
                        blocks.read(&mut buffer).at(self.dir, &walk.path)?
                {
                    draft.block(offset, block_hash(data)).at(self.path, b"")?;
                }
            }
            if !walk.advance() {
                break;
            }
        }
        let mut file = draft.finish().at(self.path, b"")?.into_inner()?;
        file.seek(SeekFrom::Start(HEADER_BYTES))
            .at(self.path, b"")?;
        Ok(file)
    }

    pub fn draft(&self) -> io::Result<Draft> {
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(self.draft_path())?;
        file.seek(SeekFrom::Start(HEADER_BYTES))?;
        Ok(Writer::new(BufWriter::with_capacity(BUFFER_BYTES, file)))
    }

    /// Makes `draft` the index. The copy must be durable. The rename needs no sync, because losing
    /// it only causes a rebuild.
    pub fn commit(&self, draft: Draft) -> io::Result<()> {
        let file = draft.finish()?.into_inner()?;
        file.write_all_at(&self.header(&file)?, 0)?;
        if self.boot.is_none() {
            file.sync_data()?;
        }
        fs::rename(self.draft_path(), self.path)
    }

    fn draft_path(&self) -> PathBuf {
        self.path.with_added_extension("new")
    }

    /// Ties the index to the root of the copy, which may be emptied or replaced between rounds.
    fn header(&self, index: &File) -> io::Result<Vec<u8>> {
        let root = fs::metadata(self.dir)?;
        Ok([
            self.boot.unwrap_or(VERSION),
            index.metadata()?.len().to_le_bytes(),
            root.ino().to_le_bytes(),
            root.ctime().to_le_bytes(),
            root.ctime_nsec().to_le_bytes(),
        ]
        .concat())
    }
}
