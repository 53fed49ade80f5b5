//! Finds the copies of volumes that users name, and describes what a change does to them.

pub mod bin;
pub mod external;
pub mod moves;
pub mod needed;
pub mod notes;
mod plugins;

use crate::lookup;
use crate::refusal::Refusal;
use api::model::{ClusterVolume, LEVEL_0_2_PRE, Role, VolumeCopy, data_title};
use api::state::State;

/// Refuses a call that a manager of an earlier release couldn't follow.
pub fn check_level(state: &State) -> Result<(), Refusal> {
    if state.level() >= LEVEL_0_2_PRE {
        return Ok(());
    }
    let mut managers = state
        .nodes()
        .values()
        .filter(|node| [node.cert.role, node.spec.role].contains(&Role::Manager));
    Err(Refusal::first(
        match managers.find(|node| node.description.level < LEVEL_0_2_PRE) {
            Some(old) => format!(
                "manager {} runs an earlier version; upgrade clusterd there",
                lookup::name(old)
            ),
            None => "the managers are completing their upgrade; try again".into(),
        },
    ))
}

/// Refuses to copy the files of a plugin's volume.
pub fn refuse_plugin(state: &State, name: &str) -> Result<(), Refusal> {
    scheduler::volumes::plugin_refusal(state, name).map_or(Ok(()), |text| Err(Refusal::first(text)))
}

/// Returns the copy on the node that the user has named with `option`. Without a node, returns the only one in use.
pub fn choose<'v>(
    volume: &'v ClusterVolume,
    node: &str,
    option: &str,
) -> Result<&'v VolumeCopy, Refusal> {
    let title = data_title(&volume.name);
    let mut copies: Vec<&VolumeCopy> = volume
        .copies
        .iter()
        .filter(|copy| !copy.state.is_transient())
        .collect();
    let hostnames = |copies: &[&VolumeCopy]| {
        copies
            .iter()
            .map(|copy| copy.hostname.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let all = hostnames(&copies);
    let is_named = copies.iter().any(|copy| copy.hostname == node);
    copies.retain(|copy| {
        if is_named {
            copy.hostname == node
        } else {
            copy.node.to_string().starts_with(node)
        }
    });
    let is_current = |copy: &&VolumeCopy| copy.state.holds_data() && !volume.is_stale(copy.node);
    if copies.iter().any(is_current) {
        copies.retain(is_current);
    }
    match copies.as_slice() {
        [copy] => Ok(copy),
        [] => Err(Refusal::not_found(format!(
            "{title} is not on node {node}, but on {all}"
        ))),
        several => Err(Refusal::first(format!(
            "{title} is on {} nodes, each with its own files: {}; choose one with {option}",
            several.len(),
            hostnames(several)
        ))),
    }
}
