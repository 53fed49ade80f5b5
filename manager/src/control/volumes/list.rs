//! Named volumes: list and remove. The nodes have them; the state knows the names, also of nodes that are down.

use crate::control::Control;
use crate::statuses::reason;
use api::model::{
    Command, CopyState, MountSource, NodeId, NodeState, aside_origin, bin_origin, is_folder,
};
use api::proto::agent_client::AgentClient;
use api::proto::{
    AgentRemoveVolumeRequest, AgentVolumesRequest, ListVolumesReply, ListVolumesRequest,
    RemoveVolumeReply, RemoveVolumeRequest, SilentNode, Volume, VolumeRow,
};
use api::state::State;
use api::{advice, convert, message};
use futures_util::future::join_all;
use planner::lookup;
use planner::refusal::Refusal;
use rpc::messages::refusal;
use scheduler::volumes::{moves, observe};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Timeout of a node's list.
const LIST_BOUND: Duration = Duration::from_secs(10);
/// Timeout of a removal. Large volumes have many files.
const REMOVE_BOUND: Duration = Duration::from_secs(600);

/// User of a copy that was set aside. With it, the prunes of earlier releases keep the copy too.
fn aside_user(name: &str) -> String {
    if is_folder(name) {
        return "set aside until you delete it on its node".to_owned();
    }
    format!("set aside until {}", Command::any_volume_rm())
}

/// A node, and the volumes that it last reported.
#[derive(Debug, Clone)]
struct Place {
    node: NodeId,
    hostname: String,
    addr: String,
    is_down: bool,
    known: Vec<String>,
}

fn places(state: &State, in_bin: bool) -> Vec<Place> {
    let nodes = state.nodes().values();
    nodes
        .map(|node| Place {
            node: node.id,
            hostname: lookup::name(node),
            addr: format!("{}:{}", node.addr, node.port),
            is_down: node.status.state == NodeState::Down,
            known: if in_bin {
                &node.description.bin
            } else {
                &node.description.volumes
            }
            .clone(),
        })
        .collect()
}

fn client(control: &Control, place: &Place) -> AgentClient {
    AgentClient::new(control.local.dialer.node(&place.addr, place.node))
}

/// Returns the volumes with these names on a node, or all if there are no names, or the reason why the node doesn't answer.
async fn ask(
    control: &Control,
    place: &Place,
    names: &[String],
    in_bin: bool,
) -> Result<Vec<Volume>, String> {
    if place.is_down {
        return Err("the node is down".into());
    }
    let names = names.to_vec();
    let mut client = client(control, place);
    match timeout(
        LIST_BOUND,
        client.list_volumes(AgentVolumesRequest {
            names,
            without_sizes: false,
            in_bin,
        }),
    )
    .await
    {
        Ok(Ok(reply)) => Ok(reply.into_inner().volumes),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            Err("its clusterd is too old for this; upgrade it".into())
        }
        Ok(Err(status)) => Err(reason(&status)),
        Err(_) => Err(format!("no answer within {} s", LIST_BOUND.as_secs())),
    }
}

pub async fn list(
    control: &Control,
    request: ListVolumesRequest,
) -> Result<ListVolumesReply, Status> {
    let places = control
        .read_visible(|state| places(state, request.in_bin))
        .await?;
    let asked = places
        .iter()
        .map(|place| ask(control, place, &request.names, request.in_bin));
    let answers = join_all(asked).await;
    // Read after the answers, so that each listed volume has its users.
    let state = control.local.handle.read(State::clone);
    let mut answers: Vec<_> = places.into_iter().zip(answers).collect();
    if request.with_folders {
        add_folders(&state, &request.names, &mut answers);
    }
    let mut reply = merge(&request.names, answers.into_iter(), &state);
    crate::jobs::standbys::rows::add_to_rows(&control.standbys, &state, &mut reply.volumes);
    if request.in_bin {
        // Nodes of earlier versions list their other volumes.
        reply.volumes.retain(|row| {
            row.volume
                .iter()
                .any(|volume| bin_origin(&volume.name).is_some())
        });
    }
    if let Some(worker) = control.strict_worker(&state) {
        let own = convert::id_bytes(worker.0);
        reply.volumes.retain(|row| row.node_id == own);
    }
    Ok(reply)
}

