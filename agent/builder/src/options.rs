//! Settings of a build.

use std::collections::BTreeMap;

/// Settings of a build. Has no `Debug`, because it holds secrets.
#[derive(Default)]
pub struct Options {
    /// Path of the Dockerfile in the context.
    pub dockerfile: String,
    /// Names of the image.
    pub tags: Vec<images::Reference>,
    pub args: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    /// Stage to build; absent for the last one.
    pub target: Option<String>,
    /// Platform of the image, which must be that of the node.
    pub platform: Option<String>,
    /// Content of the secrets, by id.
    pub secrets: BTreeMap<String, Vec<u8>>,
    pub no_cache: bool,
}
