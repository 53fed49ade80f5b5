//! Unpacks tar archives: build contexts, and the sources of ADD.

use super::writer::{Attributes, CAPABILITY, Content, Writer};
use images::tar_reader::{Kind, Limits, Rules, TarReader};
use nix::sys::stat::{SFlag, makedev};
use nix::sys::time::TimeSpec;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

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
    let child = support::child::limit(
        &mut Command::new(program),
        support::child::User::Nobody(None),
    )
    .current_dir("/")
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
    let folder = writer.create_dirs(into)?;
    let mut reader = TarReader::new(data, Rules::Plain, Limits::default()).writing_to(&folder);
    while let Some(entry) = reader.next_entry()? {
        let path = below(into, Path::new(OsStr::from_bytes(&entry.path)))?;
        if path == into {
            continue;
        }
        let link = Path::new(OsStr::from_bytes(&entry.target));
        let mut xattrs = entry.xattrs.iter();
        let attributes = Attributes {
            owner: (entry.uid, entry.gid),
            mode: entry.mode,
            modified: TimeSpec::new(entry.mtime.0, 0),
            capability: xattrs
                .find(|it| it.0 == CAPABILITY.as_bytes())
                .map(|it| it.1.clone()),
        };
        let device = makedev(entry.device.0.into(), entry.device.1.into());
        let content = match entry.kind {
            Kind::Directory => Content::Dir,
            Kind::Symlink => Content::Symlink(link.to_owned()),
            Kind::HardLink => Content::HardLink(below(into, link)?),
            Kind::Fifo => Content::Special(SFlag::S_IFIFO, 0),
            Kind::CharDevice => Content::Special(SFlag::S_IFCHR, device),
            Kind::BlockDevice => Content::Special(SFlag::S_IFBLK, device),
            Kind::File => match reader.take_sparse_map() {
                Some(map) => Content::Sparse(map, &mut reader),
                None => Content::Stream(&mut reader),
            },
        };
        if entry.kind != Kind::Directory {
            writer.remove_dir(&path)?;
        }
        writer.put(&path, content, &attributes)?;
    }
    // The checksum of the compression comes after the archive.
    io::copy(reader.into_inner(), &mut io::sink()).map(drop)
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
