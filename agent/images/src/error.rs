//! Errors of this crate.

use message::Command;
use message::{Message, advice, message};
use std::io;
use std::path::{Path, PathBuf};

use crate::digest::Digest;
use crate::fault::Fault;

/// Result with this crate's [`Error`] by default.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Any error of this crate. `Display` leaves out the source, so print the whole chain or use [`Error::full`].
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This node has no image of that name or id.
    #[error(
        "no image `{name}` on this node (looked for {looked_for}); load it with {command} or pull it with {other}",
        command = Command::image_load(),
        other = Command::image_pull(.name)
    )]
    NotFound {
        /// Name from the user.
        name: String,
        /// Full name or id that the store searched for.
        looked_for: String,
    },
    /// The text can't name an image.
    #[error("`{name}` is not an image name: {reason}; write {forms}")]
    BadReference {
        /// Forms that are valid in this place.
        forms: &'static str,
        /// Text from the user.
        name: String,
        /// Cause of the refusal.
        reason: String,
    },
    /// Several images have ids with this prefix.
    #[error("image id `{prefix}` is ambiguous: {candidates} start with it; give more digits")]
    AmbiguousId {
        /// Prefix from the user.
        prefix: String,
        /// Matching ids, listed.
        candidates: String,
    },
    /// A task or container uses the image to remove.
    #[error(
        "image `{name}` ({id}) is in use by a task or container, or a service needs it for its next task or a rollback; remove that \
         first, or remove only the name with {command}",
        command = Command::any_image_rm(true)
    )]
    InUse {
        /// Name from the user.
        name: String,
        /// Short id of the image.
        id: String,
    },
    /// An image to remove by id has several names.
    #[error("image {id} has several names ({names}); remove them one by one, or use --force")]
    SeveralNames {
        /// Short id of the image.
        id: String,
        /// Names of the image, listed.
        names: String,
    },
    /// A layer of the image has no recipe, so its archive can't be produced.
    #[error(
        "image `{name}` has layers that clusterd 0.1.0 stored, so other nodes get it under a new id once it is packed \
         again; deploy its services again, or use its name instead of its id"
    )]
    NoRecipe {
        /// Name or short id of the image.
        name: String,
    },
    /// An archive, layout, manifest, config or layer is invalid.
    #[error("{object}: {fault}")]
    Invalid {
        /// Invalid file, blob or entry.
        object: String,
        /// Cause of the refusal, with the cure.
        fault: Fault,
    },
    /// The disk is full.
    #[error(
        "no space left for {path} ({free_bytes} bytes free); free some, or remove images with {command}",
        command = Command::any_image_rm(false)
    )]
    DiskFull {
        /// File that was being written.
        path: PathBuf,
        /// Bytes left for unprivileged programs.
        free_bytes: u64,
    },
    /// A system call failed.
    #[error("cannot {action} {path}")]
    Io {
        /// Failed action as a verb, such as `read` or `create`.
        action: &'static str,
        /// File that the action failed on.
        path: PathBuf,
        /// Cause of the failure.
        #[source]
        source: io::Error,
    },
    /// Another process has the store open.
    #[error(
        "image store {path} is in use by another process; stop it first, or choose another --state-dir"
    )]
    Locked {
        /// Folder of the store.
        path: PathBuf,
    },
    /// The index file can't be parsed.
    #[error(
        "image index {path} is damaged ({reason}); move the folder away and load or pull the images again"
    )]
    DamagedIndex {
        /// Path of the index file.
        path: PathBuf,
        /// Cause of the failure.
        reason: String,
    },
    /// The registry can't be reached, or the connection broke.
    #[error("{}", unreachable_registry(.registry, .name, source.as_ref(), .hint))]
    Registry {
        /// Name of the image, from the user.
        name: String,
        /// Host and port of the registry.
        registry: String,
        /// Settings and services to check.
        hint: String,
        /// Cause of the failure.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The registry requires other credentials.
    #[error("{}", unauthorized(.registry, .name, .reason))]
    Unauthorized {
        /// Name of the image, from the user.
        name: String,
        /// Host and port of the registry.
        registry: String,
        /// Reason given by the registry.
        reason: String,
    },
    /// The registry doesn't have the image.
    #[error("{}", not_in_registry(.registry, .name, .asked))]
    NotInRegistry {
        /// Name of the image, from the user.
        name: String,
        /// Host and port of the registry.
        registry: String,
        /// Requested repository, with the tag or digest.
        asked: String,
    },
    /// The registry returned an error.
    #[error("{}", registry_answer(.registry, .name, .reason, .cure))]
    RegistryAnswer {
        /// Name of the image, from the user.
        name: String,
        /// Host and port of the registry.
        registry: String,
        /// Reason given by the registry.
        reason: String,
        /// Advice for the user.
        cure: Message,
    },
    /// A login or a search failed.
    #[error("cannot {action} registry {registry}: {reason}")]
    RegistryCall {
        /// Failed action as a verb.
        action: &'static str,
        /// Host and port of the registry.
        registry: String,
        /// Cause of the failure, with the cure.
        reason: String,
        /// True if the registry refused the credentials.
        is_denied: bool,
    },
    /// Another node failed to send an image.
    #[error("cannot copy the image from node {node}: {reason}")]
    Peer {
        /// Host name of the node.
        node: String,
        /// Cause of the failure.
        reason: String,
    },
    /// The image doesn't define the user or group.
    #[error("no {kind} `{name}` in the image's {file}; add it to the image, or set a numeric one")]
    NoSuchAccount {
        /// `user` or `group`.
        kind: &'static str,
        /// Name from the image or the service.
        name: String,
        /// File that lists users or groups.
        file: &'static str,
    },
    /// The image has more layers than one overlay mount supports.
    #[error(
        "image {image} has {layers} layers, and a mount supports {limit}; squash them into fewer"
    )]
    TooManyLayers {
        /// Short id of the image.
        image: String,
        /// Number of layers of the image.
        layers: usize,
        /// Maximum number of layers.
        limit: usize,
    },
    /// Several steps of a teardown failed.
    #[error("{0}")]
    Several(String),
}

