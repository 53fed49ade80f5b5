//! Files to load images from: a tar archive, extracted to a temporary folder, or a folder with an OCI layout.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use super::staged_file::{StagedFile, Staging};
use crate::archive::{
    Kind, Rules, TarError, TarReader, decompress, normalise, printable, read_error,
};
use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Budget, Limits, within};
use crate::progress::{Counter, CountingReader, Phase, ProgressFn};
use crate::store::{Inner, TempDir};

/// Maximum number of symlinks between files of an archive to follow.
const LINKS_MAX: usize = 8;

/// Files of an archive or layout, by name.
pub(crate) struct Source<'a> {
    /// Path or name of the source, for messages.
    pub(crate) object: String,
    pub(super) staging: Staging<'a>,
    temp: TempDir,
    files: Files,
}

enum Files {
    Archive {
        files: HashMap<Vec<u8>, StagedFile>,
        links: HashMap<Vec<u8>, Vec<u8>>,
    },
    /// A folder, with the files that were read from it.
    Folder(PathBuf, RefCell<HashMap<String, StagedFile>>),
}

impl<'a> Source<'a> {
    /// Extracts a tar archive, which may be compressed.
    pub(crate) fn archive(
        object: &str,
        reader: impl Read + Send,
        inner: &'a Inner,
        limits: Limits,
        progress: &ProgressFn,
    ) -> Result<Self> {
        let fault = |fault| Error::invalid(object, fault);
        let read_error = |error| read_error(object, error);
        // The limits apply separately to the archive's blobs and to the unpacked layers.
        let (budget, temp) = (Budget::new(limits), inner.temp_dir()?);
        let staging = Staging {
            inner,
            budget: Budget::new(limits),
        };
        let tar_error = |error| match error {
            TarError::Fault(fault) => Error::invalid(object, fault.into()),
            TarError::Read(error) => read_error(error),
        };
        let counter = Counter::new(progress, "archive".to_owned(), Phase::Reading, None);
        let mut reader = TarReader::new(
            decompress(CountingReader {
                inner: reader,
                counter,
            })
            .map_err(read_error)?,
            Rules::Plain,
            budget.limits.into(),
        )
        .writing_to(temp.path());
        let (mut files, mut links) = (HashMap::new(), HashMap::new());
        let mut count = 0_u64;
        while let Some(entry) = reader.next_entry().map_err(tar_error)? {
            budget.take_entry().map_err(fault)?;
            let Some(name) = normalise(&entry.path) else {
                return Err(fault(Fault::Traversal(entry.printable_path())));
            };
            match entry.kind {
                Kind::File if reader.take_sparse_map().is_some() => {
                    return Err(fault(Fault::EntryKind {
                        path: entry.printable_path(),
                        kind: "a sparse file".into(),
                    }));
                }
                Kind::File => {
                    budget.take_bytes(entry.size).map_err(fault)?;
                    count += 1;
                    let path = temp.path().join(count.to_string());
                    let staged = staging.stage(object, &name, &mut reader, path)?;
                    if staged.bytes != entry.size {
                        return Err(fault(Fault::Truncated));
                    }
                    // If a name occurs twice, the later file replaces the earlier one, as in `tar`.
                    files.insert(name, staged);
                }
                Kind::Symlink | Kind::HardLink => {
                    let target = match entry.kind {
                        // `docker save` replaces repeated layers by symlinks.
                        Kind::Symlink => link_target(&name, &entry.target),
                        _ => normalise(&entry.target),
                    };
                    let outside = || Fault::LinkOutside {
                        path: entry.printable_path(),
                        target: printable(&entry.target),
                    };
                    links.insert(name, target.ok_or_else(|| fault(outside()))?);
                }
                Kind::Directory => {}
                Kind::CharDevice | Kind::BlockDevice | Kind::Fifo => {
                    let kind = "a device or FIFO".to_owned();
                    return Err(fault(Fault::EntryKind {
                        path: entry.printable_path(),
                        kind,
                    }));
                }
            }
        }
        // Reads to the end, so that the sender can finish.
        std::io::copy(&mut reader.into_inner(), &mut std::io::sink()).map_err(read_error)?;
        let files = Files::Archive { files, links };
        Ok(Self {
            object: object.to_owned(),
            staging,
            temp,
            files,
        })
    }

