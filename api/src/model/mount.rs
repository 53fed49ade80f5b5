//! Volumes and other file systems in containers.

use super::{Labels, TaskTemplate};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A volume or a path of the node, mounted in the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Mount {
    /// Volume or path that is mounted.
    pub source: MountSource,
    /// Absolute path in the container.
    pub target: String,
    /// Mounts without write access.
    pub read_only: bool,
    /// Further settings.
    #[serde(default, skip_serializing_if = "MountOptions::is_default")]
    #[proto(default)]
    pub options: MountOptions,
}

/// Folders with the devices, sockets and state of a running system.
const SYSTEM_PATHS: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];

/// Returns true for a path of the node that holds no data of a service, such as a socket.
#[must_use]
pub fn is_system_path(path: &str) -> bool {
    let mut folders = SYSTEM_PATHS.iter();
    path == "/"
        || path.ends_with(".sock")
        || folders.any(|folder| std::path::Path::new(path).starts_with(folder))
}

impl Mount {
    /// Returns true if this mount has the source of another one, and at least its access.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.source == other.source && (other.read_only || !self.read_only)
    }

    /// Returns true if a task can change files here that outlast it.
    #[must_use]
    pub fn is_writable_data(&self) -> bool {
        !self.read_only
            && match &self.source {
                MountSource::Volume(_) | MountSource::Anonymous => true,
                MountSource::Bind(path) => {
                    self.project_kind() != ProjectKind::Copied && !is_system_path(path)
                }
                MountSource::Tmpfs(_) => false,
            }
    }
}

/// Returns the mount and the name of the writable, plain volume that has a path of the container below its root. An image's
/// `VOLUME` at such a path gets no volume of its own, because backups and moves would leave that out.
#[must_use]
pub fn covering_volume<'m>(mounts: &'m [Mount], path: &str) -> Option<(&'m Mount, &'m str)> {
    let path = std::path::Path::new(path);
    let above = mounts.iter().filter(|it| path.starts_with(&it.target));
    let nearest = above.max_by_key(|it| it.target.trim_end_matches('/').len())?;
    let MountSource::Volume(name) = &nearest.source else {
        return None;
    };
    let options = &nearest.options;
    let is_plain =
        options.subpath.is_none() && options.driver_opts.is_empty() && !nearest.has_plugin();
    let is_below = path != std::path::Path::new(&nearest.target);
    (is_plain && is_below && !nearest.read_only).then_some((nearest, name))
}

/// Source of a [`Mount`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MountSource {
    /// Named volume of the node, created on first use.
    Volume(String),
    /// Unnamed volume, which the slot's next task on the same node gets.
    Anonymous,
    /// Absolute path on the node.
    Bind(String),
    /// Files in memory, which are lost when the container ends. Holds mount options such as `size=64m`.
    Tmpfs(Vec<String>),
}

impl MountSource {
    /// Returns the name of a volume or the path of a bind, which several services can mount.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Volume(name) | Self::Bind(name) => Some(name),
            Self::Anonymous | Self::Tmpfs(_) => None,
        }
    }
}

/// Settings of a [`Mount`] that most mounts don't have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct MountOptions {
    /// Mounts this path inside the volume instead of all of it.
    pub subpath: Option<String>,
    /// Leaves a new volume empty instead of copying the image's files into it.
    pub no_copy: bool,
    /// Mount propagation of a bind, such as `rshared`; absent for `rslave`.
    pub propagation: Option<String>,
    /// Creates the directory of a bind if it doesn't exist.
    pub create_source: bool,
    /// Labels of a volume that the mount creates.
    pub labels: Labels,
    /// Volume plugin, as the user named it; empty for the driver `local`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub driver: String,
    /// Options of a new volume. Those of the driver `local` are `type`, `o` and `device`, as for `mount`.
    pub driver_opts: BTreeMap<String, String>,
    /// Present if the source of a bind is relative to a Compose file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectPath>,
}

