//! The option `--node` of the image commands.

use crate::client::Client;
use crate::engine::Engine;

#[derive(Debug, clap::Args)]
pub struct NodeArg {
    /// Hostname or id of the node [default: this node]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

impl NodeArg {
    pub fn is_set(&self) -> bool {
        self.node.is_some()
    }

    pub fn name(&self) -> Option<&str> {
        self.node.as_deref()
    }

    pub fn engine(&self, client: &Client) -> Engine {
        client.engine(self.node.as_deref())
    }
}
