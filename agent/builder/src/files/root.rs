//! Finds files in a folder that is treated as `/`.

use crate::error::{Error, Result};
use dockerfile::{Glob, clean_path};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Maximum number of links in one path, as in the kernel.
const LINKS_MAX: usize = 40;

/// A file or folder to copy.
pub(crate) struct Selected {
    /// Relative path by which it was found.
    pub name: PathBuf,
    /// Path on the node, without links.
    pub path: PathBuf,
}

/// Returns the path on the node that a process with this root would reach. It contains no link, and need not exist.
pub(crate) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut rest: Vec<OsString> = path.iter().rev().map(Into::into).collect();
    let (mut at, mut links) = (root.to_owned(), 0);
    while let Some(name) = rest.pop() {
        match name.as_encoded_bytes() {
            b"/" => at = root.to_owned(),
            b".." if at != root => {
                at.pop();
            }
            b"." | b".." => {}
            _ => match fs::read_link(at.join(&name)) {
                Ok(_) if links == LINKS_MAX => return Err(nix::Error::ELOOP.into()),
                Ok(target) => {
                    links += 1;
                    rest.extend(target.iter().rev().map(Into::into));
                }
                Err(error) if is_no_link(&error) => at.push(name),
                Err(error) => return Err(error),
            },
        }
    }
    Ok(at)
}

fn is_no_link(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    matches!(error.kind(), InvalidInput | NotFound | NotADirectory)
}

/// Does the same as [`resolve`], but doesn't follow a link at the end of the path.
pub(super) fn resolve_parent(root: &Path, path: &Path) -> io::Result<PathBuf> {
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) => Ok(resolve(root, parent)?.join(name)),
        None => resolve(root, path),
    }
}

/// Removes a file or link if it exists.
pub(crate) fn remove(root: &Path, path: &Path) -> io::Result<()> {
    match fs::remove_file(resolve_parent(root, path)?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Returns the files that match a pattern, ordered by name. A file with exactly that name wins. With `is_deep`, `**`
/// stands for any number of folders; otherwise it is the same as `*`.
pub(crate) fn select(root: &Path, pattern: &str, is_deep: bool) -> Result<Vec<Selected>> {
    let locate = |name: &Path| resolve(root, name).map_err(Error::io("read", name));
    let pattern = clean_path(pattern);
    let mut names = BTreeSet::from([PathBuf::new()]);
    let is_literal = locate(Path::new(&pattern))?.exists();
    for part in pattern.split('/') {
        if is_literal || !Glob::has_wildcards(part) {
            names = names.iter().map(|name| name.join(part)).collect();
            continue;
        }
        let glob = Glob::new(part)?;
        let is_recursive = is_deep && part == "**";
        let mut folders = Vec::from_iter(std::mem::take(&mut names));
        while let Some(folder) = folders.pop() {
            let path = locate(&folder)?;
            if !path.is_dir() {
                continue;
            }
            let entries = fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
            for entry in entries.map_err(Error::io("read", &folder))? {
                let name = folder.join(entry.file_name());
                if !is_recursive && glob.matches(&entry.file_name().to_string_lossy()) {
                    names.insert(name);
                } else if is_recursive
                    && !pattern.ends_with("**")
                    && entry.file_type().is_ok_and(|kind| kind.is_dir())
                {
                    folders.push(name);
                }
            }
            if is_recursive {
                names.insert(folder);
            }
        }
    }
    let mut found = Vec::new();
    for name in names {
        let path = locate(&name)?;
        found.extend(path.exists().then_some(Selected { name, path }));
    }
    Ok(found)
}
