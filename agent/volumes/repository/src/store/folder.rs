//! A repository in a folder.
//!
//! Only `create` makes the root, and other calls make a subfolder only beside the file `config`.
//! So nothing is written to the empty mount point of a missing disk.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;

use super::{CONFIG, Store, Stored};
use crate::error::{Error, ErrorKind, Remedy, Result};

const DRAFTS: &str = "tmp";
/// A draft that is both younger and smaller may be the lock of a running process.
const DRAFT_AGE_MIN: Duration = Duration::from_hours(1);
const DRAFT_BYTES_MIN: u64 = 1024;
/// Packs up to this size may use the disk's reserve, so that a full repository can be pruned.
const SMALL_PACK_BYTES: u64 = 4 << 20;

pub struct Folder {
    pub root: PathBuf,
}

impl Folder {
    fn error(&self, verb: &str, path: &Path, error: &io::Error) -> Error {
        let (kind, cure) = match error.kind() {
            io::ErrorKind::NotFound => (ErrorKind::NoRepository, "is its disk mounted?"),
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                (ErrorKind::Denied, "make the folder writable for root")
            }

            _ => (ErrorKind::Storage, ""),
        };
        let path = path.strip_prefix(&self.root).unwrap_or(path);
        let root = self.root.display();
        let cure = if cure.is_empty() {
            String::new()
        } else {
            format!("; {cure}")
        };
        let is_full = matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        );
        kind.error(match path.as_os_str().is_empty() {
            true => format!("can't {verb} the repository's folder {root}: {error}{cure}"),
            false => format!("can't {verb} {path:?} in the repository {root}: {error}{cure}"),
        })
        .with(is_full.then_some(Remedy::FreeSpace))
    }

    /// Fails if the repository has vanished.
    fn confirm(&self) -> io::Result<()> {
        fs::metadata(self.root.join(CONFIG)).map(drop)
    }

    /// Creates a missing subfolder: some programs copy a repository without its empty folders.
    fn ensure(&self, folder: &Path) -> io::Result<()> {
        if folder == self.root || folder.is_dir() {
            return Ok(());
        }
        self.confirm()?;
        self.ensure(parent(folder))?;
        make_folder(folder)
    }

    fn write_through(&self, draft: &Path, path: &Path, parts: &[Bytes]) -> io::Result<()> {
        self.ensure(parent(draft))?;
        self.ensure(parent(path))?;
        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(0o600).open(draft);
        let mut file = BufWriter::with_capacity(256 << 10, file?);
        parts.iter().try_for_each(|part| file.write_all(part))?;
        file.into_inner()?.sync_all()?;
        fs::rename(draft, path)?;
        sync_folder(parent(path))
    }
}

impl Store for Folder {
    fn create(&self) -> Result<()> {
        let folders = ["data", "index", "keys", "locks", "snapshots", DRAFTS];
        make_folder(&self.root)
            .and_then(|()| (folders.iter()).try_for_each(|name| make_folder(&self.root.join(name))))
            .map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => ErrorKind::NoRepository.error(format!(
                    "the folder {} doesn't exist: mount its disk, or create it",
                    parent(&self.root).display()
                )),
                _ => self.error("create", &self.root, &error),
            })
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>> {
        let path = self.root.join(folder);
        let mut files = Vec::new();
        match collect(&path, true, &mut files) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && files.is_empty() => {
                self.confirm()
            }
            result => result,
        }
        .map_err(|error| self.error("list", &path, &error))?;
        Ok(files)
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let path = self.root.join(name);
        match read_range(&path, range.unwrap_or(0..u64::MAX)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && name == CONFIG => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.confirm().map(|()| None),
            result => result.map(Some),
        }
        .map_err(|error| self.error("read", &path, &error))
    }

    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()> {
        let bytes = parts.iter().map(Bytes::len).sum::<usize>() as u64;
        // The folder may be on the disk of a database.
        let is_too_large =
            path.starts_with("data/") && self.room().is_some_and(|room| bytes > room);
        let path = self.root.join(path);
        if is_too_large {
            let full = io::Error::new(io::ErrorKind::StorageFull, "the disk is almost full");
            return Err(self.error("write", &path, &full));
        }
        let draft = (self.root).join(format!("{DRAFTS}/{:032x}", rand::random::<u128>()));
        self.write_through(&draft, &path, &parts).map_err(|error| {
            let _ = fs::remove_file(&draft);
            self.error("write", &path, &error)
        })
    }

    fn remove(&self, path: &str) -> Result<()> {
        let path = self.root.join(path);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.confirm(),
            // After a power loss, an index must not return without its packs.
            result => result.and_then(|()| sync_folder(parent(&path))),
        }
        .map_err(|error| self.error("remove", &path, &error))
    }

    fn remove_drafts(&self) -> Result<()> {
        for draft in self.list(DRAFTS)? {
            let is_own = draft.name.len() == 32 && u128::from_str_radix(&draft.name, 16).is_ok();
            let is_old = (draft.modified.elapsed()).is_ok_and(|age| age > DRAFT_AGE_MIN);
            if is_own && (is_old || draft.bytes > DRAFT_BYTES_MIN) {
                self.remove(&format!("{DRAFTS}/{}", draft.name))?;
            }
        }
        Ok(())
    }

    fn room(&self) -> Option<u64> {
        let stat = nix::sys::statvfs::statvfs(&self.root).ok()?;
        // Some network file systems report no size.
        if stat.blocks() == 0 {
            return None;
        }
        let free = stat.blocks_available() * stat.fragment_size();
        let spare = volume_data::spare_bytes(&self.root).ok()?;
        Some(spare.max(free.min(SMALL_PACK_BYTES)))
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn make_folder(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => sync_folder(parent(path)),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        // Some network file systems can't sync folders.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTSUP)) => Ok(()),
        result => result,
    }
}

fn collect(folder: &Path, descend: bool, files: &mut Vec<Stored>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = match fs::metadata(entry.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            result => result?,
        };
        if metadata.is_dir() && descend {
            collect(&entry.path(), false, files)?;
        } else if metadata.is_file() {
            files.push(Stored {
                name: entry.file_name().to_string_lossy().into_owned(),
                bytes: metadata.len(),
                modified: metadata.modified()?,
            });
        }
    }
    Ok(())
}

fn read_range(path: &Path, range: Range<u64>) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let length = (range.end.min(file.metadata()?.len())).saturating_sub(range.start);
    let mut content = Vec::with_capacity(length as usize);
    file.seek(SeekFrom::Start(range.start))?;
    file.take(length).read_to_end(&mut content)?;
    Ok(content.into())
}
