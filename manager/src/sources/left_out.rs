//! Finds what `git archive` leaves out of an upload without a warning: submodules, and the content of files in Git LFS.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const LFS_POINTER: &str = "version https://git-lfs.github.com/spec/v1\n";
const LFS_POINTER_BYTES_MAX: u64 = 200;
const SETTINGS_BYTES_MAX: u64 = 64 << 10;
const PATHS_MAX: usize = 1_000;

/// Returns the paths of an unpacked upload that lack their content, each with its reason. Blocks.
pub(super) fn find(root: &Path) -> io::Result<BTreeMap<String, String>> {
    let modules = start_of(&root.join(".gitmodules"));
    let modules = submodule_paths(&modules);
    let has_lfs = start_of(&root.join(".gitattributes")).contains("filter=lfs");
    let mut found = BTreeMap::new();
    if !modules.is_empty() || has_lfs {
        visit(root, &mut PathBuf::new(), &modules, &mut found)?;
    }
    Ok(found)
}

fn submodule_paths(settings: &str) -> Vec<&str> {
    let pairs = settings.lines().filter_map(|line| line.split_once('='));
    pairs
        .filter(|(key, _)| key.trim() == "path")
        .map(|(_, path)| path.trim())
        .collect()
}

/// Searches the folder `relative`. Follows no link.
fn visit(
    root: &Path,
    relative: &mut PathBuf,
    modules: &[&str],
    found: &mut BTreeMap<String, String>,
) -> io::Result<()> {
    for entry in fs::read_dir(root.join(&relative))? {
        if found.len() >= PATHS_MAX {
            break;
        }
        let entry = entry?;
        let metadata = entry.metadata()?;
        relative.push(entry.file_name());
        let path = relative.to_string_lossy().into_owned();
        if metadata.is_dir() {
            if modules.contains(&path.as_str()) && fs::read_dir(entry.path())?.next().is_none() {
                let reason = format!(
                    "{path} is a submodule, whose files the upload lacks; check it out, and pack the folder with tar instead of git archive"
                );
                found.insert(path, reason);
            }
            visit(root, relative, modules, found)?;
        } else if metadata.len() <= LFS_POINTER_BYTES_MAX
            && start_of(&entry.path()).starts_with(LFS_POINTER)
        {
            let reason = format!(
                "{path} is in Git LFS, and the upload has only its pointer; run git lfs pull, and pack the folder with tar"
            );
            found.insert(path, reason);
        }
        relative.pop();
    }
    Ok(())
}

/// Returns the start of a regular file. It is empty for anything else.
fn start_of(path: &Path) -> String {
    let mut start = Vec::new();
    if !path.is_symlink()
        && let Ok(file) = File::open(path)
    {
        // A folder can't be read.
        let _ = file.take(SETTINGS_BYTES_MAX).read_to_end(&mut start);
    }
    String::from_utf8_lossy(&start).into_owned()
}
