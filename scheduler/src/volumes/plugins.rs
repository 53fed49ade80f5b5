//! Volumes of plugins.
//!
//! A plugin with the scope `local` may keep its files on the node, so its volumes hold their tasks like others. The scope
//! `global`, or the user's label, frees them.

use super::{SlotRef, forget_cure};
use api::message;
use api::model::{Message, Mount, Node, SHARED_LABEL, has_shared_label, plugin_name};
use api::state::State;

/// Returns true if a mount names a plugin that gives each node the same files.
#[must_use]
pub fn is_shared_by_plugin(state: &State, mount: &Mount) -> bool {
    if !mount.has_plugin() {
        return false;
    }
    let name = plugin_name(&mount.options.driver);
    let nodes = state.nodes().values();
    let mut plugins = nodes
        .filter_map(|node| node.description.volume_plugins.get(name))
        .peekable();
    has_shared_label(&mount.options.labels)
        || (plugins.peek().is_some() && plugins.all(|plugin| plugin.is_global))
}

/// Returns the plugin that a node reports for a volume, unless another node has a plain volume of that name.
#[must_use]
pub fn reported_plugin<'a>(state: &'a State, name: &str) -> Option<&'a str> {
    let known = || state.nodes().values().map(|node| &node.description);
    let plugin = known().find_map(|node| node.plugin_volumes.get(name))?;
    let has_plain = known().any(|node| {
        !node.plugin_volumes.contains_key(name) && node.volumes.iter().any(|other| other == name)
    });
    (!has_plain).then_some(plugin.as_str())
}

/// Returns the [`reported_plugin`] of a volume. Before any node has the volume, returns the one that a service names.
#[must_use]
pub fn plugin_of<'a>(state: &'a State, name: &str) -> Option<&'a str> {
    let known = || state.nodes().values().map(|node| &node.description);
    if let Some(plugin) = reported_plugin(state, name) {
        return Some(plugin);
    }
    if known().any(|node| node.volumes.iter().any(|other| other == name)) {
        return None;
    }
    let services = state.services().values();
    let data = services
        .flat_map(|service| SlotRef::new(service, 1).sources())
        .find(|data| data.name == name && data.mount.has_plugin())?;
    Some(plugin_name(&data.mount.options.driver))
}

/// Returns the reason why clusterd doesn't move, export or otherwise copy a volume, if it is a plugin's.
#[must_use]
pub fn plugin_refusal(state: &State, name: &str) -> Option<Message> {
    Some(refusal(plugin_of(state, name)?, name))
}

/// Returns the reason why clusterd doesn't read or write a node's copy of a volume, if that copy is a plugin's.
#[must_use]
pub fn plugin_refusal_on(node: &Node, name: &str) -> Option<Message> {
    Some(refusal(node.description.plugin_volumes.get(name)?, name))
}

fn refusal(plugin: &str, name: &str) -> Message {
    message!(
        "the plugin {plugin} keeps the files of volume {name}, so clusterd doesn't copy them";
        "use the tools of that storage, or a container that mounts the volume"
    )
}

/// Returns the message of a task that a plugin's volume holds to a node that can't run it. `clause` is the reason.
#[must_use]
pub fn waits_for_plugin(
    state: &State,
    hostname: &str,
    clause: &str,
    name: &str,
) -> Option<Message> {
    let plugin = plugin_of(state, name)?;
    Some(message!(
        "waits for {hostname}, which {clause} and may have the data of volume {name}, because the plugin {plugin} has the scope local";
        "if all nodes reach the same files, give the volume `x-shared: true` or the label {SHARED_LABEL}=true";
        "otherwise wait,"
    ).or(forget_cure(name)))
}
