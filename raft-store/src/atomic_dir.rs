//! Replaces a directory as a whole, even if a crash interrupts the replacement.
//!
//! ```text
//! DIR.half   new directory while it is written: removed after a crash
//! DIR.new    complete new directory: takes the place of DIR, at the latest at the next start
//! DIR.old    former directory: removed once DIR.new is in place
//! ```

use crate::disk::{path_error, sync_dir};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

fn with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(suffix);
    dir.with_file_name(name)
}

fn sync_parent(dir: &Path) -> io::Result<()> {
    match dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => sync_dir(parent),
        None => sync_dir(Path::new(".")),
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(path_error(error, "remove", dir))
        }
        _ => Ok(()),
    }
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to).map_err(|e| path_error(e, "rename", from))?;
    sync_parent(to)
}

/// Returns the path at which to write the new directory. Discards an earlier replacement that is not in place.
pub(crate) fn begin(dir: &Path) -> io::Result<PathBuf> {
    discard(dir)?;
    Ok(with_suffix(dir, "half"))
}

/// Marks the new directory as complete. The caller has made its content durable.
pub(crate) fn commit(dir: &Path) -> io::Result<()> {
    rename(&with_suffix(dir, "half"), &with_suffix(dir, "new"))
}

/// Gives the complete new directory a file of the present one, if there is such a file.
///
/// # Errors
/// When the disk fails.
pub fn carry_over(dir: &Path, name: &str) -> io::Result<()> {
    let from = dir.join(name);
    match fs::hard_link(&from, with_suffix(dir, "new").join(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(path_error(error, "link", &from))
        }
        _ => Ok(()),
    }
}

/// Removes a replacement that is not in place.
///
/// # Errors
/// When the disk fails.
pub fn discard(dir: &Path) -> io::Result<()> {
    let (half, new) = (with_suffix(dir, "half"), with_suffix(dir, "new"));
    remove(&half)?;
    if new.exists() {
        // Renamed first, so that a crash leaves no partly removed directory that counts as complete.
        rename(&new, &half)?;
        remove(&half)?;
    }
    Ok(())
}

/// Puts a complete new directory in place and removes an unfinished one. Returns whether the directory was replaced. To
/// be called before the directory is used.
///
/// # Errors
/// When the disk fails. The next call continues.
pub fn finish(dir: &Path) -> io::Result<bool> {
    let (new, old) = (with_suffix(dir, "new"), with_suffix(dir, "old"));
    remove(&with_suffix(dir, "half"))?;
    let is_complete = new.exists();
    if is_complete {
        if dir.exists() {
            remove(&old)?;
            rename(dir, &old)?;
        }
        rename(&new, dir)?;
    }
    remove(&old)?;
    Ok(is_complete)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(dir: &Path, text: &str) {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join("f"), text).unwrap();
    }

    fn content(dir: &Path) -> Option<String> {
        fs::read_to_string(dir.join("f")).ok()
    }

    /// Directories that a crash leaves, the content after `finish`, and whether the directory was replaced.
    type Case<'a> = (&'a [(&'a str, &'a str)], Option<&'a str>, bool);

    #[test]
    fn after_any_crash_the_directory_is_the_old_or_the_new_one() {
        let cases: [Case<'_>; 7] = [
            (&[], None, false),
            (&[("s", "old")], Some("old"), false),
            (&[("s", "old"), ("s.half", "new")], Some("old"), false),
            (&[("s", "old"), ("s.new", "new")], Some("new"), true),
            (&[("s.old", "old"), ("s.new", "new")], Some("new"), true),
            (&[("s", "new"), ("s.old", "old")], Some("new"), false),
            (&[("s.new", "new")], Some("new"), true),
        ];
        for (before, after, is_replaced) in cases {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in before {
                put(&root.path().join(name), text);
            }
            let dir = root.path().join("s");
            assert_eq!(finish(&dir).unwrap(), is_replaced, "{before:?}");
            assert_eq!(content(&dir).as_deref(), after, "{before:?}");
            let left = fs::read_dir(root.path()).unwrap().count();
            assert_eq!(left, usize::from(after.is_some()), "{before:?}");
        }
    }

    #[test]
    fn a_discarded_replacement_is_not_put_in_place() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("s");
        put(&dir, "old");
        put(&begin(&dir).unwrap(), "new");
        commit(&dir).unwrap();
        discard(&dir).unwrap();
        assert!(!finish(&dir).unwrap());
        assert_eq!(content(&dir).as_deref(), Some("old"));
    }
}
