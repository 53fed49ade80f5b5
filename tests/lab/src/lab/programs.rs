//! A folder of programs for a lab whose nodes change their release.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::Result;
use tempfile::TempDir;

use crate::paths;

/// Links to the built `lab`, and to `clusterd` and `clusterctl` of any release. A node takes the current `clusterd` at its
/// next start.
#[derive(Debug)]
pub struct Programs(TempDir);

impl Programs {
    /// Links the programs in the folder `release`.
    pub fn of(release: &Path) -> Result<Self> {
        let built = paths::bin_dir()?;
        let programs = Self(tempfile::tempdir_in(&built)?);
        programs.link(&built, "lab")?;
        programs.link(release, "clusterd")?;
        programs.link(release, "clusterctl")?;
        Ok(programs)
    }

    /// Returns the folder, for [`Builder::bin_dir`](super::Builder::bin_dir).
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.0.path()
    }

    /// Replaces both programs with the built ones.
    pub fn upgrade(&self) -> Result<()> {
        self.link(&paths::bin_dir()?, "clusterd")?;
        self.link(&paths::bin_dir()?, "clusterctl")
    }

    /// Replaces one program with that in the folder `release`.
    pub fn link(&self, release: &Path, name: &str) -> Result<()> {
        let next = self.dir().join("next");
        symlink(paths::binary(release, name)?, &next)?;
        Ok(fs::rename(next, self.dir().join(name))?)
    }
}
