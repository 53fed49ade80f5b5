//! Makes a copy equal to the list that a client sends, and fetches only the files that have changed.
//!
//! The list is untrusted. It is accepted only if each entry lies in a folder that is listed before it, so that no path
//! leads through a link.

use super::manifest::{Manifest, Record};
use crate::error::{Error, Result};
use crate::files::{self, Attributes, Content, Writer};
use crate::host::{Download, Entry, EntryKind};
use dockerfile::Ignore;
use images::{Hasher, Limits};
use nix::sys::stat::{SFlag, makedev};
use nix::sys::time::TimeSpec;
use std::collections::hash_map::{Entry as Slot, HashMap};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Maximum memory for the list of one folder, in bytes. About a million entries fit.
const LIST_BYTES_MAX: usize = 512 << 20;
/// Memory of an entry besides its texts, in bytes.
const ENTRY_BYTES: usize = 256;
/// Maximum number of files whose pieces interleave. Clients send four.
const OPEN_FILES_MAX: usize = 64;
/// Unit in which a file takes disk space, in bytes.
const BLOCK_BYTES: u64 = 4096;
/// Start of the stamps of folders, and of regular files.
const DIR: &str = "Dir";
const FILE: &str = "File";
/// Largest file that is fetched for each build if its time is a whole second, in bytes.
const AMBIGUOUS_BYTES_MAX: u64 = 256 << 10;
/// End of the stamp of a file that the next build fetches again, such as one that has changed during the transfer.
const CHANGED: &str = " changed";

/// A client's list.
pub(super) struct Listing {
    entries: Vec<Entry>,
    /// Has no digests yet.
    manifest: Manifest,
}

impl Listing {
    pub fn receive(download: &mut dyn Download) -> Result<Self> {
        let (mut entries, mut manifest, mut memory) = (Vec::new(), Manifest::default(), 0);
        while let Some(entry) = download.entry()? {
            let stamp = stamp(&entry, &manifest).map_err(|problem| {
                let path = entry.path.to_string_lossy();
                format!("the client has listed the path {path:.300}, which {problem}")
            })?;
            memory += ENTRY_BYTES + 2 * (entry.path.as_os_str().len() + stamp.len());
            if memory > LIST_BYTES_MAX {
                return Err(Error::Invalid(
                    "the build context has too many files; exclude some with .dockerignore".into(),
                ));
            }
            let content = Default::default();
            manifest
                .0
                .insert(entry.path.clone().into(), Record { stamp, content });
            entries.push(entry);
        }
        Ok(Self { entries, manifest })
    }

    /// Refuses the list of a client that hasn't applied the rules. Earlier clients can't read rules beyond ASCII, and then
    /// exclude nothing, which would put files such as `.env` into the image.
    pub fn check_ignored(&self, ignore: &Ignore) -> Result<()> {
        let Some(rule) = ignore.patterns().into_iter().find(|rule| !rule.is_ascii()) else {
            return Ok(());
        };
        let files = self
            .entries
            .iter()
            .filter(|entry| !matches!(entry.kind, EntryKind::Dir));
        let mut paths = files.map(|entry| entry.path.to_string_lossy());
        match paths.find(|path| ignore.excludes(path)) {
            None => Ok(()),
            Some(path) => Err(Error::Invalid(format!(
                "the client offers {path:.300} although .dockerignore excludes it, since it can't read the pattern {rule:?}; \
                 upgrade the client, or write ? for each character beyond ASCII"
            ))),
        }
    }

    /// Returns the disk space that a copy takes, approximately.
    pub fn bytes(&self) -> u64 {
        let blocks = self.entries.iter().map(|entry| match entry.kind {
            EntryKind::File => entry.bytes.div_ceil(BLOCK_BYTES),
            _ => 1,
        });
        blocks
            .fold(0, u64::saturating_add)
            .saturating_mul(BLOCK_BYTES)
    }

    /// Returns true if a copy with this manifest needs no change.
    pub fn equals(&self, old: &Manifest) -> bool {
        let is_same = |(path, new): (_, &Record)| {
            old.0
                .get(path)
                .is_some_and(|old: &Record| old.stamp == new.stamp)
        };
        old.0.len() == self.entries.len() && self.manifest.0.iter().all(is_same)
    }

