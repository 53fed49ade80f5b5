//! Secrets and configs: data that the managers store and that tasks see as files.
//!
//! Both are a [`Payload`]. Its kind determines who may read it, its size limit and the default path of its file. The data
//! of a payload never changes. A stack deployed with new data gets a new version with the same name, and running tasks
//! keep the version that they started with.

use super::{Labels, Meta, PayloadId};
use crate::wire::Proto;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroizing;

/// A secret or a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct Payload {
    /// Id, unique in the cluster.
    pub id: PayloadId,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// Version, from 1, for a payload of a stack. 0 for a payload created by a command, whose name has one version only.
    pub version: u32,
    /// Name and content, as the user gave them.
    pub spec: PayloadSpec,
}

/// Name and content of a secret or a config, as the user gave them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct PayloadSpec {
    /// Secret or config.
    pub kind: PayloadKind,
    /// Name: `STACK_NAME` for a payload of a stack. Versions of the same kind and name belong to the same stack.
    pub name: String,
    /// Stack that the payload belongs to.
    pub stack: Option<String>,
    /// Labels.
    pub labels: Labels,
    /// Content.
    pub data: PayloadData,
    /// The content is a template, which each task's node expands; see [`crate::content_template`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_template: bool,
}

impl PayloadSpec {
    /// Returns the kind and the name, by which users refer to it.
    #[must_use]
    pub fn key(&self) -> PayloadKey {
        PayloadKey {
            kind: self.kind,
            name: self.name.clone(),
        }
    }
}

/// Kind of a [`Payload`].
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "lowercase")]
pub enum PayloadKind {
    /// Readable only by the tasks that use it.
    #[default]
    Secret,
    /// Readable by users too.
    Config,
}

impl PayloadKind {
    /// Returns the name, as in commands and messages.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// Returns the maximum size in bytes, the same as Swarm's.
    #[must_use]
    pub fn limit(self) -> usize {
        match self {
            Self::Secret => 500 << 10,
            Self::Config => 1000 << 10,
        }
    }

    /// Returns an error message if content of this size is invalid.
    #[must_use]
    pub fn size_problem(self, bytes: usize) -> Option<String> {
        match bytes {
            0 => Some("the content is empty".into()),
            _ if bytes > self.limit() => Some(format!(
                "the content has {bytes} bytes, but the limit for a {} is {}",
                self.as_str(),
                self.limit()
            )),
            _ => None,
        }
    }

    /// Returns the path in the container for a file with this name. An absolute path stays as it is.
    #[must_use]
    pub fn target(self, name: &str) -> String {
        match self {
            _ if name.starts_with('/') => name.into(),
            Self::Secret => format!("/run/secrets/{name}"),
            Self::Config => format!("/{name}"),
        }
    }
}

impl fmt::Display for PayloadKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Maximum total size in bytes of a stack's secrets and configs, because a deploy is one transaction.
pub const STACK_DATA_MAX: usize = 6 << 20;
/// Maximum total size in bytes of a cluster's secrets and configs, because new managers receive them in a snapshot.
pub const ALL_DATA_MAX: usize = 512 << 20;

/// Returns an error message with the largest secrets and configs if their total size is too large for one deploy.
#[must_use]
pub fn too_much_data(own: &[PayloadSpec]) -> Option<String> {
    let size = |spec: &PayloadSpec| spec.data.as_bytes().len();
    let total: usize = own.iter().map(size).sum();
    if total <= STACK_DATA_MAX {
        return None;
    }
    let mut largest: Vec<&PayloadSpec> = own.iter().collect();
    largest.sort_by_key(|spec| std::cmp::Reverse(size(spec)));
    let largest: Vec<String> = largest
        .iter()
        .take(3)
        .map(|spec| format!("{} ({} bytes)", spec.key(), size(spec)))
        .collect();
    Some(format!(
        "secrets and configs have {total} bytes in total, but the limit for one deploy is {STACK_DATA_MAX}; the \
         largest are {}",
        largest.join(", ")
    ))
}

/// Kind and name, by which users refer to a secret or a config.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct PayloadKey {
    /// Secret or config.
    pub kind: PayloadKind,
    /// Full name.
    pub name: String,
}

impl fmt::Display for PayloadKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// File in a container whose content is a secret or a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct PayloadFile {
    /// The secret or config.
    pub source: PayloadKey,
    /// Absolute path in the container.
    pub target: String,
    /// User id of the owner.
    pub uid: u32,
    /// Group id of the owner.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

/// Default permission bits of a [`PayloadFile`], the same as Swarm's.
pub const FILE_MODE: u32 = 0o444;

/// [`PayloadFile`] together with the version that its name had at the last change of the service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct PayloadRef {
    /// Id of this version.
    #[serde(rename = "blob")]
    pub payload: PayloadId,
    /// The file.
    pub file: PayloadFile,
    /// Present if the content is a template. Set by the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub templating: Option<Templating>,
}

/// Values for the template of a secret or a config that a node doesn't have otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Templating {
    /// Labels of the service if the template reads them. A change of them replaces the tasks.
    pub service_labels: Labels,
}

/// Content of a secret or a config. Clones share the memory, which is wiped after the last one is dropped. Neither
/// `Debug` nor JSON shows the content.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PayloadData(Arc<Zeroizing<Vec<u8>>>);

impl PayloadData {
    /// Returns the content.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for PayloadData {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(Zeroizing::new(bytes)))
    }
}

impl fmt::Debug for PayloadData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PayloadData({} bytes)", self.0.len())
    }
}

/// Shows the size only, because JSON output ends up in logs and tickets.
impl Serialize for PayloadData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("({} bytes)", self.0.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_and_json_hide_the_content() {
        let data = PayloadData::from(b"hunter2".to_vec());
        let spec = PayloadSpec {
            kind: PayloadKind::Secret,
            name: "password".into(),
            stack: None,
            labels: Labels::new(),
            data: data.clone(),
            is_template: false,
        };
        let shown = format!("{spec:?} {data:?}");
        let json = serde_json::to_string(&spec).unwrap();
        assert!(!shown.contains("hunter2") && shown.contains("7 bytes"));
        assert!(!json.contains("hunter2") && json.contains("7 bytes"));
    }

    #[test]
    fn the_size_limits_are_the_same_as_swarms() {
        assert_eq!(PayloadKind::Secret.size_problem(512_000), None);
        assert_eq!(PayloadKind::Config.size_problem(1_024_000), None);
        assert!(PayloadKind::Secret.size_problem(512_001).is_some());
        assert!(PayloadKind::Config.size_problem(1_024_001).is_some());
        assert!(PayloadKind::Config.size_problem(0).is_some());
    }

    #[test]
    fn the_default_paths_are_the_same_as_swarms() {
        assert_eq!(PayloadKind::Secret.target("a"), "/run/secrets/a");
        assert_eq!(PayloadKind::Config.target("a"), "/a");
        assert_eq!(PayloadKind::Secret.target("/etc/a"), "/etc/a");
    }
}
