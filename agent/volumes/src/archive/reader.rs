//! Reads the archive of a volume, which must be complete and stay inside its folder.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read};
use std::path::Path;

use super::padding;
use super::pax::unescape;
use crate::BUFFER_BYTES;
use crate::entry::{Attributes, Entry, Kind, names};
use crate::error::{Context, invalid};
use crate::tar_reader::{self, Extent, Limits, Rules, TarReader};

pub struct Reader<'a> {
    input: TarReader<BufReader<&'a mut dyn Read>>,
    /// Unread content of the current entry.
    extents: VecDeque<Extent>,
    buffer: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub fn new(input: &'a mut dyn Read) -> Self {
        // A volume may have the image of a large disk, and `names` limits its paths.
        let limits = Limits {
            path_bytes_max: u64::MAX,
            sparse_bytes_max: u64::MAX,
            ..Limits::default()
        };
        Self {
            input: TarReader::new(
                BufReader::with_capacity(BUFFER_BYTES, input),
                Rules::Exact,
                limits,
            ),
            extents: VecDeque::new(),
            buffer: vec![0; BUFFER_BYTES],
        }
    }

    /// See [`TarReader::writing_to`].
    #[cfg(target_os = "linux")]
    pub fn writing_to(self, dir: &Path) -> Self {
        Self {
            input: self.input.writing_to(dir),
            ..self
        }
    }

    /// Returns the next entry.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        let Some(entry) = self.input.next_entry()? else {
            // Tar pads its output, and fails if a pipe closes before the padding is written.
            return io::copy(self.input.get_mut(), &mut io::sink()).map(|_| None);
        };
        let whole = Extent {
            offset: 0,
            length: entry.size,
        };
        let map = self.input.take_sparse_map();
        let (size, extents) = map.map_or((entry.size, vec![whole]), |it| (it.size, it.extents));
        self.extents = extents.into_iter().filter(|it| it.length > 0).collect();
        let described = match self.extents.iter().any(|it| padding(it.offset) > 0) {
            true => Err(invalid("the parts of a sparse file are not aligned")),
            false => describe(&entry, size),
        };
        described.at(Path::new(""), &entry.path).map(Some)
    }

    /// Returns the next piece of content and its offset, which is a multiple of the sector size.
    pub fn next_data(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        let Some(Extent { offset, length }) = self.extents.pop_front() else {
            return Ok(None);
        };
        let len = length.min(BUFFER_BYTES as u64);
        if len < length {
            self.extents.push_front(Extent {
                offset: offset + len,
                length: length - len,
            });
        }
        let data = &mut self.buffer[..len as usize];
        self.input
            .read_exact(data)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => invalid(error.to_string()),
                _ => error,
            })?;
        Ok(Some((offset, data)))
    }
}

fn describe(entry: &tar_reader::Entry, size: u64) -> io::Result<Entry> {
    // Linux's layout, also on other systems.
    let (major, minor) = (u64::from(entry.device.0), u64::from(entry.device.1));
    let device =
        (major & 0xfff) << 8 | (major & !0xfff) << 32 | minor & 0xff | (minor & !0xff) << 12;
    let kind = match entry.kind {
        tar_reader::Kind::File => Kind::File { size },
        tar_reader::Kind::Directory => Kind::Folder,
        tar_reader::Kind::Symlink => Kind::Symlink(entry.target.clone()),
        tar_reader::Kind::HardLink => Kind::HardLink(normalize(&entry.target)?),
        tar_reader::Kind::CharDevice => Kind::CharDevice(device),
        tar_reader::Kind::BlockDevice => Kind::BlockDevice(device),
        tar_reader::Kind::Fifo => Kind::Fifo,
    };
    let xattrs = entry
        .xattrs
        .iter()
        .map(|(name, value)| (unescape(name), value.clone()));
    let attributes = Attributes {
        uid: entry.uid,
        gid: entry.gid,
        mode: entry.mode,
        mtime: entry.mtime,
        // Linux can't store the attributes of macOS.
        xattrs: xattrs
            .filter(|(name, _)| !name.starts_with(b"com."))
            .collect(),
    };
    Ok(Entry {
        path: normalize(&entry.path)?,
        kind,
        attributes,
    })
}

fn normalize(path: &[u8]) -> io::Result<Vec<u8>> {
    if path.starts_with(b"/") {
        return Err(invalid("absolute paths are not allowed"));
    }
    let parts = path
        .split(|&byte| byte == b'/')
        .filter(|name| !matches!(*name, b"" | b"."));
    let path = parts.collect::<Vec<_>>().join(&b'/');
    names(&path)?;
    Ok(path)
}
