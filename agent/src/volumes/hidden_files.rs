//! Finds the files of a new image that a volume hides.

use super::in_root;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Longest time by which the search in one volume delays a start.
const TIME_MAX: Duration = Duration::from_millis(500);
/// Number of bytes at the start of a file that are compared.
const COMPARED_BYTES_MAX: u64 = 4 << 20;

/// Returns the relative paths of the files in `new` that differ both from the `earlier` image's folder and from the volume.
pub(crate) fn find(new: &Path, earlier: Option<&Path>, volume: &Path) -> io::Result<Vec<String>> {
    let start = Instant::now();
    let mut hidden = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(new.join(&folder))? {
            if start.elapsed() > TIME_MAX {
                folders.clear();
                break;
            }
            let entry = entry?;
            let relative = folder.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                folders.push(relative);
            } else if let Some(name) = relative.to_str()
                && let Some(content) = read(new, name)
                && earlier.and_then(|earlier| read(earlier, name)).as_ref() != Some(&content)
                && read(volume, name).as_ref() != Some(&content)
            {
                hidden.push(name.to_owned());
            }
        }
    }
    hidden.sort();
    Ok(hidden)
}

#[derive(PartialEq)]
struct Content {
    size: u64,
    start: Vec<u8>,
}

/// Reads a regular file. Containers may write to `root` meanwhile, so no link may lead out of it.
fn read(root: &Path, name: &str) -> Option<Content> {
    let handle = in_root::resolve(root, name).ok()?;
    let path = in_root::proc_path(&handle);
    let size = fs::metadata(&path)
        .ok()
        .filter(fs::Metadata::is_file)?
        .len();
    let mut start = Vec::new();
    File::open(path)
        .ok()?
        .take(COMPARED_BYTES_MAX)
        .read_to_end(&mut start)
        .ok()?;
    Some(Content { size, start })
}