impl MountOptions {
    /// Returns true if no option is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Maximum size in bytes of the archive of one [`ProjectPath`].
pub const PROJECT_BYTES_MAX: u64 = 100_000_000;
/// Name of the top entry in such an archive.
pub const PROJECT_ROOT: &str = "files";

/// A file or folder beside a Compose file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct ProjectPath {
    /// Path from the folder of the first Compose file, such as `./nginx.conf`.
    pub written: String,
    /// Behaviour on a node that lacks the path.
    pub kind: ProjectKind,
    /// Digest of the content that the client has uploaded, as 64 hexadecimal digits.
    pub digest: Option<String>,
    /// Full path of the data folder that contains this one. It holds the task, and `digest` is its content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

/// Behaviour of a [`ProjectPath`] on a node that lacks it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "kebab-case")]
pub enum ProjectKind {
    /// The client has not read the path. It behaves like an absolute one.
    #[default]
    Unread,
    /// The node mounts a copy of the uploaded content.
    Copied,
    /// A service writes the folder. The first node creates it, with the uploaded content if there is any.
    Data,
    /// The content can't be uploaded, so the node runs no such task.
    InPlace,
    /// The same for a folder that a service writes.
    DataInPlace,
}

impl ProjectKind {
    /// Returns true if a service writes the folder.
    #[must_use]
    pub fn is_data(self) -> bool {
        matches!(self, Self::Data | Self::DataInPlace)
    }

    /// Returns true if tasks run only on nodes that have the path.
    #[must_use]
    pub fn is_in_place(self) -> bool {
        matches!(self, Self::InPlace | Self::DataInPlace)
    }
}

/// Returns true if a text has the form of [`ProjectPath::digest`].
#[must_use]
pub fn is_project_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Mount {
    /// Returns the source of a bind, or the project's data folder that contains it.
    #[must_use]
    pub fn bind_root(&self) -> Option<&str> {
        let MountSource::Bind(path) = &self.source else {
            return None;
        };
        Some(
            self.options
                .project
                .as_ref()
                .and_then(|project| project.root.as_ref())
                .unwrap_or(path),
        )
    }

    /// Returns the name under which a policy for this mount's data is stored: that of a volume, or the path of a bind.
    #[must_use]
    pub fn policy_name(&self) -> Option<&str> {
        match &self.source {
            MountSource::Volume(name) => Some(name),
            MountSource::Bind(_) => self.bind_root(),
            MountSource::Anonymous | MountSource::Tmpfs(_) => None,
        }
    }

    /// Returns the source of a single project file that the container may write to. The first write makes it a *data file*:
    /// it then stays on its node, and no deploy or rollback replaces it.
    #[must_use]
    pub fn writable_project_file(&self) -> Option<&str> {
        if self.read_only || self.project_kind() != ProjectKind::Copied {
            return None;
        }
        self.bind_root()
    }

    /// Returns the behaviour of a bind on a node that lacks its source.
    #[must_use]
    pub fn project_kind(&self) -> ProjectKind {
        let project = self.options.project.as_ref();
        project.map(|project| project.kind).unwrap_or_default()
    }
}

impl TaskTemplate {
    /// Returns the digests of the uploaded project files that the container mounts.
    pub fn project_digests(&self) -> impl Iterator<Item = &str> {
        let mounts = self.container.mounts.iter();
        mounts.filter_map(|mount| mount.options.project.as_ref()?.digest.as_deref())
    }
}

/// Returns the remark of a deploy about a path whose files stay on the node of each task.
#[must_use]
pub fn slot_data_note(service: &str, target: &str) -> String {
    format!(
        "service {service}: writes to {target} reach the next task only on the same node; only a named volume keeps a task \
         to its node"
    )
}

/// Returns true if the name of a path suggests a single file. A bind of a missing one becomes an empty folder, as under Docker.
#[must_use]
pub fn looks_like_file(path: &str) -> bool {
    const EXTENSIONS: [&str; 16] = [
        "cfg", "cnf", "conf", "crt", "db", "env", "ini", "json", "key", "pem", "sqlite", "toml",
        "txt", "xml", "yaml", "yml",
    ];
    path.rsplit_once('.')
        .is_some_and(|(_, extension)| EXTENSIONS.contains(&extension))
}