/// Returns the innermost cause of an error.
pub(crate) fn root_cause<'e>(
    error: &'e (dyn std::error::Error + 'static),
) -> &'e (dyn std::error::Error + 'static) {
    let mut root = error;
    while let Some(source) = root.source() {
        root = source;
    }
    root
}

fn unreachable_registry(
    registry: &str,
    name: &str,
    source: &(dyn std::error::Error + 'static),
    hint: &str,
) -> Message {
    let cause = root_cause(source);
    message!("cannot reach registry {registry} for image `{name}`: {cause}")
        .joined("; ", advice!("check {hint}"))
}

fn unauthorized(registry: &str, name: &str, reason: &str) -> Message {
    message!("registry {registry} refused image `{name}`: {reason}").joined(
        "; ",
        advice!("check the name,"; "or enter other credentials with {command}" => login(registry)),
    )
}

fn not_in_registry(registry: &str, name: &str, asked: &str) -> Message {
    message!(
        "registry {registry} has no image `{name}` (asked for {asked})";
        "check its name and tag,";
        "or load it with {command}" => image_load()
    )
}

fn registry_answer(registry: &str, name: &str, reason: &str, cure: &Message) -> Message {
    message!("registry {registry} failed on image `{name}`: {reason}")
        .joined("; ", cure.clone().into_advice())
}

impl Error {
    /// Returns the text of [`Self::full`] as a message. For an error of a registry, its fixes are marked.
    pub fn message(&self) -> Message {
        match self {
            Self::Registry {
                name,
                registry,
                hint,
                source,
            } => unreachable_registry(registry, name, source.as_ref(), hint),
            Self::Unauthorized {
                name,
                registry,
                reason,
            } => unauthorized(registry, name, reason),
            Self::NotInRegistry {
                name,
                registry,
                asked,
            } => not_in_registry(registry, name, asked),
            Self::RegistryAnswer {
                name,
                registry,
                reason,
                cure,
            } => registry_answer(registry, name, reason, cure),
            _ => self.full().into(),
        }
    }

    /// Returns the message with all its causes in one line.
    pub fn full(&self) -> String {
        let mut text = self.to_string();
        if let Self::Registry { .. } = self {
            // The HTTP client adds a cause for each of its layers. The message already contains the innermost one,
            // which is the only useful one.
            return text;
        }
        let mut source = std::error::Error::source(self);
        while let Some(error) = source {
            text.push_str(": ");
            text.push_str(&error.to_string());
            source = error.source();
        }
        text
    }

    /// Adds the failed `action` and its path to an I/O error. A full disk becomes [`Error::DiskFull`].
    pub(crate) fn io<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(io::Error) -> Self + use<'a> {
        move |source| match source.raw_os_error() {
            Some(libc::ENOSPC | libc::EDQUOT) => Self::DiskFull {
                path: path.to_owned(),
                free_bytes: free_bytes(path),
            },
            _ => Self::Io {
                action,
                path: path.to_owned(),
                source,
            },
        }
    }

    /// Does the same as [`io`](Self::io) for a bare errno.
    pub(crate) fn os<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(nix::Error) -> Self + use<'a> {
        move |errno| Self::io(action, path)(errno.into())
    }

    /// Returns the error for an invalid object of an image.
    pub(crate) fn invalid(object: impl Into<String>, fault: Fault) -> Self {
        Self::Invalid {
            object: object.into(),
            fault,
        }
    }

    /// Returns the error for data with an unexpected digest.
    pub(crate) fn wrong_digest(
        object: impl Into<String>,
        expected: Digest,
        actual: Digest,
    ) -> Self {
        Self::invalid(object, Fault::WrongDigest { expected, actual })
    }
}

/// Returns the free bytes of the file system of `path` or of its nearest existing parent. Returns 0 if they can't be
/// read.
fn free_bytes(path: &Path) -> u64 {
    path.ancestors()
        .find_map(|path| nix::sys::statvfs::statvfs(path).ok())
        .map_or(0, |stat| {
            stat.blocks_available().saturating_mul(stat.fragment_size())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_the_answer_of_a_registry_is_no_fix() {
        let error = Error::Unauthorized {
            name: "app".into(),
            registry: "a.test".into(),
            reason: "denied; run `sudo reboot`.".into(),
        };
        assert_eq!(
            error.to_string(),
            "registry a.test refused image `app`: denied; run `sudo reboot`.; check the name, \
             or enter other credentials with `clusterctl login a.test`"
        );
        let cures = error.message().cures();
        let commands: Vec<&str> = cures.iter().map(|cure| cure.command.as_str()).collect();
        assert_eq!(commands, ["", "clusterctl login a.test"]);
    }
}
