//! The volumes of a node that can move to a standby copy.

use super::rows::VolumeRow;
use api::model::NodeId;
use serde::Serialize;

#[derive(Serialize)]
pub struct Switch {
    pub volume: String,
    /// Host name of the standby's node.
    pub to: String,
    /// Tasks and services that use the volume.
    pub users: Vec<String>,
}

/// `targets` are the host names of the nodes that can take tasks, and `preferred` those of them on which a volume can stay.
pub fn switches(
    volumes: &[VolumeRow],
    node: NodeId,
    targets: &[&str],
    preferred: &[&str],
) -> Vec<Switch> {
    let switches = volumes.iter().filter_map(|volume| {
        let on = volume.nodes.iter().find(|on| on.id == node.to_string())?;
        // A move completes a copy that has only begun.
        let usable = on.standbys.iter().filter(|it| {
            ["ready", "copying"].contains(&&*it.state) && targets.contains(&&*it.node)
        });
        let standby = usable.max_by_key(|it| {
            (
                it.trouble.is_none(),
                preferred.contains(&&*it.node),
                it.taken_at_ms,
            )
        })?;
        (on.condition.is_none() && !on.users.is_empty()).then(|| Switch {
            volume: volume.name.clone(),
            to: standby.node.clone(),
            users: on.users.clone(),
        })
    });
    switches.collect()
}
