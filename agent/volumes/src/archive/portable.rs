//! Packs a user's own files in the same way on each system: without extended attributes, holes and hard links.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use super::headers::write_headers;
use super::{SECTOR_BYTES, padding};
use crate::entry::{Attributes, Entry, Kind, check_depth};
use crate::error::{Context, invalid};

/// Choice of the owners and modes in an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owners {
    /// Keeps the owner and the mode of each file.
    Kept,
    /// Gives world-readable files to root, with fixed modes, so that the archive depends on neither the user nor the umask.
    Neutral,
}

/// Writes a sorted archive of the folder or file `path`, whose entry is called `name`. Follows a link at `path` and no
/// other. Skips sockets. Not for folders that others may change meanwhile.
pub fn pack_portable(
    path: &Path,
    name: &str,
    owners: Owners,
    mut output: impl Write,
) -> io::Result<()> {
    let mut left = vec![(
        fs::canonicalize(path).at(path, b"")?,
        name.as_bytes().to_vec(),
        0,
    )];
    while let Some((path, name, depth)) = left.pop() {
        let Some(entry) = describe(&path, name, owners).at(&path, b"")? else {
            continue;
        };
        if let Kind::File { size } = entry.kind {
            let mut file = File::open(&path).at(&path, b"")?.take(size);
            write_headers(&mut output, &entry, std::slice::from_ref(&(0..size)))?;
            if io::copy(&mut file, &mut output)? < size {
                return Err(invalid("the file shrank while it was read")).at(&path, b"");
            }
            output.write_all(&[0; SECTOR_BYTES][..padding(size)])?;
            continue;
        }
        write_headers(&mut output, &entry, &[])?;
        if entry.kind == Kind::Folder {
            check_depth(depth + 1).at(&path, b"")?;
            let names =
                fs::read_dir(&path).and_then(|all| all.map(|it| Ok(it?.file_name())).collect());
            let mut names: Vec<_> = names.at(&path, b"")?;
            names.retain(|name| name != ".DS_Store");
            names.sort();
            left.extend(names.iter().rev().map(|name| {
                (
                    path.join(name),
                    [&entry.path, name.as_bytes()].join(&b'/'),
                    depth + 1,
                )
            }));
        }
    }
    output.write_all(&[0; 2 * SECTOR_BYTES])
}

fn describe(path: &Path, name: Vec<u8>, owners: Owners) -> io::Result<Option<Entry>> {
    let meta = path.symlink_metadata()?;
    let (mut mode, mut owner) = (meta.mode() & 0o7777, (meta.uid(), meta.gid()));
    let kind = match meta.file_type() {
        it if it.is_dir() => Kind::Folder,
        it if it.is_file() => Kind::File { size: meta.len() },
        it if it.is_symlink() => {
            mode = 0o777;
            Kind::Symlink(fs::read_link(path)?.into_os_string().into_vec())
        }
        it if it.is_fifo() => Kind::Fifo,
        it if it.is_socket() => return Ok(None),
        _ => return Err(invalid("is a device")),
    };
    if owners == Owners::Neutral && matches!(mode & !0o222, 0o444 | 0o555) {
        owner = (0, 0);
        mode &= if meta.is_symlink() { !0 } else { !0o022 };
    }
    let mtime = (meta.mtime(), meta.mtime_nsec() as u32);
    let attributes = Attributes {
        uid: owner.0,
        gid: owner.1,
        mode,
        mtime,
        ..Attributes::default()
    };
    Ok(Some(Entry {
        path: name,
        kind,
        attributes,
    }))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::super::{digest, pack};
    use super::*;
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    #[test]
    fn equal_files_of_two_users_have_one_digest_and_kept_owners_give_that_of_linux() {
        let digests = |user: u32, umask: u32, secret: u32| {
            let dir = tempfile::tempdir().unwrap();
            let at = |name: &str| dir.path().join(name);
            fs::create_dir(at("a")).unwrap();
            symlink("a/b", at("link")).unwrap();
            for (name, size) in [("a/b", 700), ("a.txt", 0), ("Z", 512)] {
                fs::write(at(name), "x".repeat(size)).unwrap();
            }
            for (name, mode) in [
                ("", 0o777),
                ("a", 0o777),
                ("a/b", 0o777),
                ("a.txt", 0o666),
                ("Z", secret),
            ] {
                fs::set_permissions(at(name), fs::Permissions::from_mode(mode & !umask)).unwrap();
                // Only root can.
                drop(lchown(at(name), Some(user), Some(user)));
            }
            let mut archives = [const { Vec::new() }; 3];
            pack_portable(dir.path(), "p", Owners::Neutral, &mut archives[0]).unwrap();
            pack_portable(dir.path(), "p", Owners::Kept, &mut archives[1]).unwrap();
            pack(dir.path(), "p", &mut archives[2]).unwrap();
            archives.map(|archive| digest(&archive[..]).unwrap())
        };
        let ([mac, kept, linux], [ci, other, _]) =
            (digests(501, 0o022, 0o666), digests(1001, 0o002, 0o666));
        assert_eq!((&mac, &kept), (&ci, &linux));
        assert_ne!(kept, other);
        assert_ne!(digests(501, 0o022, 0o600)[0], mac);
    }
}
