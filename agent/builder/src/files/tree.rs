//! Hashes and copies trees. Links inside a tree are never followed.

use super::root::Selected;
use super::writer::{Attributes, CAPABILITY, Content, Writer};
use crate::error::{Error, Result};
use dockerfile::Ignore;
use images::{Digest, Hasher};
use nix::sys::{stat::SFlag, time::TimeSpec};
use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// SHA-256 of a file's content.
pub(crate) type ContentHash = [u8; 32];

/// Returns the digest of names, modes, owners and contents. Times don't count, so a fresh checkout hits the cache. Reads
/// only the files for whose path on the node `known` returns nothing.
pub(crate) fn digest(
    selected: &[Selected],
    ignore: &Ignore,
    known: &dyn Fn(&Path) -> Option<ContentHash>,
) -> Result<Digest> {
    let (mut hasher, mut buffer) = (Hasher::default(), vec![0; 128 << 10]);
    for top in selected {
        let add = |path: &Path, name: &Path, meta: &Metadata| {
            let link = meta.is_symlink().then(|| fs::read_link(path)).transpose()?;
            let own = attributes(path, meta);
            let access = (own.owner, own.mode, own.capability);
            hasher.update(format!("{:?}", (&top.name, name, access, meta.rdev(), link)).as_bytes());
            if meta.is_file() {
                hasher.update(&known(path).map_or_else(|| hash(path, &mut buffer), Ok)?);
            }
            Ok(())
        };
        walk(&top.path, ignore, add).map_err(Error::io("read", &top.name))?;
    }
    Ok(Digest::of(&ContentHash::from(hasher.finish())))
}

fn hash(path: &Path, buffer: &mut [u8]) -> io::Result<ContentHash> {
    let (mut file, mut hasher) = (File::open(path)?, Hasher::default());
    while let count @ 1.. = file.read(buffer)? {
        hasher.update(&buffer[..count]);
    }
    Ok(hasher.finish().into())
}

/// Creates the missing ones of the last `depth` folders of `to`, with the attributes of those of `from`.
pub(crate) fn copy_dirs(
    from: &Path,
    writer: &mut Writer<'_>,
    to: &Path,
    depth: usize,
) -> io::Result<()> {
    let pairs: Vec<_> = from.ancestors().zip(to.ancestors()).take(depth).collect();
    for (from, to) in pairs.into_iter().rev() {
        if from.is_dir() && !writer.is_dir(to) {
            writer.put(to, Content::Dir, &attributes(from, &from.metadata()?))?;
        }
    }
    Ok(())
}

/// Copies a file to `to`, or a folder's content into `to`. That folder doesn't get the attributes of the source.
pub(crate) fn copy(
    from: &Path,
    ignore: &Ignore,
    writer: &mut Writer<'_>,
    to: &Path,
) -> io::Result<()> {
    let mut first_names: HashMap<(u64, u64), PathBuf> = HashMap::new();
    walk(from, ignore, |path, name, meta| {
        if path == from && meta.is_dir() {
            let plain = Attributes {
                owner: (0, 0),
                mode: 0o755,
                ..attributes(path, meta)
            };
            return match writer.is_dir(to) {
                true => Ok(()),
                false => writer.put(to, Content::Dir, &plain),
            };
        }
        let (to, inode) = (to.join(name), (meta.dev(), meta.ino()));
        let content = match SFlag::from_bits_truncate(meta.mode()) & SFlag::S_IFMT {
            SFlag::S_IFSOCK => return Ok(()),
            SFlag::S_IFDIR => Content::Dir,
            SFlag::S_IFLNK => Content::Symlink(fs::read_link(path)?),
            SFlag::S_IFREG => match first_names.get(&inode) {
                Some(first) => Content::HardLink(first.clone()),
                None => Content::File(File::open(path)?),
            },
            kind => Content::Special(kind, meta.rdev()),
        };
        writer.put(&to, content, &attributes(path, meta))?;
        if meta.is_file() && meta.nlink() > 1 {
            first_names.insert(inode, to);
        }
        Ok(())
    })
}

fn attributes(path: &Path, meta: &Metadata) -> Attributes {
    Attributes {
        owner: (meta.uid(), meta.gid()),
        mode: meta.mode(),
        modified: TimeSpec::new(meta.mtime(), meta.mtime_nsec()),
        capability: xattr::get(path, CAPABILITY).ok().flatten(),
    }
}

/// Visits `top` and all below it in the order of their names. Passes each path, and the same relative to `top`.
/// An excluded folder is visited if an exception includes something in it.
fn walk(
    top: &Path,
    ignore: &Ignore,
    mut visit: impl FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let mut pending = vec![top.to_owned()];
    // Excluded folders above the current path that haven't been visited.
    let mut skipped: Vec<(PathBuf, Metadata)> = Vec::new();
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(top).unwrap_or(&path);
        let (meta, text) = (path.symlink_metadata()?, name.to_string_lossy());
        let is_included = text.is_empty() || !ignore.excludes(&text);
        skipped.retain(|(folder, _)| path.starts_with(folder));
        if is_included {
            for (folder, meta) in skipped.drain(..) {
                visit(&folder, folder.strip_prefix(top).unwrap_or(&folder), &meta)?;
            }
            visit(&path, name, &meta)?;
        } else if meta.is_dir() {
            skipped.push((path.clone(), meta.clone()));
        }
        if meta.is_dir() && (is_included || ignore.may_include_below(&text)) {
            let start = pending.len();
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
            pending[start..].sort_by(|a, b| b.as_os_str().cmp(a.as_os_str()));
        }
    }
    Ok(())
}
