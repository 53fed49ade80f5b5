//! Answers of the nodes to a lookup of images. Pure.

use api::model::{Node, PinnedImage};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Images that the nodes have of the requested names and ids.
#[derive(Default)]
pub struct Inventory {
    /// Images by name or id, from the nodes that may decide its meaning.
    pub images: BTreeMap<String, Vec<PinnedImage>>,
    /// Nodes by image id.
    pub holders: BTreeMap<String, Vec<Arc<Node>>>,
    /// A node that isn't down has not answered.
    pub is_partial: bool,
}

impl Inventory {
    /// Returns the image that got this name last, for one architecture or for any.
    pub fn newest(&self, name: &str, architecture: Option<&str>) -> Option<&PinnedImage> {
        let images = self.images.get(name)?.iter();
        images
            .filter(|image| architecture.is_none_or(|wanted| image.runs_on(wanted)))
            .max_by_key(|image| (image.tagged_ms, &image.id, &image.digest))
    }

    /// Returns true if neither a node nor a registry can supply the image.
    pub fn has_lost(&self, image: &PinnedImage) -> bool {
        !self.is_partial && image.digest.is_none() && !self.images.contains_key(&image.id)
    }
}