fn folder_as_volume(path: &str) -> Volume {
    Volume {
        name: path.to_owned(),
        mountpoint: path.to_owned(),
        ..Volume::default()
    }
}

/// Adds the data folders with these paths, or all if there are none. Only the state lists them.
fn add_folders(
    state: &State,
    paths: &[String],
    answers: &mut Vec<(Place, Result<Vec<Volume>, String>)>,
) {
    for (place, answer) in answers.iter_mut() {
        if let Some(node) = state.nodes().get(&place.node)
            && let Ok(volumes) = answer
        {
            let set_aside = node.description.aside_folders.iter();
            let wanted = set_aside.filter(|path| paths.is_empty() || paths.contains(path));
            volumes.extend(wanted.map(|path| folder_as_volume(path)));
        }
    }
    let observed = observe(state);
    let folders = observed
        .volumes
        .values()
        .filter(|data| is_folder(&data.name));
    for folder in folders.filter(|folder| paths.is_empty() || paths.contains(&folder.name)) {
        for copy in folder.copies.iter().filter(|copy| copy.state.holds_data()) {
            let volume = folder_as_volume(&folder.name);
            match answers
                .iter_mut()
                .find(|(place, _)| place.node == copy.node)
            {
                Some((_, Ok(volumes))) => volumes.push(volume),
                Some((place, Err(_))) => place.known.push(volume.name),
                // The node was removed.
                None => {
                    let place = Place {
                        node: copy.node,
                        hostname: copy.hostname.clone(),
                        addr: String::new(),
                        is_down: true,
                        known: Vec::new(),
                    };
                    answers.push((place, Ok(vec![volume])));
                }
            }
        }
    }
}

/// Combines the nodes' answers. For a node without one, the volumes that it last reported are listed.
fn merge(
    names: &[String],
    answers: impl Iterator<Item = (Place, Result<Vec<Volume>, String>)>,
    state: &State,
) -> ListVolumesReply {
    let mut reply = ListVolumesReply::default();
    for (place, answer) in answers {
        let (volumes, trouble) = match answer {
            Ok(volumes) => (volumes, String::new()),
            Err(trouble) => {
                reply.silent.push(SilentNode {
                    node_id: convert::id_bytes(place.node.0),
                    hostname: place.hostname.clone(),
                    trouble: trouble.clone(),
                });
                let known = place.known.into_iter();
                let known = known.filter(|name| names.is_empty() || names.contains(name));
                let node = state.nodes().get(&place.node);
                let volume = |name: String| Volume {
                    driver: node
                        .and_then(|node| node.description.plugin_volumes.get(&name))
                        .cloned()
                        .unwrap_or_default(),
                    name,
                    ..Volume::default()
                };
                (known.map(volume).collect(), trouble)
            }
        };
        reply
            .volumes
            .extend(volumes.into_iter().map(|volume| VolumeRow {
                volume: Some(volume),
                node_id: convert::id_bytes(place.node.0),
                node: place.hostname.clone(),
                trouble: trouble.clone(),
                ..VolumeRow::default()
            }));
    }
    add_state(state, names, &mut reply.volumes);
    planner::findings::backups::add_to_rows(state, rpc::now(), &mut reply.volumes);
    let key = |row: &VolumeRow| {
        (
            row.volume.as_ref().map(|v| v.name.clone()),
            row.node.clone(),
        )
    };
    reply.volumes.sort_by_cached_key(key);
    reply
}

