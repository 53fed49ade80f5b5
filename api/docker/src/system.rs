//! Bodies about a node as a whole.

use crate::container::{self, Texts};
use crate::image;
use crate::models::{BuildCache, Volume};
use serde::{Deserialize, Serialize};

/// Line of `/events`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    #[serde(rename = "Type")]
    pub kind: String,
    #[serde(rename = "Action")]
    pub action: String,
    #[serde(rename = "Actor")]
    pub actor: Actor,
    pub scope: String,
    /// Seconds since 1970.
    pub time: i64,
    #[serde(rename = "timeNano")]
    pub time_nano: i64,
    /// The action of a container or image again, for clients up to Docker 24.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The id of a container or image again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Image of a container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

/// Object of an event.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Actor {
    #[serde(rename = "ID")]
    pub id: String,
    pub attributes: Texts,
}

/// Reply of `/system/df`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DiskUsage {
    pub layers_size: u64,
    pub images: Vec<image::Summary>,
    pub containers: Vec<container::Summary>,
    pub volumes: Vec<Volume>,
    pub build_cache: Vec<BuildCache>,
}

/// Reply of `/volumes`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Volumes {
    pub volumes: Vec<Volume>,
    pub warnings: Option<Vec<String>>,
}
