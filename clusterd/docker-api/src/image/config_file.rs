//! The fields of an image's config file that the API shows or sets.

use crate::protocol::{ApiError, Result};
use docker_types::{container::Config, lenient};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Fields of the file. Writing leaves the absent ones as they are.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConfigFile {
    pub created: Option<String>,
    pub author: Option<String>,
    pub comment: Option<String>,
    pub os: Option<String>,
    pub architecture: Option<String>,
    pub variant: Option<String>,
    pub docker_version: Option<String>,
    pub container: Option<String>,
    pub container_config: Option<Config>,
    pub config: Option<Config>,
    pub history: Option<Vec<HistoryEntry>>,
}

/// A step that has made the image.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HistoryEntry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty_layer: Option<bool>,
}

impl ConfigFile {
    pub fn read(file: &Value) -> Result<Self> {
        lenient::from_value(file).map_err(|error| {
            ApiError::internal(format!("the image's config file is invalid: {error}"))
        })
    }

    /// Sets the fields in a file, and then applies Dockerfile instructions such as `ENV A=1`.
    pub fn write(&self, file: &mut Value, changes: &[&str]) -> Result<()> {
        let own = serde_json::to_value(self).map_err(ApiError::internal)?;
        if let (Some(file), Value::Object(own)) = (file.as_object_mut(), own) {
            file.extend(own.into_iter().filter(|(_, value)| !value.is_null()));
        }
        builder::apply_changes(file, changes)
            .map_err(|error| ApiError::invalid(format!("invalid change: {error}")))
    }
}