    /// Updates the copy in `root`, whose content `old` describes. Returns the new manifest and the received bytes.
    pub fn apply(
        mut self,
        download: &mut dyn Download,
        root: &Path,
        mut old: Manifest,
    ) -> Result<(Manifest, u64)> {
        check_size(self.bytes())?;
        self.remove_outdated(root, &mut old)?;
        let (mut writer, mut files, mut links) = (Writer::new(root), Vec::new(), Vec::new());
        for (position, entry) in (0..).zip(&self.entries) {
            let path = entry.path.as_os_str();
            if let Some(record) = old.0.remove(path)
                && self.manifest.0[path].stamp == record.stamp
            {
                self.manifest.0.insert(path.into(), record);
                continue;
            }
            let content = match &entry.kind {
                EntryKind::File => {
                    files.push(position);
                    continue;
                }
                EntryKind::HardLink(target) => {
                    links.push((position as usize, target.clone()));
                    continue;
                }
                EntryKind::Dir => Content::Dir,
                EntryKind::Symlink(target) => Content::Symlink(target.clone()),
                EntryKind::Fifo => Content::Special(SFlag::S_IFIFO, 0),
                EntryKind::CharDevice(major, minor) => {
                    Content::Special(SFlag::S_IFCHR, makedev(*major, *minor))
                }
                EntryKind::BlockDevice(major, minor) => {
                    Content::Special(SFlag::S_IFBLK, makedev(*major, *minor))
                }
            };
            let created = writer.put(&entry.path, content, &attributes(entry));
            created.map_err(Error::io("write", &entry.path))?;
        }
        let received = self.fetch(download, &mut writer, files)?;
        for (position, target) in links {
            let entry = &self.entries[position];
            let first = &self.manifest.0[target.as_os_str()];
            let (content, is_stable) = (first.content, !first.stamp.ends_with(CHANGED));
            let created = writer.put(&entry.path, Content::HardLink(target), &attributes(entry));
            created.map_err(Error::io("write", &entry.path))?;
            self.complete(position, content, is_stable);
        }
        Ok((self.manifest, received))
    }

    /// Removes what the list lacks or has in another version. A folder stays if only its attributes differ.
    fn remove_outdated(&self, root: &Path, old: &mut Manifest) -> Result<()> {
        let is_dir = |record: &Record| record.stamp.starts_with(DIR);
        let outdated = old.0.extract_if(|path, old| {
            let new = self.manifest.0.get(path);
            !new.is_some_and(|new| new.stamp == old.stamp || (is_dir(new) && is_dir(old)))
        });
        let mut outdated: Vec<_> = outdated.collect();
        // The content of a folder comes before the folder.
        outdated.sort_by(|(a, _), (b, _)| b.cmp(a));
        for (path, record) in outdated {
            let removed = match is_dir(&record) {
                true => Writer::new(root).remove_dir(Path::new(&path)),
                false => files::remove(root, Path::new(&path)),
            };
            removed.map_err(Error::io("remove", &path))?;
        }
        Ok(())
    }

    /// Receives the files at these positions, and returns their size.
    fn fetch(
        &mut self,
        download: &mut dyn Download,
        writer: &mut Writer<'_>,
        positions: Vec<u32>,
    ) -> Result<u64> {
        let mut missing: std::collections::HashSet<u32> = positions.iter().copied().collect();
        let (mut open, mut received) = (HashMap::<u32, Incoming>::new(), 0);
        download.request(positions);
        while !missing.is_empty() {
            let (position, piece) = download.piece()?;
            if !missing.contains(&position) || open.len() > OPEN_FILES_MAX {
                return Err(Error::Invalid(
                    "the client has sent a file that was not requested, or too many at once".into(),
                ));
            }
            received += piece.len() as u64;
            check_size(received)?;
            let entry = &self.entries[position as usize];
            let failed = || Error::io("write", &entry.path);
            let incoming = match open.entry(position) {
                Slot::Occupied(slot) => slot.into_mut(),
                Slot::Vacant(slot) => {
                    let (file, path) = writer.create_file(&entry.path).map_err(failed())?;
                    let (hasher, bytes) = (Hasher::default(), 0);
                    slot.insert(Incoming {
                        file,
                        path,
                        hasher,
                        bytes,
                    })
                }
            };
            if !piece.is_empty() {
                writer.meter.take(piece.len() as u64).map_err(failed())?;
                incoming.file.write_all(piece).map_err(failed())?;
                incoming.hasher.update(piece);
                incoming.bytes += piece.len() as u64;
                continue;
            }
            // A client sends a file that it can't open as an empty one.
            if incoming.bytes == 0 && entry.bytes > 0 {
                return Err(Error::Invalid(format!(
                    "the client can't read {}; check its permissions, or add it to .dockerignore",
                    entry.path.display()
                )));
            }
            attributes(entry).apply(&incoming.path).map_err(failed())?;
            let content = std::mem::take(&mut incoming.hasher).finish().into();
            let is_stable = incoming.bytes == entry.bytes;
            self.complete(position as usize, content, is_stable);
            open.remove(&position);
            missing.remove(&position);
        }
        Ok(received)
    }

