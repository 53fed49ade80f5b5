//! Settings of a build.

use std::collections::BTreeMap;

/// Settings of a build. Has no `Debug`, because arguments may hold credentials.
#[derive(Default)]
pub struct Options {
    /// Path of the Dockerfile in the context, or its name in a folder of the client.
    pub dockerfile: String,
    /// Names of the image.
    pub tags: Vec<images::Reference>,
    pub args: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    /// Stage to build; absent for the last one.
    pub target: Option<String>,
    /// Platform of the image, which must be that of the node.
    pub platform: Option<String>,
    pub no_cache: NoCache,
    /// Replacements of images and stages, by name.
    pub contexts: BTreeMap<String, NamedContext>,
    /// Identifies the client's project. With it, the node keeps the received files for the next build.
    pub project: Option<String>,
    /// Builds with different scopes share no cache mounts, and no results of steps.
    pub scope: String,
}

/// Name of the client's folder with the Dockerfile.
pub(crate) const DOCKERFILE_FOLDER: &str = "dockerfile";
/// Name of the client's folder with the build context.
pub(crate) const CONTEXT_FOLDER: &str = "context";

/// Stages whose steps run even if they are in the cache.
#[derive(Default, PartialEq, Eq)]
pub enum NoCache {
    #[default]
    None,
    Stages(Vec<String>),
    All,
}

#[derive(Debug, PartialEq, Eq)]
pub enum NamedContext {
    /// Name of an image.
    Image(String),
    /// Result of another build on this node.
    Built(images::ImageId),
    /// Name of a folder of the client.
    Folder(String),
}

impl Options {
    /// Returns the context that replaces an image. `busybox` and `docker.io/library/busybox:latest` are the same name.
    pub(crate) fn context(&self, name: &str) -> Option<&NamedContext> {
        self.contexts.get(name).or_else(|| {
            let image = name.parse::<images::Reference>().ok()?;
            let is_same = |other: &str| other.parse().is_ok_and(|other| image.eq(&other));
            let mut all = self.contexts.iter();
            all.find(|(other, _)| is_same(other))
                .map(|(_, found)| found)
        })
    }

    /// Returns the client's folders that named contexts refer to.
    fn named_folders(&self) -> impl Iterator<Item = &str> {
        self.contexts.values().filter_map(|context| match context {
            NamedContext::Folder(folder) => Some(folder.as_str()),
            NamedContext::Image(_) | NamedContext::Built(_) => None,
        })
    }

    /// Returns those that arrive in the archive of the build context, if there is one.
    pub(crate) fn packed_folders(&self) -> impl Iterator<Item = &str> {
        self.named_folders().filter(|folder| {
            let number = folder.strip_prefix(dockerfile::PACKED_CONTEXT_PREFIX);
            number.is_some_and(|number| number.parse::<usize>().is_ok())
        })
    }

    pub(crate) fn uses_cache(&self, stage: &str) -> bool {
        match &self.no_cache {
            NoCache::None => true,
            NoCache::Stages(names) => !names.iter().any(|name| name.eq_ignore_ascii_case(stage)),
            NoCache::All => false,
        }
    }
}
