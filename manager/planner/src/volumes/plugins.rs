//! Remarks of a deploy about volumes of plugins. Pure.

use crate::lookup;
use api::model::{Message, MountSource, Service, plugin_name};
use api::state::State;
use api::{message, warning};
use scheduler::volumes::is_shared_by_plugin;

/// Returns the remarks about plugins that nodes lack, and about those whose volumes hold a task.
pub(super) fn notes(state: &State, service: &Service) -> Vec<Message> {
    let (name, template) = (&service.spec.name, &service.spec.template);
    let mut notes = Vec::new();
    for mount in template.plugin_mounts() {
        let MountSource::Volume(volume) = &mount.source else {
            continue;
        };
        let plugin = plugin_name(&mount.options.driver);
        let nodes = state.nodes().values();
        let nodes: Vec<String> = nodes
            .filter(|node| node.description.volume_plugins.contains_key(plugin))
            .map(|node| lookup::name(node))
            .collect();
        if nodes.is_empty() {
            notes.push(warning!(
                "no node has the volume plugin {plugin}, so the tasks of service {name} wait for one with \
                 /run/docker/plugins/{plugin}.sock";
                "without a plugin, remove the driver of volume {volume} and keep a copy on another node with x-standby"
            ));
            continue;
        }
        if nodes.len() < state.nodes().len() {
            notes.push(message!(
                "service {name}: its tasks run only on nodes with the volume plugin {plugin}: {}",
                nodes.join(", ")
            ));
        }
        let is_held = service.spec.mode.replicas().is_some() && !template.placement.ignore_volumes;
        if is_held && !is_shared_by_plugin(state, mount) {
            notes.push(message!(
                "service {name}: each task stays on the node that has volume {volume}, because the plugin {plugin} has the scope local";
                "if all nodes reach the same files, give the volume `x-shared: true`"
            ));
        }
    }
    notes
}
