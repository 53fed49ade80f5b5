//! Volumes whose files a plugin provides.

use super::{Labels, Mount, NodeDescription, TaskTemplate};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Label of a plugin's volume that has the same files on each node, although the plugin reports the scope `local`.
pub const SHARED_LABEL: &str = "clusterd.volume.shared";
/// Maximum number of volume plugins of a node.
pub const PLUGINS_MAX: usize = 16;

/// A volume plugin of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct VolumePlugin {
    /// The plugin reports the scope `global`: a name means the same volume on each node.
    pub is_global: bool,
}

/// Returns the value of [`super::MountOptions::driver`] for a driver that a user has named.
#[must_use]
pub fn plugin_driver(driver: &str) -> String {
    if driver == "local" { "" } else { driver }.to_owned()
}

/// Returns the name of a driver's socket. Names from Docker's registry lose their owner and tag: `rexray/ebs:1` is `ebs`.
#[must_use]
pub fn plugin_name(driver: &str) -> &str {
    let last = driver.rsplit('/').next().unwrap_or(driver);
    last.split(':').next().unwrap_or(last)
}

/// Returns true if a text can be the name of a plugin.
#[must_use]
pub fn is_plugin_driver(driver: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    driver.len() <= 255
        && driver.bytes().all(is_allowed)
        && plugin_name(driver).starts_with(|first: char| first.is_ascii_alphanumeric())
}

/// Returns true if a volume's labels have [`SHARED_LABEL`].
#[must_use]
pub fn has_shared_label(labels: &Labels) -> bool {
    labels
        .get(SHARED_LABEL)
        .is_some_and(|value| value == "true")
}

impl Mount {
    /// Returns true if the mount names a volume plugin.
    #[must_use]
    pub fn has_plugin(&self) -> bool {
        !self.options.driver.is_empty()
    }
}

impl TaskTemplate {
    /// Returns the mounts that name a volume plugin.
    pub fn plugin_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.container
            .mounts
            .iter()
            .filter(|mount| mount.has_plugin())
    }

    /// Returns the name of the first volume plugin that a node lacks.
    #[must_use]
    pub fn missing_plugin(&self, node: &NodeDescription) -> Option<&str> {
        self.plugin_mounts()
            .map(|mount| plugin_name(&mount.options.driver))
            .find(|name| !node.volume_plugins.contains_key(*name))
    }
}
