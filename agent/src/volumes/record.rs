//! Properties of a volume, in a file beside its data. Volumes of version 0.1 have no such file.

use api::model::Labels;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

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
    /// Options `type`, `o` and `device` of a volume that is mounted; empty for a plain directory.
    pub driver_opts: BTreeMap<String, String>,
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
        let private = atomic_file::Options::DURABLE.mode(0o600);
        private.write(&dir.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// Removes the file.
    pub fn remove(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the driver options for messages and lists, without passwords.
    pub fn shown_options(&self) -> BTreeMap<String, String> {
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
    pub fn has_local_data(&self) -> bool {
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