/// Adds the users and conditions of the copies, and rows for those that their nodes don't have.
fn add_state(state: &State, names: &[String], rows: &mut Vec<VolumeRow>) {
    let observed = observe(state);
    let chosen = observed.volumes.values().filter(|volume| {
        !is_folder(&volume.name) && (names.is_empty() || names.contains(&volume.name))
    });
    for volume in chosen {
        for copy in &volume.copies {
            let trouble = match copy.state {
                CopyState::Missing if state.nodes().contains_key(&copy.node) => {
                    "the files have disappeared"
                }
                CopyState::Missing => "the node was removed",
                CopyState::Incoming => "the volume is moving there",
                _ => continue,
            };
            let node_id = convert::id_bytes(copy.node.0);
            if !rows.iter().any(|row| {
                row.node_id == node_id
                    && row
                        .volume
                        .as_ref()
                        .is_some_and(|listed| listed.name == volume.name)
            }) {
                let volume = Some(Volume {
                    name: volume.name.clone(),
                    ..Volume::default()
                });
                rows.push(VolumeRow {
                    volume,
                    node_id,
                    node: copy.hostname.clone(),
                    trouble: trouble.into(),
                    ..VolumeRow::default()
                });
            }
        }
    }
    for row in rows {
        let (Some(Volume { name, .. }), Ok(node)) = (&row.volume, convert::node_id(&row.node_id))
        else {
            continue;
        };
        let known = observed
            .volumes
            .get(name)
            .and_then(|volume| Some((volume, volume.copy_on(node)?)));
        // A share has no copy in the state.
        let source = MountSource::Volume(name.clone());
        let mounts = |template: &api::model::TaskTemplate| {
            template
                .container
                .mounts
                .iter()
                .any(|mount| mount.source == source)
        };
        let (tasks, services): (Vec<_>, _) = match known {
            Some((volume, copy)) => (
                moves::tasks_with(state, node, name).collect(),
                observed.demand.users(volume, copy),
            ),
            None => (
                state
                    .tasks_of_node(node)
                    .map(AsRef::as_ref)
                    .filter(|task| {
                        !task.status.state.is_ended()
                            && state
                                .template(task)
                                .is_some_and(|template| mounts(template))
                    })
                    .collect(),
                lookup::services(state)
                    .map(AsRef::as_ref)
                    .filter(|service| mounts(&service.spec.template))
                    .collect(),
            ),
        };
        let idle = services
            .iter()
            .filter(|service| tasks.iter().all(|task| task.service != service.id));
        row.users = tasks
            .iter()
            .map(|task| task.name())
            .chain(idle.map(|service| service.spec.name.clone()))
            .collect();
        row.users.sort();
        if row.users.is_empty() && aside_origin(name).is_some() {
            row.users.push(aside_user(name));
            row.condition = "set-aside".into();
            continue;
        }
        let Some((volume, copy)) = known else {
            continue;
        };
        if copy.state.is_transient() || volume.moving().is_some_and(|moving| moving.from == node) {
            row.users.push("a move between nodes".into());
        }
        if volume.restoring().is_some() && volume.is_closed_on(node) {
            row.users.push("a restore".into());
        }
        row.condition = match copy.state {
            CopyState::Missing => "missing",
            CopyState::Forgotten => "forgotten",
            CopyState::Incoming => "incoming",
            CopyState::Obsolete => "obsolete",
            CopyState::Superseded => "superseded",
            _ if row.users.is_empty() && observed.demand.for_rollback.contains(name) => "rollback",
            _ if row.users.is_empty() && volume.is_stale(node) => "stale",
            _ => "",
        }
        .into();
    }
}

