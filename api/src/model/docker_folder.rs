//! Folders of Docker that published stacks mount. A node without Docker provides its own in their place.

use std::path::Path;

/// Docker's data folder.
const DOCKER_ROOT: &str = "/var/lib/docker";

/// A folder of Docker with a content that clusterd can provide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DockerFolder {
    /// `/var/lib/docker`.
    Root,
    /// `/var/lib/docker/volumes`.
    Volumes,
    /// `/var/lib/docker/containers`.
    Containers,
}

impl DockerFolder {
    /// Returns the folder that contains `path`, and the rest of the path. Other paths below [`Self::Root`] are the user's.
    #[must_use]
    pub fn containing(path: &str) -> Option<(Self, &Path)> {
        let below = Path::new(path).strip_prefix(DOCKER_ROOT).ok()?;
        if below.as_os_str().is_empty() {
            return Some((Self::Root, below));
        }
        [(Self::Volumes, "volumes"), (Self::Containers, "containers")]
            .into_iter()
            .find_map(|(folder, name)| Some((folder, below.strip_prefix(name).ok()?)))
    }

    /// Returns the folder at exactly this path.
    #[must_use]
    pub fn at(path: &str) -> Option<Self> {
        let (folder, rest) = Self::containing(path)?;
        rest.as_os_str().is_empty().then_some(folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dockers_own_folders_are_recognised() {
        for (path, folder) in [
            ("/var/lib/docker/", Some(DockerFolder::Root)),
            ("/var/lib/docker/volumes", Some(DockerFolder::Volumes)),
            (
                "/var/lib//docker/containers/",
                Some(DockerFolder::Containers),
            ),
            ("/var/lib/docker/volumes/db/_data", None),
            ("/var/lib/docker/mine", None),
            ("/var/lib/docker-data", None),
        ] {
            assert_eq!(DockerFolder::at(path), folder, "{path}");
        }
        assert_eq!(
            DockerFolder::containing("/var/lib/docker/volumes/db/_data"),
            Some((DockerFolder::Volumes, Path::new("db/_data")))
        );
    }
}
