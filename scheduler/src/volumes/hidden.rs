//! Data that looks like part of a named volume, and isn't.
//!
//! Earlier releases gave an image's `VOLUME` a volume without a name, also below a named one. The slot's next task moves
//! those files into the named volume. Until then, no backup, move or standby has them.

use super::last_users;
use api::message;
use api::model::{LEVEL_0_3, Message, NodeId, Service, TaskState, covering_volume};
use api::state::State;

/// Returns cause and cure if the last task of one of these services on a node has such data.
pub fn hidden_data<'a>(
    state: &'a State,
    services: impl IntoIterator<Item = &'a Service>,
    node: NodeId,
) -> Option<Message> {
    let known = &state.nodes().get(&node)?.description;
    let has_run = |task: &api::model::Task| {
        (TaskState::Running..=TaskState::Failed).contains(&task.status.state)
    };
    let tasks = (services.into_iter()).flat_map(|service| last_users(state, service, has_run));
    tasks.filter(|it| it.node == Some(node)).find_map(|task| {
        let mounts = &state.template(task)?.container.mounts;
        let mut paths = task.status.slot_data.iter();
        let (path, (_, name)) = paths.find_map(|it| Some((it, covering_volume(mounts, it)?)))?;
        if known.plugin_volumes.contains_key(name) || known.shares.iter().any(|it| it == name) {
            return None;
        }
        let service = &task.service_name;
        let upgrade = match known.feature_level() < LEVEL_0_3 {
            true => format!("upgrade clusterd on node {}, then ", known.hostname),
            false => String::new(),
        };
        Some(message!(
            "the files of service {service} at {path} are outside volume {name}, because its image declares that path as a volume";
            "{upgrade}run {command}, which moves them into it" => service_restart(&service)
        ))
    })
}
