//! Packs a build context, without the files that `.dockerignore` excludes.

use anyhow::{Context, Result, anyhow};
use dockerfile::Ignore;
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

pub struct Archive {
    root: PathBuf,
    pub ignore: Ignore,
    pub dockerfile: Vec<u8>,
    /// Name of the Dockerfile in the archive. The node removes such a file from the context.
    pub dockerfile_name: String,
}

impl Archive {
    pub fn new(root: &Path, dockerfile_path: &Path, dockerfile: Vec<u8>) -> Result<Self> {
        let files = [
            dockerfile_path.with_added_extension("dockerignore"),
            root.join(".dockerignore"),
        ];
        let mut ignore = Ignore::default();
        if let Some(path) = files.iter().find(|path| path.exists()) {
            let rules = fs::read(path).with_context(|| format!("can't read {}", path.display()))?;
            ignore = Ignore::parse(&rules)
                .map_err(|problem| anyhow!("{}: {problem}", path.display()))?;
        }
        let name = dockerfile_path.file_name().unwrap_or_default();
        Ok(Self {
            root: root.into(),
            ignore,
            dockerfile,
            dockerfile_name: format!(".dockerfile.{}", name.display()),
        })
    }

    /// Writes the tar archive. Links stay links; sockets and devices are left out.
    pub fn write(&self, out: &mut dyn Write, mode: tar::HeaderMode) -> io::Result<()> {
        let mut tar = tar::Builder::new(out);
        tar.mode(mode);
        tar.follow_symlinks(false);
        tar.sparse(false);
        let mut folders = vec![PathBuf::new()];
        // Excluded folders, which are sent with the first file that an exception includes.
        let mut unsent = BTreeSet::new();
        while let Some(folder) = folders.pop() {
            let path = self.root.join(&folder);
            let entries = match fs::read_dir(&path) {
                Err(_) if self.ignore.excludes(&folder.to_string_lossy()) => continue,
                entries => entries.map_err(|error| unreadable(&path, &error))?,
            };
            let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
            entries.sort_by_cached_key(fs::DirEntry::file_name);
            for entry in entries {
                let (name, kind) = (folder.join(entry.file_name()), entry.file_type()?);
                let text = name.to_string_lossy();
                // No .dockerignore knows the name that a restore gives to a data folder.
                if kind.is_dir() && api::model::aside_origin(&text).is_some() {
                    continue;
                }
                let is_included = !self.ignore.excludes(&text);
                if is_included {
                    let above = folder.ancestors().filter(|dir| unsent.remove(*dir));
                    for name in Vec::from_iter(above).into_iter().rev().chain([&*name]) {
                        let path = self.root.join(name);
                        append(&mut tar, &path, name).map_err(|error| unreadable(&path, &error))?;
                    }
                }
                if kind.is_dir() && (is_included || self.ignore.may_include_below(&text)) {
                    unsent.extend((!is_included).then(|| name.clone()));
                    folders.push(name);
                }
            }
        }
        // Comes last, so that the node can't build from a part of the context.
        let mut header = tar::Header::new_gnu();
        header.set_size(self.dockerfile.len() as u64);
        header.set_mode(0o600);
        tar.append_data(
            &mut header,
            &self.dockerfile_name,
            self.dockerfile.as_slice(),
        )?;
        tar.finish()
    }
}

fn append(tar: &mut tar::Builder<&mut dyn Write>, path: &Path, name: &Path) -> io::Result<()> {
    let meta = path.symlink_metadata()?;
    if meta.is_file() || meta.is_dir() || meta.is_symlink() {
        tar.append_path_with_name(path, name)?;
    } else if meta.file_type().is_fifo() {
        let mut header = tar::Header::new_gnu();
        header.set_metadata(&meta);
        tar.append_data(&mut header, name, io::empty())?;
    }
    Ok(())
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "can't send {}: {error}; add it to .dockerignore if the build doesn't need it",
        path.display()
    ))
}
