//! Takes a file of an archive into the store's temporary folder. Manifests usually come last, so the first bytes decide
//! if a file is a layer.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::archive::{Format, read_error, sniff};
use crate::digest::{Digest, HashingReader};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::Budget;
use crate::store::{Inner, StagedLayer};

/// File of an archive. Clones share its content.
#[derive(Clone)]
pub(super) struct StagedFile {
    pub(super) bytes: u64,
    pub(super) digest: Digest,
    content: Rc<RefCell<Content>>,
}

enum Content {
    Copied(PathBuf),
    /// A defect counts only if an image uses the layer.
    Unpacked(Result<StagedLayer, Fault>),
    /// The store has the same archive under this chain id.
    Stored(Digest),
}

/// Destination of the files of one archive.
pub(super) struct Staging<'a> {
    pub(super) inner: &'a Inner,
    /// Limits of the unpacked layers.
    pub(super) budget: Budget,
}

impl Staging<'_> {
    /// Reads the file `name` of the archive `object`. Copies it to `to` unless it is a layer.
    pub(super) fn stage(
        &self,
        object: &str,
        name: &[u8],
        from: impl Read + Send,
        to: PathBuf,
    ) -> Result<StagedFile> {
        let file = |bytes, digest, content| StagedFile {
            bytes,
            digest,
            content: Rc::new(RefCell::new(content)),
        };
        let (format, from) = sniff(from).map_err(|error| read_error(object, error))?;
        let stored =
            digest_in(name).and_then(|digest| Some((digest, self.inner.find_layer(digest)?)));
        if stored.is_none() && format != Format::Unknown {
            let blob = self.inner.stage_blob(object, from, &self.budget)?;
            return Ok(file(blob.size, blob.digest, Content::Unpacked(blob.layer)));
        }
        let mut from = HashingReader::new(from);
        let content = match stored {
            Some((expected, chain_id)) => {
                copy(object, &mut from, io::sink(), &to)?;
                if from.digest() != expected {
                    return Err(Error::wrong_digest(
                        format!("{object}: layer {expected}"),
                        expected,
                        from.digest(),
                    ));
                }
                Content::Stored(chain_id)
            }
            None => {
                copy(
                    object,
                    &mut from,
                    File::create(&to).map_err(Error::io("create", &to))?,
                    &to,
                )?;
                Content::Copied(to)
            }
        };
        Ok(file(from.bytes, from.digest(), content))
    }

    /// Returns a file as a layer, which the caller stores as `chain_id`. Later calls return copies of the stored one.
    pub(super) fn take_layer(
        &self,
        object: &str,
        file: &StagedFile,
        chain_id: Digest,
    ) -> Result<StagedLayer> {
        let archive: Box<dyn Read + Send> = match file.content.replace(Content::Stored(chain_id)) {
            Content::Unpacked(layer) => {
                return layer.map_err(|fault| Error::invalid(object, fault));
            }
            Content::Copied(path) => Box::new(File::open(&path).map_err(Error::io("read", &path))?),
            Content::Stored(other) => Box::new(self.inner.open_layer(&other)?),
        };
        self.inner.stage_layer(object, archive, &self.budget)
    }
}

impl StagedFile {
    /// Returns the path of the copy, or `None` for a layer.
    pub(super) fn path(&self) -> Option<PathBuf> {
        match &*self.content.borrow() {
            Content::Copied(path) => Some(path.clone()),
            Content::Unpacked(_) | Content::Stored(_) => None,
        }
    }
}

/// Returns the digest that the name of a layout's blob states.
fn digest_in(name: &[u8]) -> Option<Digest> {
    Digest::from_hex(str::from_utf8(name.strip_prefix(b"blobs/sha256/")?).ok()?).ok()
}

/// Copies data. Unlike `io::copy`, distinguishes a damaged archive from a full disk.
fn copy(object: &str, mut from: impl Read, mut to: impl Write, path: &Path) -> Result<()> {
    let mut buffer = vec![0; 128 << 10];
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(n) => to
                .write_all(&buffer[..n])
                .map_err(Error::io("write", path))?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(read_error(object, error)),
        }
    }
}
