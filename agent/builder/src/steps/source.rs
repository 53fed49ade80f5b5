//! The files that COPY, ADD and mounts read.

use super::stage::{Stage, key};
use crate::context::Tree;
use crate::error::Result;
use crate::files::{self, Selected};
use crate::options::{CONTEXT_FOLDER, NamedContext};
use crate::scratch::Scratch;
use dockerfile::{Ignore, Origin};
use images::ImageId;
use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A folder of the client, a stage or an image. The last two are mounted on first use.
pub(super) struct Source<'a, 'b> {
    stage: &'a Stage<'a, 'b>,
    kind: Kind,
    mounted: OnceCell<(PathBuf, Scratch)>,
}

enum Kind {
    Folder(String),
    /// Value of `--from`, and its image; absent for `scratch`.
    Image(String, Option<ImageId>),
}

/// A path or pattern in a source.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pattern<'a> {
    pub text: &'a str,
    /// Lets `**` stand for any number of folders.
    pub is_deep: bool,
}

impl<'a> Pattern<'a> {
    pub fn flat(text: &'a str) -> Self {
        Self {
            text,
            is_deep: false,
        }
    }
}

impl<'a, 'b> Source<'a, 'b> {
    /// Opens the value of `--from`, or else the build context.
    pub fn open(stage: &'a Stage<'a, 'b>, from: Option<String>) -> Result<Self> {
        let Some(name) = from else {
            return Ok(Self::of_folder(stage, CONTEXT_FOLDER));
        };
        let origin = stage.build.plan.origin(&name, stage.index)?;
        if let Origin::Image(image) = &origin
            && let Some(NamedContext::Folder(folder)) = stage.build.options.context(image)
        {
            return Ok(Self::of_folder(stage, folder));
        }
        Ok(Self {
            stage,
            kind: Kind::Image(name, (stage.load)(&origin)?.image),
            mounted: OnceCell::new(),
        })
    }

    pub fn of_folder(stage: &'a Stage<'a, 'b>, folder: &str) -> Self {
        Self {
            stage,
            kind: Kind::Folder(folder.into()),
            mounted: OnceCell::new(),
        }
    }

    /// Returns the root of a view whose changes are discarded. Of a folder, it may have only the first call's path.
    pub fn mount(&self, path: &str) -> Result<&Path> {
        if let Some((root, _)) = self.mounted.get() {
            return Ok(root);
        }
        let layers = match &self.kind {
            Kind::Image(_, image) => self.stage.build.layers(*image)?,
            Kind::Folder(folder) => vec![self.tree(folder, path)?.root.clone()],
        };
        let scratch = self.stage.build.workspace.scratch()?;
        let root = scratch.mount_layers(&layers)?;
        Ok(&self.mounted.get_or_init(|| (root, scratch)).0)
    }

    /// Returns the files of a path or pattern. Only a pattern may match nothing.
    pub fn select(&self, Pattern { text, is_deep }: Pattern<'_>) -> Result<Vec<Selected>> {
        let found = match &self.kind {
            Kind::Image(..) => files::select(self.mount(text)?, text, is_deep)?,
            Kind::Folder(folder) => files::select(&self.tree(folder, text)?.root, text, is_deep)?,
        };
        if !found.is_empty() || dockerfile::Glob::has_wildcards(text) {
            return Ok(found);
        }
        let problem = match &self.kind {
            Kind::Image(name, _) => {
                format!("{text} does not exist in {name}; paths of --from start at its root")
            }
            Kind::Folder(folder) if folder == CONTEXT_FOLDER => {
                format!("{text} is not in the build context; check the path and .dockerignore")
            }
            Kind::Folder(folder) => {
                format!("{text} is not in the context {folder}; check the path and .dockerignore")
            }
        };
        Err(problem.into())
    }

    /// Returns the digest of the selected files, in hex digits.
    pub fn digest(&self, pattern: Pattern<'_>, ignore: &Ignore) -> Result<String> {
        let digest = match &self.kind {
            Kind::Image(_, image) => {
                let key = key(&(image.map(|id| id.hex()), pattern, ignore));
                let compute = || files::digest(&self.select(pattern)?, ignore, &|_| None);
                self.stage.build.workspace.digest(key, compute)?
            }
            Kind::Folder(folder) => {
                let tree = self.tree(folder, pattern.text)?;
                let compute =
                    || files::digest(&self.select(pattern)?, ignore, &|path| tree.content(path));
                match tree.version {
                    Some(version) => {
                        let key = key(&(version.hex(), pattern, ignore));
                        self.stage.build.workspace.digest(key, compute)?
                    }
                    None => compute()?,
                }
            }
        };
        Ok(digest.hex())
    }

    fn tree(&self, folder: &str, pattern: &str) -> Result<Arc<Tree>> {
        let note = |text: &str| self.stage.step.note(text);
        self.stage
            .build
            .folders
            .get(folder, &[pattern.into()], &note)
    }
}
