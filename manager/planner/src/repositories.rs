//! Finds backup repositories, and the nodes that can work with them.

use crate::lookup;
use crate::refusal::Refusal;
use api::message;
use api::model::{LEVEL_0_2, LEVEL_0_3, LEVEL_0_5, Node, NodeId, NodeState, Repository};
use api::proto::VolumeSnapshot;
use api::state::State;
use std::sync::Arc;

/// Returns the repository that the user has named, or else that of the volume's policy or last backup, or the only one.
pub fn repository_for(
    state: &State,
    named: &str,
    volume: &str,
    option: &str,
) -> Result<Arc<Repository>, Refusal> {
    if !named.is_empty() {
        return find(state, named);
    }
    let policy = scheduler::volumes::policies(state).remove(volume);
    let of_policy = policy.and_then(|it| Some(&it.backup.as_ref()?.repository));
    let records = state.volumes().get(volume).into_iter();
    let mut backups = records.flat_map(|it| &it.backups);
    let of_last = backups.find_map(|record| Some(&record.last.as_ref()?.repository));
    let all = state.repositories();
    let known = of_policy.or(of_last).and_then(|it| all.get(it.as_str()));
    let only = all.values().next().filter(|_| all.len() == 1);
    known.or(only).cloned().ok_or_else(|| {
        Refusal::first(match all.is_empty() {
            true => message!("the cluster has no repository"; "run {command}" => any_repository_create()),
            false => message!("choose a repository with {option}"; "see {command}" => repository_ls()),
        })
    })
}

/// Finds a repository by its name.
pub fn find(state: &State, name: &str) -> Result<Arc<Repository>, Refusal> {
    let all = state.repositories();
    all.get(name).cloned().ok_or_else(|| {
        Refusal::not_found(match lookup::nearest(name, all.keys().map(|it| &**it)) {
            Some(similar) => message!("no repository {name:?}"; "did you mean {similar:?}?"),
            None => message!("no repository {name:?}"; "see {command}" => repository_ls()),
        })
    })
}

/// Returns the name of this cluster in snapshots.
pub fn cluster_of(state: &State) -> String {
    let id = state.cluster().map(|cluster| cluster.id.to_string());
    id.unwrap_or_default()
}

/// Returns the end of the names of this cluster's series.
pub fn series_suffix(state: &State) -> String {
    let cluster = state.cluster();
    cluster.map_or_else(String::new, |it| it.recovery.series_suffix())
}

/// Returns the number of restores before the cluster that has saved a snapshot, if that is this one or a predecessor.
pub fn generation(state: &State, snapshot: &VolumeSnapshot) -> Option<usize> {
    let cluster = state
        .cluster()
        .filter(|it| it.id.to_string() == snapshot.cluster)?;
    cluster.recovery.generation(snapshot.restored_at)
}

/// Returns a node that can work with repositories now.
pub fn able_node(state: &State, id: NodeId) -> Result<Arc<Node>, Refusal> {
    let node = state.nodes().get(&id);
    let node = node.ok_or_else(|| Refusal::first("the node was removed"))?;
    let problem = match node.status.state {
        NodeState::Down => "is down; start it first",
        _ if node.description.level < LEVEL_0_2 => {
            "runs an earlier version; upgrade clusterd there"
        }
        _ => return Ok(node.clone()),
    };
    let name = lookup::name(node);
    Err(Refusal::first(format!("node {name} {problem}")))
}

/// Refuses a call that needs this release on a node, and on all managers.
pub fn check_release(state: &State, node: NodeId) -> Result<(), Refusal> {
    let node = able_node(state, node)?;
    let old = match node.description.level < LEVEL_0_3 {
        true => format!("node {}", lookup::name(&node)),
        false if state.level() < LEVEL_0_3 => "a manager".into(),
        false => return Ok(()),
    };
    Err(Refusal::first(format!(
        "{old} runs an earlier version; upgrade clusterd there"
    )))
}

/// Refuses work with an archive that involves a node of an earlier release. That node would ignore the log.
pub fn check_archives(
    state: &State,
    nodes: impl IntoIterator<Item = NodeId>,
) -> Result<(), Refusal> {
    let mut nodes = nodes.into_iter().filter_map(|id| state.nodes().get(&id));
    nodes.find(|node| node.description.level < LEVEL_0_5).map_or(Ok(()), |node| {
        Err(Refusal::first(message!("node {} runs a version without point_in_time", lookup::name(node); "upgrade clusterd there")))
    })
}

/// Returns the node that has a repository's folder, or `None` if all nodes reach the location.
pub fn holder(state: &State, repository: &Repository) -> Result<Option<Arc<Node>>, Refusal> {
    let Some(id) = repository.node else {
        return Ok(None);
    };
    let Repository { name, hostname, .. } = repository;
    let found = able_node(state, id).map_err(|refusal| {
        Refusal::first(match state.nodes().contains_key(&id) {
            true => refusal.text.after(format_args!(
                "repository {name} is a folder of node {hostname}: "
            )),
            false => message!(
                "repository {name} is a folder of node {hostname}, which was removed";
                "name the node that has the folder now with {command}" => repository_move(&name)
            ),
        })
    });
    found.map(Some)
}
