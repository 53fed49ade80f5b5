//! Packs a build context, without the files that `.dockerignore` excludes.

use anyhow::{Context, Result, anyhow, bail, ensure};
use compose::BuildContext;
use dockerfile::{Ignore, PACKED_CONTEXT_PREFIX};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

pub struct Archive {
    pub main: Folder,
    /// Named contexts, by their folders in the archive. The node moves them out of the build context.
    further: BTreeMap<String, Folder>,
    /// The parameter `contexts` of the request.
    pub contexts: BTreeMap<String, String>,
    pub dockerfile: Vec<u8>,
    /// Name of the Dockerfile in the archive. The node removes such a file from the context.
    pub dockerfile_name: String,
}

impl Archive {
    pub fn new(root: &Path, dockerfile_path: &Path, dockerfile: Vec<u8>) -> Result<Self> {
        let name = dockerfile_path.file_name().unwrap_or_default();
        Ok(Self {
            main: Folder::new(root, Some(dockerfile_path))?,
            further: BTreeMap::new(),
            contexts: BTreeMap::new(),
            dockerfile,
            dockerfile_name: format!(".dockerfile.{}", name.display()),
        })
    }

    /// Adds a named context.
    pub fn add_context(&mut self, name: &str, context: &BuildContext) -> Result<()> {
        let value = match context {
            BuildContext::Folder(root) => {
                let packed = format!("{PACKED_CONTEXT_PREFIX}{}", self.further.len());
                self.further
                    .insert(packed.clone(), Folder::new(root, None)?);
                format!("folder:{packed}")
            }
            BuildContext::Image(image) => format!("image:{image}"),
            BuildContext::Built(id) => format!("built:{id}"),
            BuildContext::Service(service) => {
                bail!(
                    "a commit can't use the image of {service} as a context; use stages of one Dockerfile"
                )
            }
        };
        self.contexts.insert(name.to_owned(), value);
        Ok(())
    }

    /// Writes the tar archive. Links stay links; sockets and devices are left out.
    pub fn write(&self, out: &mut dyn Write, mode: tar::HeaderMode) -> io::Result<()> {
        let mut tar = tar::Builder::new(out);
        tar.mode(mode);
        tar.follow_symlinks(false);
        tar.sparse(false);
        self.main.append_to(&mut tar, Path::new(""))?;
        for (name, folder) in &self.further {
            tar.append_dir(name, &folder.root)?;
            folder.append_to(&mut tar, Path::new(name))?;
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

/// A folder with the rules of its `.dockerignore`.
pub struct Folder {
    root: PathBuf,
    pub ignore: Ignore,
}

impl Folder {
    /// Reads the rules. Those beside a Dockerfile replace the folder's.
    fn new(root: &Path, dockerfile: Option<&Path>) -> Result<Self> {
        ensure!(
            root.is_dir(),
            "the build context {} is not a folder",
            root.display()
        );
        let of_dockerfile = dockerfile.map(|path| path.with_added_extension("dockerignore"));
        let mut files = of_dockerfile
            .into_iter()
            .chain([root.join(".dockerignore")]);
        let mut ignore = Ignore::default();
        if let Some(path) = files.find(|path| path.exists()) {
            let rules =
                fs::read(&path).with_context(|| format!("can't read {}", path.display()))?;
            ignore = Ignore::parse(&rules)
                .map_err(|problem| anyhow!("{}: {problem}", path.display()))?;
        }
        Ok(Self {
            root: root.into(),
            ignore,
        })
    }

    /// Writes the files that the rules include, below `prefix`.
    fn append_to(&self, tar: &mut tar::Builder<&mut dyn Write>, prefix: &Path) -> io::Result<()> {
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
                        append(tar, &path, &prefix.join(name))
                            .map_err(|error| unreadable(&path, &error))?;
                    }
                }
                if kind.is_dir() && (is_included || self.ignore.may_include_below(&text)) {
                    unsent.extend((!is_included).then(|| name.clone()));
                    folders.push(name);
                }
            }
        }
        Ok(())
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
