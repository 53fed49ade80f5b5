//! Unpacks tar archives: build contexts, and the sources of ADD.

use super::writer::{Attributes, CAPABILITY, Content, Writer};
use images::SparseMap;
use nix::sys::stat::{SFlag, makedev};
use nix::sys::time::TimeSpec;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use tar::EntryType;

const BLOCK_BYTES: usize = 512;

/// Returns true if the data starts with a tar header, and all of the data.
pub(crate) fn detect_tar(mut data: impl Read) -> io::Result<(bool, impl Read)> {
    let mut head = Vec::new();
    data.by_ref()
        .take(BLOCK_BYTES as u64)
        .read_to_end(&mut head)?;
    let is_tar = head.len() == BLOCK_BYTES && {
        let mut header = tar::Header::from_byte_slice(&head).clone();
        let stored = header.cksum().ok();
        header.set_cksum();
        stored == header.cksum().ok()
    };
    Ok((is_tar, io::Cursor::new(head).chain(data)))
}

/// Unpacks a file if it is a tar archive, which may be compressed. Returns false for other files.
pub(crate) fn unpack_file(path: &Path, writer: &mut Writer<'_>, into: &Path) -> io::Result<bool> {
    let mut unpack_if_tar = |data: &mut dyn Read| match detect_tar(data) {
        Ok((true, mut data)) => unpack(&mut data, writer, into).map(|()| true),
        _ => Ok(false),
    };
    let (file, mut magic) = (File::open(path)?, [0; 6]);
    let length = file.read_at(&mut magic, 0)?;
    let program = match &magic[..length] {
        b"\xfd7zXZ\0" => "xz",
        [b'B', b'Z', b'h', _, b'1', b'A'] => "bzip2",
        _ => return unpack_if_tar(&mut images::decompress(file)?),
    };
    let (mut output, pipe) = io::pipe()?;
    let child = Command::new(program)
        .arg("-dc")
        .stdin(file)
        .stdout(pipe)
        .stderr(Stdio::null())
        .spawn();
    let mut child = child.map_err(|error| {
        io::Error::other(format!(
            "can't run {program}: {error}; install it on the node"
        ))
    })?;
    let unpacked = unpack_if_tar(&mut output);
    drop(output);
    match (child.wait()?.success(), unpacked?) {
        (false, true) => Err(io::Error::other(format!("{program} reports damaged data"))),
        (_, unpacked) => Ok(unpacked),
    }
}

/// Unpacks a tar archive into a folder of the writer's root.
pub(crate) fn unpack(data: &mut dyn Read, writer: &mut Writer<'_>, into: &Path) -> io::Result<()> {
    writer.create_dirs(into)?;
    for entry in tar::Archive::new(&mut *data).entries()? {
        let mut entry = entry?;
        let header = entry.header().clone();
        if header.entry_type().is_pax_global_extensions() {
            continue;
        }
        let sparse = sparse_records(&mut entry)?;
        let path = match sparse.iter().find(|(key, _)| key == b"name") {
            Some((_, name)) => below(into, Path::new(OsStr::from_bytes(name)))?,
            None => below(into, &entry.path()?)?,
        };
        if path == into {
            continue;
        }
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        let number = |field: io::Result<u64>| {
            field
                .ok()
                .and_then(|id| u32::try_from(id).ok())
                .unwrap_or(0)
        };
        let attributes = Attributes {
            owner: (number(header.uid()), number(header.gid())),
            mode: header.mode()?,
            modified: TimeSpec::new(number(header.mtime()).into(), 0),
            capability: entry
                .pax_extensions()?
                .into_iter()
                .flatten()
                .flatten()
                .find_map(|field| {
                    (field.key().ok()?.strip_prefix("SCHILY.xattr.")? == CAPABILITY)
                        .then(|| field.value_bytes().to_vec())
                }),
        };
        let device = || -> io::Result<u64> {
            Ok(makedev(
                header.device_major()?.unwrap_or(0).into(),
                header.device_minor()?.unwrap_or(0).into(),
            ))
        };
        let content = match header.entry_type() {
            EntryType::Directory => Content::Dir,
            EntryType::Symlink => Content::Symlink(link),
            EntryType::Link => Content::HardLink(below(into, &link)?),
            EntryType::Fifo => Content::Special(SFlag::S_IFIFO, 0),
            EntryType::Char => Content::Special(SFlag::S_IFCHR, device()?),
            EntryType::Block => Content::Special(SFlag::S_IFBLK, device()?),
            // In old archives, a folder is a file whose name ends in a slash.
            _ if entry.path_bytes().ends_with(b"/") => Content::Dir,
            _ if sparse.is_empty() => Content::Stream(&mut entry),
            _ => {
                let bytes = entry.size();
                let map = SparseMap::read(&sparse, &mut entry, bytes).ok_or_else(|| {
                    io::Error::other(format!("the sparse file {} is invalid", path.display()))
                })?;
                Content::Sparse(map, &mut entry)
            }
        };
        if !matches!(content, Content::Dir) {
            writer.remove_dir(&path)?;
        }
        writer.put(&path, content, &attributes)?;
    }
    // The checksum of the compression comes after the archive.
    io::copy(data, &mut io::sink()).map(drop)
}

/// Returns the records of a sparse file in the PAX format, by the last part of their keys.
fn sparse_records(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let records = entry.pax_extensions()?.into_iter().flatten().flatten();
    let sparse = records.filter_map(|record| {
        let key = record.key_bytes().strip_prefix(b"GNU.sparse.")?;
        Some((key.to_vec(), record.value_bytes().to_vec()))
    });
    Ok(sparse.collect())
}

fn below(folder: &Path, name: &Path) -> io::Result<PathBuf> {
    name.components()
        .try_fold(folder.to_owned(), |path, component| match component {
            Component::Normal(part) => Ok(path.join(part)),
            Component::ParentDir => Err(io::Error::other(format!(
                "the path {} leaves the archive",
                name.display()
            ))),
            _ => Ok(path),
        })
}