pub async fn remove(
    control: &Control,
    request: RemoveVolumeRequest,
) -> Result<RemoveVolumeReply, Status> {
    let (name, is_permanent) = (request.name, request.is_permanent);
    let in_bin = bin_origin(&name).is_some();
    if in_bin && !is_permanent {
        return Err(in_bin_already(&request.node, &name).into());
    }
    let (mut places, chosen, sharing) = control
        .read(|state| {
            let mut places = places(state, in_bin);
            let nodes = state.nodes().values();
            let sharing: Vec<NodeId> = nodes
                .filter(|node| node.description.plugin_volumes.contains_key(&name))
                .filter(|node| node.description.shares.contains(&name))
                .map(|node| node.id)
                .collect();
            let chosen = (!request.node.is_empty())
                .then(|| lookup::node(state, &request.node).map(|node| node.id))
                .transpose()?;
            if let Some(chosen) = chosen {
                places.retain(|place| place.node == chosen || sharing.contains(&place.node));
            }
            Ok::<_, Refusal>((places, chosen, sharing))
        })
        .await??;
    let names = [name.clone()];
    let asked = places
        .iter()
        .map(|place| ask(control, place, &names, false));
    let answers = join_all(asked).await;
    let state = control.local.handle.read(State::clone);
    let mut listed = merge(&names, places.iter().cloned().zip(answers), &state);
    check_shared(&name, &listed, &sharing, chosen)?;
    if let Some(chosen) = chosen {
        let id = convert::id_bytes(chosen.0);
        listed.volumes.retain(|row| row.node_id == id);
    }
    let holder = match holder(&name, &listed) {
        Ok(holder) => holder,
        Err(refusal) => {
            let removed = planner::volumes::bin::newest(&state, &name)
                .filter(|_| is_permanent && listed.volumes.is_empty());
            return Err(match removed {
                Some((node, kept)) => in_bin_already(&lookup::name(node), kept),
                None => with_suggestion(control, &name, refusal),
            }
            .into());
        }
    };
    places.retain(|place| convert::id_bytes(place.node.0) == holder.node_id);
    let Some(place) = places.first() else {
        return Err(Status::internal("the volume's node has disappeared"));
    };
    let mut client = client(control, place);
    let removed = client.remove_volume(AgentRemoveVolumeRequest { name, is_permanent });
    let removed = timeout(REMOVE_BOUND, removed).await;
    if matches!(removed, Ok(Ok(_))) {
        control
            .wait_for_report(place.node, |known| {
                !known.volumes.contains(&names[0]) && !known.bin.contains(&names[0])
            })
            .await;
    }
    match removed {
        Ok(Ok(reply)) => Ok(RemoveVolumeReply {
            node: place.hostname.clone(),
            ..reply.into_inner()
        }),
        Ok(Err(status)) => Err(Status::new(
            status.code(),
            format!("node {}: {}", place.hostname, reason(&status)),
        )),
        Err(_) => Err(refusal(
            Code::Unavailable,
            message!(
                "node {} is still removing the volume", place.hostname;
                "see {command}" => volume_ls()
            ),
        )),
    }
}

fn in_bin_already(node: &str, name: &str) -> Refusal {
    let node = Some(node).filter(|node| !node.is_empty());
    Refusal::first(
        message!("volume {name} is in the bin already"; "to delete it for good: {command}" => volume_rm_permanent(node, name)),
    )
}

/// Refuses a removal that may delete files of other nodes unnoticed. A plugin gives the nodes in `sharing` the same files.
fn check_shared(
    name: &str,
    listed: &ListVolumesReply,
    sharing: &[NodeId],
    chosen: Option<NodeId>,
) -> Result<(), Refusal> {
    let shares = |row: &&VolumeRow| {
        sharing
            .iter()
            .any(|node| convert::id_bytes(node.0) == row.node_id)
    };
    let rows: Vec<&VolumeRow> = listed.volumes.iter().filter(shares).collect();
    if rows.len() < 2 || chosen.is_some_and(|node| !sharing.contains(&node)) {
        return Ok(());
    }
    if let Some(row) = rows.iter().find(|row| !row.users.is_empty()) {
        return Err(Refusal::first(format!(
            "volume {name} on node {} is in use by {}, and the other nodes have the same files; remove those users first",
            row.node,
            row.users.join(", ")
        )));
    }
    if chosen.is_none() {
        let nodes: Vec<&str> = rows.iter().map(|row| row.node.as_str()).collect();
        return Err(Refusal::first(format!(
            "volume {name} has the same files on {}, and its removal on one node may delete them for all; to remove it, \
             name each node in turn with --node",
            nodes.join(", ")
        )));
    }
    Ok(())
}

