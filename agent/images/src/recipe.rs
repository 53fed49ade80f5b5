//! Recipe of a layer: the parts of its tar archive that the unpacked files lack. Together they give the archive byte for
//! byte.
//!
//! The file starts with the archive's size. A zstd stream of records follows. Numbers have 64 bits, little-endian.
//!
//! | record | stands for |
//! | --- | --- |
//! | `0`, length, bytes | these bytes: headers and padding |
//! | size, length, path | the content of this unpacked file |

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;

use crate::archive::printable;
use crate::error::{Error, Result};
use crate::root_dir::RootDir;

/// Writer of a recipe. Bytes passed to `write` are stored as they are.
pub(crate) struct RecipeWriter {
    path: PathBuf,
    records: BufWriter<zstd::Encoder<'static, File>>,
    tar_bytes: u64,
}

impl RecipeWriter {
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let encoder = File::create(path).and_then(|mut file| {
            file.write_all(&[0; 8])?;
            zstd::Encoder::new(file, 1)
        });
        Ok(Self {
            path: path.to_owned(),
            records: BufWriter::new(encoder.map_err(Error::io("create", path))?),
            tar_bytes: 0,
        })
    }

    /// Adds a reference to the content of an unpacked file.
    pub(crate) fn file(&mut self, path: &[u8], size: u64) -> io::Result<()> {
        self.tar_bytes = self.tar_bytes.saturating_add(size);
        match size {
            0 => Ok(()),
            _ => self.record(size, path),
        }
    }

    fn record(&mut self, size: u64, bytes: &[u8]) -> io::Result<()> {
        self.records.write_all(&size.to_le_bytes())?;
        self.records
            .write_all(&(bytes.len() as u64).to_le_bytes())?;
        self.records.write_all(bytes)
    }

    /// Completes the file. Nothing may be added afterwards.
    pub(crate) fn finish(&mut self) -> Result<()> {
        let written = self.records.flush().and_then(|()| {
            let encoder = self.records.get_mut();
            encoder.do_finish()?;
            encoder
                .get_ref()
                .write_all_at(&self.tar_bytes.to_le_bytes(), 0)
        });
        written.map_err(Error::io("write", &self.path))
    }

    /// Replaces the references so far by the content of the files in `tree`.
    fn inline_files(&mut self, tree: &Path) -> Result<()> {
        self.finish()?;
        let path = self.path.clone();
        let mut so_far = LayerReader::open(&path, tree)?;
        fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        *self = Self::create(&path)?;
        io::copy(&mut so_far, self)
            .map(drop)
            .map_err(Error::io("write", &path))
    }
}

impl Write for RecipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tar_bytes = self.tar_bytes.saturating_add(bytes.len() as u64);
        self.record(0, bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.records.flush()
    }
}

/// Reader of an archive that writes the archive's recipe.
pub(crate) struct Recorder<R> {
    tar: R,
    recipe: RecipeWriter,
    /// Unread bytes of a file that the recipe refers to.
    referred: u64,
    keeps_content: bool,
    /// First failure to write. Reported apart from reading, so that a full disk isn't taken for a bad archive.
    failure: Option<io::Error>,
}

impl<R> Recorder<R> {
    pub(crate) fn create(tar: R, recipe: &Path) -> Result<Self> {
        Ok(Self {
            tar,
            recipe: RecipeWriter::create(recipe)?,
            referred: 0,
            keeps_content: false,
            failure: None,
        })
    }

    /// Records that the next `size` bytes are unpacked to `path`.
    pub(crate) fn file_follows(&mut self, path: &[u8], size: u64) -> Result<()> {
        self.check()?;
        if self.keeps_content {
            return Ok(());
        }
        self.referred = size;
        self.recipe
            .file(path, size)
            .map_err(Error::io("write", &self.recipe.path))
    }

    /// Makes the recipe independent of the files in `tree`. Needed before an entry replaces an earlier one.
    pub(crate) fn keep_content(&mut self, tree: &Path) -> Result<()> {
        self.check()?;
        if std::mem::replace(&mut self.keeps_content, true) {
            return Ok(());
        }
        self.recipe.inline_files(tree)
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.check()?;
        self.recipe.finish()
    }

    fn check(&mut self) -> Result<()> {
        self.failure
            .take()
            .map_or(Ok(()), Err)
            .map_err(Error::io("write", &self.recipe.path))
    }
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.tar.read(buffer)?;
        let skipped = self.referred.min(n as u64);
        self.referred -= skipped;
        if self.failure.is_none() {
            self.failure = self.recipe.write_all(&buffer[skipped as usize..n]).err();
        }
        Ok(n)
    }
}

/// Returns the size of a recipe's archive in bytes, or `None` if there is no recipe.
pub(crate) fn tar_bytes(recipe: &Path) -> Result<Option<u64>> {
    match File::open(recipe).and_then(|mut file| number(&mut file)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        size => size.map(Some).map_err(Error::io("read", recipe)),
    }
}

/// Reader of a layer's archive, assembled from its recipe and its files.
pub(crate) struct LayerReader {
    records: BufReader<zstd::Decoder<'static, BufReader<File>>>,
    tree: RootDir,
    /// File of the current record, if the record refers to one.
    file: Option<File>,
    /// Unread bytes of the current record.
    left: u64,
}

impl LayerReader {
    pub(crate) fn open(recipe: &Path, tree: &Path) -> Result<Self> {
        let decoder = File::open(recipe).and_then(|mut file| {
            number(&mut file)?;
            zstd::Decoder::new(file)
        });
        Ok(Self {
            records: BufReader::new(decoder.map_err(Error::io("read", recipe))?),
            tree: RootDir::open(tree)?,
            file: None,
            left: 0,
        })
    }

    fn next_record(&mut self) -> io::Result<()> {
        let (size, length) = (number(&mut self.records)?, number(&mut self.records)?);
        if size == 0 {
            (self.file, self.left) = (None, length);
            return Ok(());
        }
        let mut path = Vec::new();
        self.records.by_ref().take(length).read_to_end(&mut path)?;
        let file = self.tree.resolve(
            &path,
            OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NOATIME,
        );
        let file =
            file.map_err(|errno| self.damaged(&format!("{}: {}", printable(&path), errno.desc())))?;
        (self.file, self.left) = (Some(file.into()), size);
        Ok(())
    }

    fn damaged(&self, reason: &str) -> io::Error {
        io::Error::other(format!(
            "layer {} is damaged ({reason}); remove its images and load or pull them again",
            self.tree.full_path(b"").display()
        ))
    }
}

impl Read for LayerReader {
    /// Fills the whole buffer unless the archive ends, so that small files cause no small messages.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            if self.left == 0 {
                if self.records.fill_buf()?.is_empty() {
                    break;
                }
                self.next_record()?;
                continue;
            }
            let length = self.left.min((buffer.len() - filled) as u64) as usize;
            let part = &mut buffer[filled..filled + length];
            let read = match &mut self.file {
                Some(file) => file.read_exact(part),
                None => self.records.read_exact(part),
            };
            read.map_err(|error| self.damaged(&error.to_string()))?;
            self.left -= length as u64;
            filled += length;
        }
        Ok(filled)
    }
}

fn number(from: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
