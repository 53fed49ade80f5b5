//! Binds of `/var/lib/docker` and of its folders `volumes` and `containers`, which tools such as Portainer's agent, cAdvisor
//! and log collectors mount.
//!
//! On a node without Docker, such a bind gets a folder in clusterd's state directory instead. The engine fills it. Nothing
//! is created in the node's own `/var/lib/docker`, so Docker can be installed later.

use super::directory::create_parent;
use super::error::VolumeError;
use super::local::Volumes;
use super::seed::is_empty;
use crate::container::BindMount;
use api::model::{DockerFolder, Mount, MountSource};
use std::path::{Path, PathBuf};

/// Name of the folder in the state directory. Not `docker`: the engine deletes in it, and Docker's data may be beside clusterd's.
const STAND_IN: &str = "docker-stand-in";

/// Returns true if Docker's daemon is installed. It need not run.
#[must_use]
pub fn is_docker_installed() -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| folder.join("dockerd").is_file())
}

/// Returns a notice if one of the mounts gets a folder of Docker's.
pub(crate) fn notice(mounts: &[Mount]) -> Option<String> {
    mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Bind(path) if DockerFolder::at(path).is_none() => None,
        MountSource::Bind(path) if is_docker_installed() => Some(format!(
            "{path} belongs to the Docker that is installed on this node, and lacks clusterd's volumes and containers"
        )),
        MountSource::Bind(path) if has_files(path) => Some(format!(
            "{path} has files on this node, and lacks clusterd's volumes and containers; move the files away and restart the service"
        )),
        _ => None,
    })
}

fn has_files(path: &str) -> bool {
    Path::new(path).is_file() || is_empty(Path::new(path)).is_ok_and(|empty| !empty)
}

impl Volumes {
    /// Returns the folder that stands for `/var/lib/docker`.
    #[must_use]
    pub fn docker_root(&self) -> PathBuf {
        self.dir().with_file_name(STAND_IN)
    }

    /// Returns the path that is mounted in place of one of Docker's, or `None` if the bind gets the node's path.
    #[must_use]
    pub fn docker_folder(&self, path: &str) -> Option<PathBuf> {
        let (folder, rest) = DockerFolder::containing(path).filter(|_| !is_docker_installed())?;
        let own = match folder {
            DockerFolder::Root => self.docker_root(),
            DockerFolder::Volumes => self.dir().to_owned(),
            DockerFolder::Containers => self.docker_root().join("containers"),
        };
        // The files of an uninstalled Docker stay reachable by their path.
        if has_files(path) {
            return None;
        }
        match rest.as_os_str().is_empty() {
            true => Some(own),
            false => Some(own.join(rest)).filter(|own| own.exists()),
        }
    }

    /// Returns the source for a bind of one of Docker's paths, and a further bind that belongs to it.
    ///
    /// # Errors
    /// When the folder belongs to an installed Docker and is missing, or can't be created.
    pub(super) fn open_docker_folder(
        &self,
        path: &str,
        mount: &Mount,
    ) -> Result<Option<(PathBuf, Option<BindMount>)>, VolumeError> {
        let folder = DockerFolder::at(path);
        let Some(source) = self.docker_folder(path) else {
            return match folder.is_some() && !Path::new(path).exists() {
                true => Err(VolumeError::DockerFolder(path.to_owned())),
                false => Ok(None),
            };
        };
        let root = self.docker_root();
        for dir in [self.dir(), &root.join("volumes"), &root.join("containers")] {
            create_parent("of Docker's folders", dir)?;
        }
        let volumes = (folder == Some(DockerFolder::Root)).then(|| BindMount {
            source: self.dir().to_owned(),
            target: format!("{}/volumes", mount.target.trim_end_matches('/')),
            read_only: mount.read_only,
            options: &[],
        });
        Ok(Some((source, volumes)))
    }
}