/// Returns the only node from which the volume can be removed.
fn holder<'a>(name: &str, listed: &'a ListVolumesReply) -> Result<&'a VolumeRow, Refusal> {
    let holder = match listed.volumes.as_slice() {
        [] => {
            let silent = listed.silent.iter();
            let silent: Vec<String> = silent
                .map(|node| {
                    format!(
                        "; node {} was not searched: {}",
                        node.hostname, node.trouble
                    )
                })
                .collect();
            return Err(Refusal::not_found(format!(
                "no volume {name:?}{}",
                silent.concat()
            )));
        }
        [holder] => holder,
        several => {
            let nodes: Vec<&str> = several.iter().map(|row| row.node.as_str()).collect();
            return Err(Refusal::first(format!(
                "volume {name} is on {} nodes, each with its own files: {}; choose one with --node",
                nodes.len(),
                nodes.join(", ")
            )));
        }
    };
    if holder.condition == "missing" {
        return Err(Refusal::first(message!(
            "volume {name} was on node {}, but {}", holder.node, holder.trouble;
            "give it up with {command}" => volume_forget(None, &name)
        )));
    }
    if holder.users.iter().any(|user| *user != aside_user(name)) {
        return Err(Refusal::first(message!(
            "volume {name} on node {} is in use by {}", holder.node, holder.users.join(", ");
            "remove the service first, for example with {command}" => any_stack_rm()
        )));
    }
    if !holder.trouble.is_empty() {
        return Err(Refusal::first(format!(
            "volume {name} is on node {}, which can't remove it now: {}",
            holder.node, holder.trouble
        )));
    }
    Ok(holder)
}

/// Adds the most similar name to the refusal of an unknown one.
fn with_suggestion(control: &Control, name: &str, mut refusal: Refusal) -> Refusal {
    if refusal.code == Code::NotFound {
        let similar = control.local.handle.read(|state| {
            let nodes = state.nodes().values();
            let known = nodes.flat_map(|node| &node.description.volumes);
            lookup::nearest(name, known.map(String::as_str)).map(str::to_owned)
        });
        refusal.text = refusal
            .text
            .and(match similar.filter(|similar| similar != name) {
                Some(similar) => advice!("did you mean {similar:?}?"),
                None => advice!("see {command}" => volume_ls()),
            });
    }
    refusal
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(id: u128, known: &[&str]) -> Place {
        Place {
            node: NodeId(id),
            hostname: format!("node{id}"),
            addr: String::new(),
            is_down: false,
            known: known.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    fn volume(name: &str) -> Volume {
        Volume {
            name: name.into(),
            ..Volume::default()
        }
    }

    #[test]
    fn a_user_on_any_node_keeps_a_shared_volume() {
        let answers = [1, 2].map(|id| (place(id, &[]), Ok(vec![volume("a")])));
        let mut listed = merge(&[], answers.into_iter(), &State::new());
        let sharing = [NodeId(1), NodeId(2)];
        let refusal = check_shared("a", &listed, &sharing, None).unwrap_err();
        assert!(refusal.text.contains("same files on node1, node2"));
        assert!(check_shared("a", &listed, &sharing, Some(NodeId(1))).is_ok());
        listed.volumes[1].users.push("web".into());
        assert!(check_shared("a", &listed, &sharing, Some(NodeId(1))).is_err());
    }

    #[test]
    fn a_node_that_is_down_is_listed_with_the_volumes_it_had() {
        let answers = [
            (place(2, &["b", "a"]), Err("the node is down".to_owned())),
            // Its report about the removal of b has not arrived yet.
            (place(1, &["a", "b"]), Ok(vec![volume("a")])),
        ];
        let reply = merge(&[], answers.clone().into_iter(), &State::new());
        let rows: Vec<String> = reply
            .volumes
            .iter()
            .map(|row| {
                format!(
                    "{} {} {}",
                    row.volume.as_ref().unwrap().name,
                    row.node,
                    row.trouble
                )
            })
            .collect();
        assert_eq!(
            rows,
            [
                "a node1 ",
                "a node2 the node is down",
                "b node2 the node is down"
            ]
        );
        assert_eq!(reply.silent.len(), 1);

        let find = |name: &str| {
            let names = [name.to_owned()];
            let answers = answers.clone().into_iter().map(|(place, answer)| {
                let answer = answer.map(|mut volumes| {
                    volumes.retain(|volume: &Volume| volume.name == name);
                    volumes
                });
                (place, answer)
            });
            let listed = merge(&names, answers, &State::new());
            holder(name, &listed).unwrap_err().text
        };
        assert!(find("a").contains("on 2 nodes, each with its own files: node1, node2;"));
        assert!(find("b").contains("on node node2, which can't remove it now: the node is down"));
        assert!(find("c").contains("node node2 was not searched: the node is down"));
    }
}