    /// Records a file's digest. A file that has changed since it was listed gets a stamp that no entry has.
    fn complete(&mut self, position: usize, content: files::ContentHash, is_stable: bool) {
        let entry = &self.entries[position];
        // Archives and reproducible builds give different files the same time, and a version number keeps its length.
        let is_ambiguous =
            entry.modified_ns % 1_000_000_000 == 0 && entry.bytes <= AMBIGUOUS_BYTES_MAX;
        if let Some(record) = self.manifest.0.get_mut(entry.path.as_os_str()) {
            record.content = content;
            if !is_stable || is_ambiguous {
                record.stamp += CHANGED;
            }
        }
    }
}

/// A file whose pieces are arriving.
struct Incoming {
    file: File,
    path: PathBuf,
    hasher: Hasher,
    bytes: u64,
}

/// Checks an entry against those before it, and returns its stamp.
fn stamp(entry: &Entry, listed: &Manifest) -> Result<String, &'static str> {
    let path = entry.path.as_os_str();
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
    if !path.as_bytes().split(|byte| *byte == b'/').all(is_name)
        || path.len() as u64 > Limits::default().path_bytes_max
    {
        return Err("is not a path inside its folder");
    }
    if listed.0.contains_key(path) {
        return Err("it has listed before");
    }
    let find = |path: &Path, kind| {
        let record = listed.0.get(path.as_os_str());
        record.filter(|record| record.stamp.starts_with(kind))
    };
    let parent = entry.path.parent().unwrap_or(Path::new(""));
    if !parent.as_os_str().is_empty() && find(parent, DIR).is_none() {
        return Err("is in no listed folder");
    }
    let Entry {
        kind,
        mode,
        bytes,
        modified_ns,
        capability,
        ..
    } = entry;
    Ok(match kind {
        EntryKind::Dir => format!("{DIR} {mode}"),
        EntryKind::File => format!("{FILE} {mode} {bytes} {modified_ns} {capability:?}"),
        EntryKind::HardLink(target) => {
            let first = find(target, FILE).ok_or("is a link to no listed file")?;
            format!("{kind:?} {}", first.stamp)
        }
        _ => format!("{kind:?} {mode}"),
    })
}

fn attributes(entry: &Entry) -> Attributes {
    const SECOND_NS: i64 = 1_000_000_000;
    Attributes {
        owner: (0, 0),
        mode: entry.mode,
        modified: TimeSpec::new(
            entry.modified_ns.div_euclid(SECOND_NS),
            entry.modified_ns.rem_euclid(SECOND_NS),
        ),
        capability: entry.capability.clone(),
    }
}

fn check_size(bytes: u64) -> Result<()> {
    let limit = Limits::default().unpacked_bytes_max;
    match bytes <= limit {
        true => Ok(()),
        false => Err(Error::Invalid(format!(
            "the build context is larger than {} GiB; exclude files with .dockerignore",
            limit >> 30
        ))),
    }
}

/// Empties or creates the root of a copy.
pub(super) fn reset(root: &Path) -> Result<()> {
    let removed = if root.exists() {
        fs::remove_dir_all(root)
    } else {
        Ok(())
    };
    removed
        .and_then(|()| fs::create_dir(root))
        .and_then(|()| files::set_access(root, (0, 0), 0o755))
        .map_err(Error::io("create", root))
}
