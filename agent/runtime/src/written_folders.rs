//! Finds out whether a container can write to folders of the node. Compares places within file systems instead of paths,
//! because one folder can have several paths.

use crate::oci;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// A folder within a file system.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Place {
    /// `major:minor` of the file system.
    device: Vec<u8>,
    path: PathBuf,
}

/// A line of `/proc/PID/mountinfo`.
#[derive(Debug)]
struct Mount {
    root: Place,
    point: PathBuf,
    is_writable: bool,
}

/// Folders of the node.
#[derive(Debug)]
pub(crate) struct Folders(Vec<Place>);

impl Folders {
    pub fn new(paths: &[PathBuf]) -> io::Result<Self> {
        let mounts = read_mounts("self")?;
        let place = |path: &PathBuf| {
            place_of(&mounts, &path.canonicalize()?).ok_or_else(|| io::Error::other("no mount"))
        };
        paths.iter().map(place).collect::<Result<_, _>>().map(Self)
    }

    /// Returns true if a process has a writable mount in or above a folder. Returns `None` if the process has ended.
    pub fn are_written_by(&self, pid: i32) -> io::Result<Option<bool>> {
        match read_mounts(&pid.to_string()) {
            Ok(mounts) => Ok(Some(mounts.iter().any(|mount| self.are_written_in(mount)))),
            Err(error)
                if matches!(
                    error.raw_os_error(),
                    Some(libc::ENOENT | libc::ESRCH | libc::EINVAL)
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the paths in a process's root at which it can write to the folders, with the mounts below them.
    pub fn mount_points(&self, pid: i32) -> io::Result<Vec<PathBuf>> {
        let mounts = read_mounts(&pid.to_string())?;
        let own = Vec::from_iter(mounts.iter().filter(|mount| self.are_written_in(mount)));
        let below = mounts
            .iter()
            .filter(|mount| own.iter().any(|own| mount.point.starts_with(&own.point)));
        Ok(below.map(|mount| mount.point.clone()).collect())
    }

    /// Returns true if a container with these mounts would have a writable mount in or above a folder.
    pub fn would_be_written_by(&self, wanted: &[oci::Mount]) -> io::Result<bool> {
        let mounts = read_mounts("self")?;
        Ok(wanted.iter().any(|mount| {
            let has = |option: &str| mount.options().iter().flatten().any(|own| own == option);
            let source = mount.source().as_ref().filter(|path| path.is_absolute());
            // A missing source fails the start.
            let Some(source) = source.and_then(|path| path.canonicalize().ok()) else {
                return false;
            };
            let is_below =
                |other: &&Mount| other.point != source && other.point.starts_with(&source);
            let mut below = mounts.iter().filter(is_below);
            let own = place_of(&mounts, &source).filter(|_| !has("ro"));
            own.is_some_and(|place| self.overlap(&place))
                || (has("rbind") && below.any(|other| self.are_written_in(other)))
        }))
    }

    fn are_written_in(&self, mount: &Mount) -> bool {
        mount.is_writable && self.overlap(&mount.root)
    }

    fn overlap(&self, other: &Place) -> bool {
        self.0.iter().any(|own| {
            own.device == other.device
                && (own.path.starts_with(&other.path) || other.path.starts_with(&own.path))
        })
    }
}

/// `path` must not contain links.
fn place_of(mounts: &[Mount], path: &Path) -> Option<Place> {
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.point));
    // Of several mounts at one path, the last one is visible.
    let mount = above.max_by_key(|mount| mount.point.components().count())?;
    Some(Place {
        device: mount.root.device.clone(),
        path: mount.root.path.join(path.strip_prefix(&mount.point).ok()?),
    })
}

fn read_mounts(process: &str) -> io::Result<Vec<Mount>> {
    Ok(parse(&fs::read(format!("/proc/{process}/mountinfo"))?))
}

fn parse(table: &[u8]) -> Vec<Mount> {
    let mount = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ').skip(2);
        Some(Mount {
            root: Place {
                device: fields.next()?.to_vec(),
                path: mount_path(fields.next()?),
            },
            point: mount_path(fields.next()?),
            is_writable: fields.next()?.starts_with(b"rw"),
        })
    };
    table
        .split(|byte| *byte == b'\n')
        .filter_map(mount)
        .collect()
}

/// Decodes a path of `/proc/PID/mountinfo`, in which octal escapes such as `\040` stand for spaces and other bytes.
#[must_use]
pub fn mount_path(text: &[u8]) -> PathBuf {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&first, after)) = rest.split_first() {
        let code = after.get(..3).filter(|_| first == b'\\');
        let code = code.and_then(|digits| std::str::from_utf8(digits).ok());
        match code.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) => {
                out.push(byte);
                rest = after.get(3..).unwrap_or_default();
            }
            None => {
                out.push(first);
                rest = after;
            }
        }
    }
    OsString::from_vec(out).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_recognised_under_each_of_its_paths() {
        let node = parse(b"1 0 8:0 / / rw - ext4 a rw\n2 1 8:1 /my\\040data /srv rw - xfs b rw\n");
        let folders = Folders(vec![place_of(&node, Path::new("/srv/db")).unwrap()]);
        for (mount, is_written) in [
            ("8:1 /my\\040data/db /db rw,relatime", true),
            ("8:1 /my\\040data/db/wal /wal rw", true),
            ("8:1 / /disk rw", true),
            ("8:1 /my\\040data/db /db ro,relatime", false),
            ("8:1 /my\\040data/db2 /db rw", false),
            ("8:0 /srv/db /db rw", false),
        ] {
            let mounts = parse(format!("7 6 {mount} - xfs b rw").as_bytes());
            assert_eq!(folders.are_written_in(&mounts[0]), is_written, "{mount}");
        }
    }
}
