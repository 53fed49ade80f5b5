//! Properties of a volume, in a file beside its data. Volumes of version 0.1 have no such file.

use api::model::{Labels, has_shared_label};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Name of the file in the volume's directory.
const FILE: &str = "volume.json";

/// Label of a volume with a random name, which was created for a single container.
pub const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// Properties of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeRecord {
    /// Time of the creation in milliseconds since the epoch.
    pub created_at: i64,
    /// Labels.
    pub labels: Labels,
    /// Options of the plugin, or `type`, `o` and `device` of a volume that is mounted; empty for a plain directory.
    pub driver_opts: BTreeMap<String, String>,
    /// Name of the plugin that has the files; empty for the driver `local`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub plugin: String,
    /// The plugin has the scope `global`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_global: bool,
    /// Directory at which the plugin has last mounted the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mountpoint: Option<PathBuf>,
    /// A service has used the volume, or may have. Absent unless a task, a container or Docker's API has created or used it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_of_service: Option<bool>,
}

impl VolumeRecord {
    /// Reads the file in a volume's directory. Returns `None` if there is none.
    pub fn load(dir: &Path) -> io::Result<Option<Self>> {
        match fs::read(dir.join(FILE)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the file.
    pub fn save(&self, dir: &Path) -> io::Result<()> {
        // The options may contain the password of a share.
        let private = support::atomic_file::Options::DURABLE.mode(0o600);
        private.write(&dir.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// Removes the file.
    pub fn remove(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns true if a plugin has the volume's files.
    pub fn has_plugin(&self) -> bool {
        !self.plugin.is_empty()
    }

    /// Returns the name of the driver.
    pub fn driver(&self) -> &str {
        if self.has_plugin() {
            &self.plugin
        } else {
            "local"
        }
    }

    /// Returns true for a directory of the node that is no device or share.
    pub fn is_plain(&self) -> bool {
        !self.has_plugin() && self.driver_opts.is_empty()
    }

    /// Returns true for a network file system, and for a volume whose plugin gives each node the same files.
    pub fn is_share(&self) -> bool {
        let kind = self.driver_opts.get("type");
        match self.has_plugin() {
            true => !self.has_local_data(),
            false => kind.is_some_and(|kind| super::paths::SHARED_TYPES.contains(&kind.as_str())),
        }
    }

    /// Returns true for a volume with a random name.
    pub fn is_anonymous(&self) -> bool {
        self.labels.contains_key(ANONYMOUS_LABEL)
    }

    /// Returns true unless only single containers have used the volume.
    pub fn may_be_of_service(&self) -> bool {
        self.is_of_service.unwrap_or(!self.is_anonymous())
    }

    /// Returns the driver options for messages and lists, without passwords. Any option of a plugin may contain one.
    pub fn shown_options(&self) -> BTreeMap<String, String> {
        if self.has_plugin() {
            let keys = self.driver_opts.keys();
            return keys.map(|key| (key.clone(), "***".to_owned())).collect();
        }
        let hide = |option: &str| match option.split_once('=') {
            Some((key @ ("password" | "pass"), _)) => format!("{key}=***"),
            _ => option.to_owned(),
        };
        let shown = self.driver_opts.iter().map(|(key, value)| {
            let value: Vec<String> = value.split(',').map(hide).collect();
            (key.clone(), value.join(","))
        });
        shown.collect()
    }

    /// Returns true if the volume's files are on a disk of this node, unlike those of a network file system or in memory.
    /// A plugin with the scope `local` may keep them there.
    pub fn has_local_data(&self) -> bool {
        if self.has_plugin() {
            return !self.is_global && !has_shared_label(&self.labels);
        }
        let kind = self.driver_opts.get("type").map_or("", String::as_str);
        self.driver_opts.is_empty() || matches!(kind, "btrfs" | "ext3" | "ext4" | "xfs" | "zfs")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_shown() {
        let record = VolumeRecord {
            driver_opts: [("o".to_owned(), "username=a,password=b,rw".to_owned())].into(),
            ..VolumeRecord::default()
        };
        assert_eq!(record.shown_options()["o"], "username=a,password=***,rw");
    }
}
