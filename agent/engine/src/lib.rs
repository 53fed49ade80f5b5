//! A node's own containers, networks and volumes.

mod error;
pub mod events;
pub mod networks;

pub use error::{Error, Result};

/// The engine of a node. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    events: events::Events,
    networks: networks::Networks,
}

impl Engine {
    pub fn new(events: events::Events, networks: networks::Networks) -> Self {
        Self { events, networks }
    }

    pub fn networks(&self) -> &networks::Networks {
        &self.networks
    }

    /// Returns the events of this node.
    pub fn events(&self) -> &events::Events {
        &self.events
    }

    /// Returns the images of this node's containers and tasks.
    pub fn images_in_use(&self) -> Vec<images::ImageId> {
        Vec::new()
    }
}
