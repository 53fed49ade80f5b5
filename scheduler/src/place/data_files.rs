//! Keeps a task on the node on which it has written to a project file. Any other node would give it the file's first content.

use api::model::{Mount, Node, Service};
use api::state::State;

/// A project file that a container has written to.
pub(super) struct DataFile<'a> {
    /// Path as the Compose file has it, such as `./app.db`.
    pub name: &'a str,
    /// One of the nodes that have it.
    pub node: &'a Node,
    /// Source of its mounts.
    source: &'a str,
}

impl<'a> DataFile<'a> {
    /// Returns the files that hold a service to their node. Several replicas aren't held, because each node has a file of its own.
    pub fn holding(state: &'a State, service: &'a Service) -> Vec<Self> {
        let template = &service.spec.template;
        if service.spec.mode.replicas() != Some(1) || template.placement.ignore_volumes {
            return Vec::new();
        }
        let mounts = template.container.mounts.iter();
        mounts.filter_map(|mount| Self::of(state, mount)).collect()
    }

    fn of(state: &'a State, mount: &'a Mount) -> Option<Self> {
        let source = mount.writable_project_file()?;
        Some(Self {
            name: &mount.options.project.as_ref()?.written,
            node: state.nodes_with_data_file(source).next()?,
            source,
        })
    }

    pub fn is_on(&self, node: &Node) -> bool {
        node.description.data_files.contains_key(self.source)
    }
}
