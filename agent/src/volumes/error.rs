//! Errors of volumes and binds.

use api::message;
use api::model::Message;
use std::io;
use std::path::PathBuf;
use tonic::Code;

/// Reason why a volume or bind can't be mounted, inspected or removed.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// The volume's name is invalid.
    #[error(
        "volume {0:?}: a name consists of letters, digits, -, _ and ., and begins with a letter or a digit"
    )]
    Name(String),
    /// The source of a bind doesn't exist.
    #[error("bind mount: {0} does not exist on this node; create it, or use a named volume")]
    NoBindSource(String),
    /// The source of a bind would have to be created among the files of an installed Docker.
    #[error(
        "bind mount: {0} does not exist, and clusterd provides it only on a node without Docker; uninstall Docker's daemon there"
    )]
    DockerFolder(String),
    /// The path inside the volume doesn't exist.
    #[error(
        "volume {volume} has no directory {subpath:?}, which the mount at {target} uses as subpath; create it in the volume first"
    )]
    NoSubpath {
        /// Name of the volume.
        volume: String,
        /// Path inside the volume.
        subpath: String,
        /// Path in the container.
        target: String,
    },
    /// The propagation of a bind is unknown.
    #[error(
        "bind mount {path}: unknown propagation {propagation:?}; use private, rprivate, shared, rshared, slave or rslave"
    )]
    Propagation {
        /// Source of the bind.
        path: String,
        /// Propagation as the user wrote it.
        propagation: String,
    },
    /// A bind should be shared with the node, and the node's mount doesn't allow that.
    #[error(
        "bind mount {path}: propagation {propagation} needs a shared mount, and {mount} on this node is private; run \
         `mount --make-rshared {mount}` there"
    )]
    NotShared {
        /// Source of the bind.
        path: String,
        /// Propagation as the user wrote it.
        propagation: String,
        /// Mount point of the source's file system.
        mount: String,
    },
    /// An option of a file system in memory is invalid.
    #[error("tmpfs {target}: {problem}")]
    Tmpfs {
        /// Path in the container.
        target: String,
        /// The problem and its cure.
        problem: String,
    },
    /// The container can't have a bind at this path.
    #[error(
        "mount {0}: this path can't be replaced, because each container has its own devices there; list the devices under `devices`"
    )]
    Devices(String),
    /// The driver's options are invalid.
    #[error("volume {name}: {problem}")]
    DriverOptions {
        /// Name of the volume.
        name: String,
        /// The problem and its cure.
        problem: String,
    },
    /// The volume's device can't be mounted.
    #[error("volume {name}: can't mount {device} as {kind}: {source}{cure}")]
    Mount {
        /// Name of the volume.
        name: String,
        /// Device or share.
        device: String,
        /// Type of the file system.
        kind: String,
        /// The system's error.
        source: io::Error,
        /// Text with the cure; empty if unknown.
        cure: String,
    },
    /// The volume exists with other options.
    #[error("{}", self.message())]
    OtherOptions {
        /// Name of the volume.
        name: String,
        /// Options of the existing volume.
        existing: String,
        /// Reason why the new options can't replace them.
        reason: &'static str,
    },
    /// The volume exists with another driver.
    #[error(
        "volume {name} exists on this node with the driver {existing}; use another name, or remove the volume's users and \
         then the volume"
    )]
    OtherDriver {
        /// Name of the volume.
        name: String,
        /// Driver of the existing volume.
        existing: String,
    },
    /// A plugin's volume exists with other options.
    #[error(
        "volume {0} exists on this node with other driver options, and a plugin can't change them; use another name, or \
         remove the volume's users and then the volume"
    )]
    OtherPluginOptions(String),
    /// A call of the volume's plugin has failed.
    #[error("volume {name}: the plugin {plugin} {error}")]
    Plugin {
        /// Name of the volume.
        name: String,
        /// Name of the plugin.
        plugin: String,
        /// Error of the call.
        error: super::PluginError,
    },
    /// A plugin no longer has a volume that a service has used.
    #[error("{}", self.message())]
    LostByPlugin {
        /// Name of the volume.
        name: String,
        /// Name of the plugin.
        plugin: String,
        /// The plugin's words.
        message: String,
    },
    /// The volume's files are a plugin's.
    #[error(
        "the plugin {plugin} keeps the files of volume {name}, so clusterd doesn't copy them; use the tools of that storage"
    )]
    OfPlugin {
        /// Name of the volume.
        name: String,
        /// Name of the plugin.
        plugin: String,
    },
    /// No volume has this name.
    #[error("this node has no volume {0}")]
    NotFound(String),
    /// Tasks use the volume.
    #[error("volume {name} is in use by {users}")]
    InUse {
        /// Name of the volume.
        name: String,
        /// Names of the tasks.
        users: String,
    },
    /// A move keeps containers away from the volume.
    #[error("{}", self.message())]
    Moving(String),
    /// A volume or folder that a service has used is gone.
    #[error("{}", self.message())]
    Disappeared {
        /// Kind and name.
        title: String,
        /// Name of the volume, or path of the folder.
        name: String,
    },
    /// A container would get an empty volume, while another node has one of that name.
    #[error("{}", self.message())]
    Elsewhere {
        /// Name of the volume.
        name: String,
        /// Host name of the other node.
        node: String,
    },
    /// The volume is a device or a share.
    #[error(
        "volume {0} mounts a device or a share, so clusterd doesn't copy its files; copy them there"
    )]
    NotPlain(String),
    /// The volume's files would be replaced.
    #[error("{}", self.message())]
    HasFiles(String),
    /// A standby copy has data of another copy than the round's source.
    #[error("{}", self.message())]
    OtherSource(String),
    /// A standby copy lacks the instant that was chosen.
    #[error("the standby copy of volume {0} has changed since it was chosen; try again")]
    OtherInstant(String),
    /// The source of a round is no longer the copy that its standbys follow.
    #[error("volume {0} was emptied or replaced, so its standby copies keep their data")]
    Replaced(String),
    /// Files did not arrive completely.
    #[error("volume {name}: {source}")]
    Transfer {
        /// Name of the volume.
        name: String,
        /// Error of the stream or of a file.
        source: io::Error,
    },
    /// Something is mounted inside the volume.
    #[error("volume {name}: a file system is mounted at {path}; unmount it first")]
    HasMount {
        /// Name of the volume.
        name: String,
        /// Mount point.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("volume {name}: can't {action} {path}: {source}")]
    Io {
        /// Name of the volume.
        name: String,
        /// Verb that names the operation.
        action: &'static str,
        /// File or directory.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
}

impl From<VolumeError> for tonic::Status {
    fn from(error: VolumeError) -> Self {
        let code = match &error {
            VolumeError::Name(_) => Code::InvalidArgument,
            VolumeError::NotFound(_) => Code::NotFound,
            VolumeError::Transfer { source, .. } => return rpc::chunks::status_of(source),
            _ => Code::FailedPrecondition,
        };
        rpc::messages::refusal(code, error.message())
    }
}

impl VolumeError {
    fn message(&self) -> Message {
        match self {
            Self::OtherOptions {
                name,
                existing,
                reason,
            } => message!(
                "volume {name} exists on this node with other driver options ({existing}){reason}";
                "remove it with {command}, or use another name" => volume_rm(None, name)
            ),
            Self::LostByPlugin {
                name,
                plugin,
                message,
            } => message!(
                "the plugin {plugin} no longer finds volume {name} ({message})";
                "restore it there,";
                "or run {command} to create it again" => volume_forget(None, name)
            ),
            Self::Moving(name) => message!(
                "volume {name} is moving between nodes, is being restored, or has continued on another node";
                "see {command}" => status()
            ),
            Self::Disappeared { title, name } => message!(
                "{title} has disappeared from this node";
                "restore it,";
                "or run {command} to start without that data" => volume_forget(None, name)
            ),
            Self::Elsewhere { name, node } => message!(
                "volume {name} has its data on node {node}, and would be empty here";
                "run the container there,";
                "or create a separate volume on this node with {command}" => volume_create_here(name)
            ),
            Self::HasFiles(name) => message!(
                "volume {name} has files already";
                "use another name,";
                "or remove it first with {command}" => volume_rm(None, name)
            ),
            Self::OtherSource(name) => {
                message!("the standby copy of volume {name} has other data than the volume"; "see {command}" => status())
            }
            _ => self.to_string().into(),
        }
    }
    /// Returns true if a lack of disk space has caused the error.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Transfer { source, .. } | Self::Io { source, .. }
            if matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
    }

    /// Fails if a volume has users.
    pub(crate) fn unless_used(name: &str, users: &[String]) -> Result<(), Self> {
        match users.is_empty() {
            true => Ok(()),
            false => Err(Self::InUse {
                name: name.to_owned(),
                users: users.join(", "),
            }),
        }
    }

    /// Returns a function that wraps an I/O error.
    pub(super) fn io(
        name: &str,
        action: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let (name, path) = (name.to_owned(), path.to_owned());
        move |source| Self::Io {
            name,
            action,
            path,
            source,
        }
    }
}
