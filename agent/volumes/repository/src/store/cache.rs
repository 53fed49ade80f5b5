//! Local copies of a bucket's files that never change, because providers charge for each read, or limit their number.
//!
//! The copies are encrypted like their originals. Restores and checks use none, and only a fold trusts copies of index files.
//! A listing removes the copies of files that are gone.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use super::{CONFIG, Store, Stored};
use crate::archive;
use crate::cipher::id_of;
use crate::error::Result;
use crate::request::AnyOperation;

const SNAPSHOTS: &str = "snapshots";
const INDEX: &str = "index";
/// Limit of the copies of one kind. They also take at most a quarter of the disk's spare room.
const BYTES_MAX: u64 = 512 << 20;
/// Age at which a piece is no longer waiting for a fold on this node.
const PIECE_AGE_MAX: Duration = Duration::from_hours(24);

struct Cached {
    store: Arc<dyn Store>,
    root: PathBuf,
    /// Folders of the repository whose copies this operation uses.
    kinds: &'static [&'static str],
    /// Opening a repository reads this file several times.
    config: OnceLock<Bytes>,
}

/// Returns a store that keeps its copies in the folder `root`.
pub fn around(store: Arc<dyn Store>, root: &Path, operation: &AnyOperation) -> Arc<dyn Store> {
    use AnyOperation::*;
    let kinds: &[&str] = match operation {
        Ship(_) | Fold(_) => &[SNAPSHOTS, INDEX, archive::FOLDER],
        List(_) | Backup(_) | Forget(_) => &[SNAPSHOTS],
        Open(_) | Exists(_) | LastPiece(_) | Restore(_) | ReadFile(_) | Prune(_) | Check(_)
        | FetchLog(_) | CatchUp(_) => return store,
    };
    Arc::new(Cached {
        store,
        root: root.to_owned(),
        kinds,
        config: OnceLock::new(),
    })
}

impl Cached {
    /// Returns the path of a file's copy, if it may have one.
    fn copy_of(&self, path: &str) -> Option<PathBuf> {
        let (kind, _) = path.split_once('/')?;
        let (_, name) = path.rsplit_once('/')?;
        self.kinds
            .contains(&kind)
            .then(|| self.root.join(kind).join(name))
    }

    /// Removes the copies that a listing lacks, or has with another size.
    fn keep_only(&self, kind: &str, listed: &[Stored]) -> io::Result<()> {
        let sizes: BTreeMap<&str, u64> = listed
            .iter()
            .map(|file| (file.name.as_str(), file.bytes))
            .collect();
        for entry in fs::read_dir(self.root.join(kind))?.flatten() {
            let size = entry.metadata()?.len().saturating_sub(DIGEST_BYTES as u64);
            if sizes.get(&*entry.file_name().to_string_lossy()) != Some(&size) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

/// A copy begins with its digest in hexadecimal digits. It isn't synced, so a power loss may damage it.
const DIGEST_BYTES: usize = 64;

fn load(copy: &Path) -> Option<Bytes> {
    let whole = Bytes::from(fs::read(copy).ok()?);
    let (digest, content) = whole.split_at_checked(DIGEST_BYTES)?;
    (id_of(content).to_hex().as_str().as_bytes() == digest).then(|| whole.slice(DIGEST_BYTES..))
}

/// Writes a copy if there is room.
fn save(copy: &Path, content: &[u8]) -> io::Result<()> {
    let folder = copy.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    let mut bytes = content.len() as u64;
    for entry in fs::read_dir(folder)?.flatten() {
        let Ok(meta) = entry.metadata() else { continue };
        if folder.ends_with(archive::FOLDER)
            && meta
                .modified()?
                .elapsed()
                .is_ok_and(|age| age > PIECE_AGE_MAX)
        {
            fs::remove_file(entry.path())?;
        } else {
            bytes += meta.len();
        }
    }
    if bytes > BYTES_MAX.min(volume_data::spare_bytes(folder)? / 4) {
        return Ok(());
    }
    let mut file = fs::File::create(copy)?;
    file.write_all(id_of(content).to_hex().as_str().as_bytes())?;
    file.write_all(content)
}

// A failure of a copy only costs a read, so each is ignored.
impl Store for Cached {
    fn create(&self) -> Result<()> {
        self.store.create()
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>> {
        let listed = self.store.list(folder)?;
        if [SNAPSHOTS, INDEX].contains(&folder) {
            let _ = self.keep_only(folder, &listed);
        }
        Ok(listed)
    }

    fn list_after(&self, folder: &str, name: &str) -> Result<Vec<Stored>> {
        self.store.list_after(folder, name)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        if range.is_some() {
            return self.store.read(path, range);
        }
        let copy = self.copy_of(path);
        let known = if path == CONFIG {
            self.config.get().cloned()
        } else {
            copy.as_deref().and_then(load)
        };
        if known.is_some() {
            return Ok(known);
        }
        let Some(content) = self.store.read(path, None)? else {
            return Ok(None);
        };
        if path == CONFIG {
            let _ = self.config.set(content.clone());
        }
        // A file that doesn't match its name is damaged, and may be repaired.
        if let Some(copy) = copy.filter(|copy| copy.ends_with(id_of(&content).to_hex().as_str())) {
            let _ = save(&copy, &content);
        }
        Ok(Some(content))
    }

    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()> {
        self.store.write(path, parts.clone())?;
        if let Some(copy) = self.copy_of(path) {
            let _ = save(&copy, &parts.concat());
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> Result<()> {
        if let Some(copy) = self.copy_of(path) {
            let _ = fs::remove_file(copy);
        }
        self.store.remove(path)
    }

    fn remove_drafts(&self) -> Result<()> {
        self.store.remove_drafts()
    }

    fn found_region(&self) -> Option<String> {
        self.store.found_region()
    }
}
