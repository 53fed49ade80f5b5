//! The files that COPY, ADD and bind mounts read.

use super::stage::{Build, Stage, key};
use crate::error::Result;
use crate::files::{self, Selected};
use crate::scratch::Scratch;
use dockerfile::Ignore;
use images::{Digest, ImageId};
use std::cell::OnceCell;
use std::path::{Path, PathBuf};

/// The build context, a stage or an image. The last two are mounted on first use.
pub(super) struct Source<'a> {
    build: &'a Build<'a>,
    /// Name and image of `--from`; absent for the context.
    from: Option<(String, Option<ImageId>)>,
    mounted: OnceCell<(PathBuf, Scratch)>,
}

impl<'a> Source<'a> {
    pub fn open(stage: &Stage<'a>, from: Option<String>) -> Result<Self> {
        let load = |name: String| -> Result<_> {
            let origin = stage.build.plan.origin(&name, stage.index)?;
            Ok((name, (stage.load)(&origin)?.image))
        };
        Ok(Self {
            build: stage.build,
            from: from.map(load).transpose()?,
            mounted: OnceCell::new(),
        })
    }

    /// Returns the root of a view whose changes are discarded.
    pub fn mount(&self) -> Result<&Path> {
        if let Some((root, _)) = self.mounted.get() {
            return Ok(root);
        }
        let layers = match &self.from {
            Some((_, image)) => self.build.layers(*image)?,
            None => vec![self.build.context.clone()],
        };
        let scratch = self.build.workspace.scratch()?;
        let root = scratch.mount_layers(&layers)?;
        Ok(&self.mounted.get_or_init(|| (root, scratch)).0)
    }

    /// Returns the files of a path or pattern. Only a pattern may match nothing.
    pub fn select(&self, pattern: &str) -> Result<Vec<Selected>> {
        let root = if self.from.is_some() {
            self.mount()?
        } else {
            &self.build.context
        };
        let found = files::select(root, pattern)?;
        if !found.is_empty() || dockerfile::Glob::has_wildcards(pattern) {
            return Ok(found);
        }
        let problem = match &self.from {
            Some((name, _)) => {
                format!("{pattern} does not exist in {name}; paths of --from start at its root")
            }
            None => {
                format!("{pattern} is not in the build context; check the path and .dockerignore")
            }
        };
        Err(problem.into())
    }

    /// Returns the digest of the selected files, in hex digits.
    pub fn digest(&self, pattern: &str, ignore: &Ignore) -> Result<String> {
        let compute = || files::digest(&self.select(pattern)?, ignore);
        let digest: Digest = match &self.from {
            Some((_, Some(image))) => self
                .build
                .workspace
                .digest(key(&(image.hex(), pattern, ignore)), compute)?,
            _ => compute()?,
        };
        Ok(digest.hex())
    }
}
