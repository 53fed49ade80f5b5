//! Finds what the cluster loses with a node, or with a node's copy of a folder.

use super::{Effect, Found};
use crate::lookup;
use api::model::{ClusterVolume, Command, CopyState, EffectKind, NodeId, NodeState};
use api::state::{Op, State};
use api::text::few;
use scheduler::volumes::{nodes_with_other_files, observe};

pub(super) fn judge(state: &State, ops: &[Op], found: &mut Found) {
    for op in ops {
        if let Op::RemoveNode(node) = op
            && !removes_lost_node(state, ops)
            && state.nodes().len() > 1
        {
            found.effects.extend(repositories(state, *node));
        } else if let Op::PutVolume(volume) = op
            && ops.len() == 1
        {
            found.effects.extend(other_copy(state, volume));
        }
    }
}

/// Returns true if a transaction removes a node that is down. The effects of its loss are in force already.
pub(super) fn removes_lost_node(state: &State, ops: &[Op]) -> bool {
    ops.iter().any(|op| {
        matches!(op, Op::RemoveNode(id)
            if state.nodes().get(id).is_some_and(|node| node.status.state == NodeState::Down))
    })
}

fn repositories(state: &State, node: NodeId) -> impl Iterator<Item = Effect> {
    let all = state.repositories().values();
    let own = all.filter(move |repository| repository.node == Some(node));
    own.map(|repository| {
        let name = &repository.name;
        let text = format!(
            "repository {name} with all its snapshots leaves the cluster, because it is the folder {} of node {}",
            repository.location, repository.hostname
        );
        Effect::new(EffectKind::NoRepository, name, None, text).with_alternative(format!(
            "To keep it, copy that folder to another node and run {}.",
            Command::repository_move(name)
        ))
    })
}

/// Judges a folder whose copy is given up, so that its services continue with the files that another node has at that path.
fn other_copy(state: &State, next: &ClusterVolume) -> Option<Effect> {
    let mut forgotten = next
        .copies
        .iter()
        .filter(|copy| copy.state == CopyState::Forgotten)
        .peekable();
    forgotten.peek()?;
    let observed = observe(state);
    let folder = observed.volumes.get(&next.name)?;
    let left = forgotten.find(|copy| {
        folder.homes().any(|(_, node)| node == copy.node)
            && next.homes().all(|(_, node)| node != copy.node)
    })?;
    let others = nodes_with_other_files(state, folder);
    let service = observed.demand.services(&folder.name).first()?;
    if others.is_empty() {
        return None;
    }
    let names: Vec<String> = others.into_iter().map(lookup::name).collect();
    let text = format!(
        "service {} continues with the files that {} has in {}, which may be older than those on {}",
        service.spec.name,
        few(names.iter().map(String::as_str)),
        folder.name,
        left.hostname
    );
    let stack = service.spec.stack.as_deref();
    Some(Effect::new(
        EffectKind::OtherCopy,
        &folder.name,
        stack,
        text,
    ))
}
