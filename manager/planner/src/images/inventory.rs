//! Answers of the nodes to a lookup of images. Pure.

use super::origin::{Trust, is_from_worker, marked, tagged_at};
use api::model::{Node, NodeId, PinnedImage, Role};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Meaning of a name on one node.
#[derive(Debug, Clone)]
pub struct Answer {
    /// Marked if the name is a worker's.
    pub image: PinnedImage,
    pub node: NodeId,
    /// False if the node has copied the name from a worker.
    pub is_own: bool,
}

impl Answer {
    pub fn new(node: &Node, name: &str, image: PinnedImage) -> Self {
        let is_own = !is_from_worker(&image);
        let image = match node.cert.role {
            Role::Manager => image,
            // The bytes are verified against the id, and nothing else.
            Role::Worker if name == image.id => PinnedImage {
                digest: None,
                tagged_ms: 0,
                ..image
            },
            Role::Worker => marked(image),
        };
        Self {
            image,
            node: node.id,
            is_own,
        }
    }

    fn counts(&self, trust: Trust) -> bool {
        !is_from_worker(&self.image)
            || trust == Trust::All
            || (trust == Trust::ManagersAnd(self.node) && self.is_own)
    }
}

/// Images that the nodes have of the requested names and ids.
#[derive(Default)]
pub struct Inventory {
    /// Answers by name or id.
    pub images: BTreeMap<String, Vec<Answer>>,
    /// Nodes by image id.
    pub holders: BTreeMap<String, Vec<Arc<Node>>>,
    /// A node that isn't down has not answered.
    pub is_partial: bool,
}

impl Inventory {
    /// Returns the image that got this name last, for one architecture or for any.
    pub fn newest(
        &self,
        name: &str,
        architecture: Option<&str>,
        trust: Trust,
    ) -> Option<&PinnedImage> {
        self.named(name, trust)
            .filter(|image| architecture.is_none_or(|wanted| image.runs_on(wanted)))
            .max_by_key(|image| (tagged_at(image), image.tagged_ms, &image.id, &image.digest))
    }

    /// Returns the images that have this name on the nodes whose word counts.
    pub fn named<'a>(
        &'a self,
        name: &str,
        trust: Trust,
    ) -> impl Iterator<Item = &'a PinnedImage> + use<'a> {
        let answers = self.images.get(name).into_iter().flatten();
        answers
            .filter(move |answer| answer.counts(trust))
            .map(|answer| &answer.image)
    }

    /// Returns true if neither a node nor a registry can supply the image.
    pub fn has_lost(&self, image: &PinnedImage) -> bool {
        !self.is_partial && image.digest.is_none() && !self.images.contains_key(&image.id)
    }
}