    /// Opens a folder with an OCI layout.
    pub(crate) fn folder(path: &Path, inner: &'a Inner, limits: Limits) -> Result<Self> {
        Ok(Self {
            object: path.display().to_string(),
            staging: Staging {
                inner,
                budget: Budget::new(limits),
            },
            temp: inner.temp_dir()?,
            files: Files::Folder(path.to_owned(), RefCell::default()),
        })
    }

    /// Returns the content of a JSON file, or `None` if the file is missing or a layer.
    pub(crate) fn document(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let path = match &self.files {
            Files::Archive { .. } => match self.staged(name)?.and_then(|staged| staged.path()) {
                Some(path) => path,
                None => return Ok(None),
            },
            Files::Folder(folder, _) => match regular(&folder.join(name))? {
                Some(path) => path,
                None => return Ok(None),
            },
        };
        let limit = self.staging.budget.limits.metadata_bytes_max;
        let file = File::open(&path).map_err(Error::io("read", &path))?;
        let mut bytes = Vec::new();
        file.take(limit.saturating_add(1))
            .read_to_end(&mut bytes)
            .map_err(Error::io("read", &path))?;
        within("manifest or config in bytes", bytes.len() as u64, limit)
            .map_err(|fault| Error::invalid(format!("{}: {name}", self.object), fault))?;
        Ok(Some(bytes))
    }

    /// Returns a file of any size, or `None` if there is no such file.
    pub(super) fn staged(&self, name: &str) -> Result<Option<StagedFile>> {
        match &self.files {
            Files::Archive { files, links } => {
                let mut name = normalise(name.as_bytes()).unwrap_or_default();
                for _ in 0..LINKS_MAX {
                    match (files.get(&name), links.get(&name)) {
                        (Some(staged), _) => return Ok(Some(staged.clone())),
                        (None, Some(target)) => name.clone_from(target),
                        (None, None) => break,
                    }
                }
                Ok(None)
            }
            Files::Folder(folder, read) => {
                if let Some(staged) = read.borrow().get(name) {
                    return Ok(Some(staged.clone()));
                }
                let Some(path) = regular(&folder.join(name))? else {
                    return Ok(None);
                };
                let file = File::open(&path).map_err(Error::io("read", &path))?;
                let to = self.temp.path().join(Digest::of(name.as_bytes()).hex());
                let staged = self
                    .staging
                    .stage(&self.object, name.as_bytes(), file, to)?;
                read.borrow_mut().insert(name.to_owned(), staged.clone());
                Ok(Some(staged))
            }
        }
    }
}

/// Returns the path if it is a regular file. Opening a FIFO or device could block.
fn regular(path: &Path) -> Result<Option<PathBuf>> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(Some(path.to_owned())),
        Ok(_) => Err(Error::io("read", path)(std::io::Error::other(
            "not a regular file",
        ))),
        Err(error)
            if matches!(
                error.kind(),
                std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(Error::io("read", path)(error)),
    }
}

/// Returns the target of a symlink at `name` as a path in the archive, or `None` if it leads outside.
fn link_target(name: &[u8], target: &[u8]) -> Option<Vec<u8>> {
    let mut parts: Vec<&[u8]> = if target.starts_with(b"/") {
        Vec::new()
    } else {
        name.split(|b| *b == b'/').collect()
    };
    parts.pop();
    for part in target.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join(&b'/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symlinks_stay_in_the_archive() {
        for (name, target, expected) in [
            ("a/layer.tar", "../b/layer.tar", Some("b/layer.tar")),
            ("a/layer.tar", "x", Some("a/x")),
            ("a/layer.tar", "/b/x", Some("b/x")),
            ("a/layer.tar", "../../b", None),
        ] {
            assert_eq!(
                link_target(name.as_bytes(), target.as_bytes()),
                expected.map(|e| e.as_bytes().to_vec()),
                "{target}"
            );
        }
    }
}
