//! A data folder and its write-ahead log. A position is the number of a byte in that log. All functions block.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::stat::Mode;
use sha2::{Digest, Sha256};

use super::{Commits, LIMIT_MARK_MB, SLOT_PREFIX, number};

/// Limits of the search in a volume. The official image of version 18 has its data in `18/docker`.
const DEPTH_MAX: usize = 3;
const FOLDERS_MAX: usize = 1_000;
/// Number of the bytes before a position by which the log's history is recognised.
const TAIL_BYTES: u64 = 512;
/// PostgreSQL always reads this file, which may have the target of an earlier recovery.
const SETTINGS: &str = "postgresql.auto.conf";
const SETTINGS_ASIDE: &str = "postgresql.auto.conf.clusterd";
/// Limit of the small files that are read whole.
const SMALL_BYTES_MAX: u64 = 8_192;

/// An open data folder. It stays usable after a rename.
#[derive(Debug)]
pub struct DataFolder {
    dir: File,
    /// Path in the volume.
    pub subpath: PathBuf,
}

/// The content of `global/pg_control`.
#[derive(Debug, Clone, Copy)]
pub struct Control {
    /// Number that `initdb` has chosen.
    pub system_id: u64,
    /// Position of the last checkpoint's record.
    pub checkpoint: u64,
    pub timeline: u32,
    /// Time of the file, in milliseconds since the epoch.
    pub written_at: i64,
    /// The server was shut down cleanly, so no commit follows the checkpoint.
    pub is_shut_down: bool,
}

fn beneath(dir: &File, path: &Path, flags: OFlag) -> io::Result<File> {
    let mode = if flags.contains(OFlag::O_CREAT) {
        0o600
    } else {
        0
    };
    let how = OpenHow::new()
        .flags(flags | OFlag::O_CLOEXEC)
        .mode(Mode::from_bits_truncate(mode))
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
    let opened = openat2(dir, &Path::new(".").join(path), how).map_err(io::Error::from);
    Ok(opened
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?
        .into())
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            Ok(())
        } else {
            Err(error)
        }
    })
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

impl DataFolder {
    pub fn open(volume: &Path, subpath: &Path) -> io::Result<Self> {
        let dir = beneath(&File::open(volume)?, subpath, OFlag::O_DIRECTORY)?;
        Ok(Self {
            dir,
            subpath: subpath.into(),
        })
    }

    /// Returns the data folders in a volume.
    pub fn find(volume: &Path) -> Vec<Self> {
        let (mut found, mut queue, mut room) =
            (Vec::new(), VecDeque::from([PathBuf::new()]), FOLDERS_MAX);
        while let Some(subpath) = queue.pop_front() {
            match Self::open(volume, &subpath) {
                Ok(folder) if folder.file("PG_VERSION", false).is_ok() => found.push(folder),
                Ok(folder) if subpath.iter().count() < DEPTH_MAX => {
                    let names = folder.names("").unwrap_or_default();
                    queue.extend(names.iter().take(room).map(|name| subpath.join(name)));
                    room = room.saturating_sub(names.len());
                }
                _ => {}
            }
        }
        found
    }

    /// Returns the open folder.
    pub fn dir(&self) -> &File {
        &self.dir
    }

    /// Returns a path of the folder that is valid in this process.
    pub fn path(&self) -> PathBuf {
        path_of(&self.dir)
    }

    fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        let dir = beneath(&self.dir, folder.as_ref(), OFlag::O_DIRECTORY)?;
        let entries = fs::read_dir(path_of(&dir))?.take(FOLDERS_MAX);
        Ok(entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .collect())
    }

    /// Opens a regular file. Opening a device could already have an effect.
    fn file(&self, name: &str, write: bool) -> io::Result<File> {
        let found = beneath(&self.dir, name.as_ref(), OFlag::O_PATH)?;
        if !found.metadata()?.is_file() {
            return Err(io::Error::other(format!("{name} is no regular file")));
        }
        File::options()
            .read(true)
            .write(write)
            .open(path_of(&found))
    }

    /// Opens a file for writing. A new one belongs to the folder's owner.
    fn create(&self, name: &str) -> io::Result<File> {
        match beneath(
            &self.dir,
            name.as_ref(),
            OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY,
        ) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.file(name, true),
            created => {
                let (file, owner) = (created?, self.dir.metadata()?);
                fchown(&file, Some(owner.uid()), Some(owner.gid())).map(|()| file)
            }
        }
    }

    /// Returns the content of a small file, or nothing if it can't be read.
    pub fn text(&self, name: &str) -> String {
        self.file(name, false)
            .and_then(|file| io::read_to_string(file.take(SMALL_BYTES_MAX)))
            .unwrap_or_default()
    }

    pub fn control(&self) -> io::Result<Control> {
        let (mut file, mut bytes) = (self.file("global/pg_control", false)?, [0; 52]);
        // Read first, so that the time is never that of a later start.
        let written = file.metadata()?;
        file.read_exact(&mut bytes)?;
        let written_at = written
            .mtime()
            .saturating_mul(1_000)
            .saturating_add(written.mtime_nsec() / 1_000_000);
        Ok(Control {
            system_id: number(&bytes, 0, 8),
            checkpoint: number(&bytes, 32, 8),
            timeline: number(&bytes, 48, 4) as u32,
            written_at,
            is_shut_down: number(&bytes, 16, 4) == 1,
        })
    }

    /// Returns the size of the log's files.
    pub(super) fn wal_bytes(&self) -> u64 {
        let names = self.names("pg_wal").unwrap_or_default();
        let files = names
            .iter()
            .flat_map(|name| self.file(&format!("pg_wal/{name}"), false));
        files
            .flat_map(|file| file.metadata())
            .map(|meta| meta.len())
            .sum()
    }

    /// Returns the archives that have a replication slot here.
    pub fn archives(&self) -> Vec<String> {
        let slots = self.names("pg_replslot").unwrap_or_default();
        let ids = slots
            .iter()
            .filter_map(|slot| slot.strip_prefix(SLOT_PREFIX));
        ids.filter(|id| crate::archive::is_id(id))
            .map(String::from)
            .collect()
    }

    /// Removes the replication slots whose names have a beginning. No server may use the folder.
    pub(super) fn remove_slots(&self, beginning: &str) -> io::Result<()> {
        let slots = beneath(&self.dir, "pg_replslot".as_ref(), OFlag::O_DIRECTORY)?;
        for name in self
            .names("pg_replslot")?
            .iter()
            .filter(|name| name.starts_with(beginning))
        {
            fs::remove_dir_all(path_of(&slots).join(name))?;
        }
        slots.sync_all()
    }

    /// Turns our line in the settings into a comment.
    pub(super) fn remove_limit(&self) -> io::Result<()> {
        const START: &str = "\nmax_slot_wal_keep_size = '";
        let text = self.text(SETTINGS);
        let limit = text.split_once(START).and_then(|(before, rest)| {
            Some((before.len(), rest.split('\'').next()?.parse::<u64>().ok()?))
        });
        match limit {
            Some((offset, megabytes)) if megabytes % 16 == LIMIT_MARK_MB => self
                .file(SETTINGS, true)?
                .write_all_at(b"\n#", offset as u64),
            _ => Ok(()),
        }
    }

    /// Lets the next server replay the log, even after a clean shutdown. The slots go, because the log doesn't advance them.
    pub fn request_recovery(&self) -> io::Result<()> {
        unless_missing(fs::remove_file(self.path().join("postmaster.pid")))?;
        unless_missing(fs::rename(
            self.path().join(SETTINGS),
            self.path().join(SETTINGS_ASIDE),
        ))?;
        self.create("recovery.signal")?;
        self.remove_slots("")
    }

    /// Gives the folder its settings back, and makes its files durable.
    pub fn end_recovery(&self) -> io::Result<()> {
        unless_missing(fs::rename(
            self.path().join(SETTINGS_ASIDE),
            self.path().join(SETTINGS),
        ))?;
        Ok(nix::unistd::syncfs(&self.dir)?)
    }

    pub fn log(&self) -> io::Result<Log<'_>> {
        let names = self.names("pg_wal")?;
        let size = |name: &String| {
            Some(
                self.file(&format!("pg_wal/{name}"), false)
                    .ok()?
                    .metadata()
                    .ok()?
                    .len(),
            )
        };
        let mut sizes = names
            .iter()
            .filter(|name| name.len() == 24)
            .filter_map(size);
        let segment_bytes =
            sizes.find(|size| size.is_power_of_two() && (1 << 20..=1 << 30).contains(size));
        Ok(Log {
            folder: self,
            timeline: self.control()?.timeline,
            segment_bytes: segment_bytes.ok_or_else(|| io::Error::other("pg_wal has no log"))?,
        })
    }
}

/// The segment files of a data folder's present timeline, as one sequence of bytes.
pub struct Log<'a> {
    folder: &'a DataFolder,
    timeline: u32,
    pub segment_bytes: u64,
}

impl Log<'_> {
    /// Splits `length` bytes from a position into file, offset in the file, and range of the bytes.
    fn parts(
        &self,
        start: u64,
        length: usize,
    ) -> impl Iterator<Item = (String, u64, Range<usize>)> {
        let mut done = 0;
        std::iter::from_fn(move || {
            let (position, first) = (start + done as u64, done);
            let (high, low) = (position >> 32, position & 0xffff_ffff);
            let name = format!(
                "pg_wal/{:08X}{high:08X}{:08X}",
                self.timeline,
                low / self.segment_bytes
            );
            let offset = position % self.segment_bytes;
            done = length.min(done + (self.segment_bytes - offset) as usize);
            (first < length).then_some((name, offset, first..done))
        })
    }

    pub(crate) fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        for (name, offset, part) in self.parts(range.start, bytes.len()) {
            self.folder
                .file(&name, false)?
                .read_exact_at(&mut bytes[part], offset)?;
        }
        Ok(bytes)
    }

    pub(crate) fn write(&self, start: u64, bytes: &[u8]) -> io::Result<()> {
        for (name, offset, part) in self.parts(start, bytes.len()) {
            let file = self.folder.create(&name)?;
            file.set_len(self.segment_bytes)?;
            file.write_all_at(&bytes[part], offset)?;
        }
        Ok(())
    }

    /// Returns the position after the last commit that follows the start of a record, and a time just after that commit.
    pub fn last_commit(&self, start: u64) -> Option<(u64, i64)> {
        let mut commits = Commits::new(start, self.segment_bytes, i64::MAX);
        while let Ok(bytes) = self.read(
            commits.position
                ..commits
                    .position
                    .checked_add(1)?
                    .checked_next_multiple_of(1 << 20)?,
        ) && commits.read(&bytes)
        {}
        (commits.cut > start).then(|| (commits.cut.next_multiple_of(8), commits.last_at + 1))
    }

    /// Returns a digest of the bytes before a position. Another history has other bytes there.
    pub fn tail(&self, end: u64) -> io::Result<u32> {
        let segment = end.saturating_sub(1) / self.segment_bytes * self.segment_bytes;
        let bytes = self.read(end.saturating_sub(TAIL_BYTES).max(segment)..end)?;
        Ok(number(&Sha256::digest(bytes), 0, 4) as u32 ^ self.timeline)
    }
}
