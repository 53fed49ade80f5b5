//! Ends the warnings about changes of a volume that a user has intended. Pure.

use api::model::{Command, Cure, DataChange, DataChangeKind, KeptCopy, Node, NodeId, aside_origin};
use api::state::{Op, State, Stored};

/// Returns the cure that each such warning offers.
pub fn cure(volume: &str) -> Cure {
    Cure::new(
        "if this is intended, end the warning",
        Command::volume_acknowledge(volume),
    )
}

/// Returns the recorded effects on a volume that are findings.
pub fn effects<'a>(state: &'a State, volume: &str) -> impl Iterator<Item = Stored<'a, DataChange>> {
    // Nodes act on the records of files to set aside.
    (state.records::<DataChange>()).filter(move |stored| {
        stored.content.data == volume && stored.content.kind != DataChangeKind::SetAside
    })
}

/// Returns the changes that acknowledge all present warnings of this kind about a volume.
pub fn changes(state: &State, volume: &str) -> Vec<Op> {
    let mut ops = Vec::from_iter(
        effects(state, volume).map(|stored| Op::remove_record::<DataChange>(stored.name)),
    );
    if let Some(old) = state.volumes().get(volume) {
        let mut new = (**old).clone();
        new.backups
            .iter_mut()
            .for_each(|record| record.before_failover = None);
        ops.extend((new != **old).then(|| scheduler::volumes::put(new)));
    }
    for node in state.nodes().values() {
        let own = node
            .description
            .volumes
            .iter()
            .filter(|name| *name == volume || aside_origin(name) == Some(volume));
        for name in own.filter(|name| is_unused(state, node, name)) {
            ops.push(state.put_record(
                &record_name(node.id, name),
                KeptCopy {
                    node: node.id,
                    volume: name.clone(),
                },
            ));
        }
    }
    ops
}

/// Returns true if a user has acknowledged an unused copy.
pub fn is_kept(state: &State, node: NodeId, volume: &str) -> bool {
    state
        .record::<KeptCopy>(&record_name(node, volume))
        .is_some()
}

/// Removes the records of copies that are gone, or in use again.
pub fn outdated(state: &State) -> impl Iterator<Item = Op> {
    let lasts = |copy: &KeptCopy| {
        state
            .nodes()
            .get(&copy.node)
            .is_some_and(|node| is_unused(state, node, &copy.volume))
    };
    let ended = state
        .records::<KeptCopy>()
        .filter(move |stored| !lasts(stored.content));
    ended.map(|stored| Op::remove_record::<KeptCopy>(stored.name))
}

fn is_unused(state: &State, node: &Node, name: &String) -> bool {
    let is_stale = || {
        state
            .volumes()
            .get(name.as_str())
            .is_some_and(|volume| volume.is_stale(node.id))
    };
    node.description.volumes.contains(name) && (aside_origin(name).is_some() || is_stale())
}

fn record_name(node: NodeId, volume: &str) -> String {
    format!("{node} {volume}")
}
