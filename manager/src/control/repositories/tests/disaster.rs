//! The data that a cluster awaits after its restore from a repository, and the nodes that get it.

use super::{NOW, cluster, lose, snapshot};
use crate::recovery::disaster::{Found, awaiting};
use crate::testing::{self, apply};
use api::model::*;
use api::proto::{ResumeRestoreRequest, VolumeSnapshot};
use api::state::{Op, State};
use planner::restore::resume;
use scheduler::volumes::{observe, put, restores};

fn await_data(state: &mut State, snapshots: &[VolumeSnapshot]) {
    let found = Found {
        repository: "near",
        snapshots,
        state_at: NOW.0,
        lost: ["node2", "node3"].into(),
    };
    let volumes = awaiting(state, &found);
    apply(state, volumes.into_iter().map(put).collect());
}

/// Runs one round of restores to its end. Returns a line for each restore and each obstacle.
fn round(state: &mut State, snapshots: &[VolumeSnapshot], start_empty: &[&str]) -> Vec<String> {
    let request = ResumeRestoreRequest {
        start_empty: start_empty.iter().map(|&name| name.into()).collect(),
        failed: Vec::new(),
    };
    let listings = [("near".to_owned(), Ok(snapshots.to_vec()))].into();
    let (ops, remaining) = resume::plan(state, &request, &listings, &mut rand::random).unwrap();
    apply(state, ops);
    let mut lines = Vec::new();
    for name in remaining.running {
        let it = state.volumes()[name.as_str()].restoring().unwrap().clone();
        lines.push(format!("{name} {} to {}", it.snapshot, it.to.0));
        let switching = restores::enter(&observe(state), it.id, RestoreStep::Switching, "");
        apply(state, switching.into_iter().map(put).collect());
        let mut node = Node::clone(&state.nodes()[&it.to]);
        node.description.volumes.push(name);
        let done = restores::finish(&observe(state), (it.id, &node), NOW, |_, _| String::new());
        let mut ops = Vec::from_iter(done.into_iter().map(put));
        ops.push(Op::SetNodeStatus {
            id: node.id,
            status: node.status,
            description: Some(node.description.into()),
            addr: None,
        });
        apply(state, ops);
    }
    lines.extend(remaining.obstacles);
    lines
}

fn is_awaited(state: &State) -> bool {
    (state.volumes().values()).any(|it| it.awaited_copies().next().is_some())
}

#[test]
fn each_replica_gets_its_own_copies_on_a_node_of_its_own() {
    let mut state = cluster(&[2, 3]);
    lose(&mut state, 2);
    lose(&mut state, 3);
    let snapshots = [("old", 1), ("one", 1), ("two", 2)];
    let snapshots = snapshots.map(|(id, slot)| snapshot(id, 1, &format!("s_db.{slot}")));
    await_data(&mut state, &snapshots);
    let first = round(&mut state, &snapshots, &[]);
    assert_eq!(first, ["data one to 1", "logs one to 1"]);
    let second = round(&mut state, &snapshots, &[]);
    assert!(
        second[0].contains("data of node3: each node has another copy"),
        "{second:?}"
    );

    let mut node = testing::node(4, "node4");
    node.description.level = LEVEL;
    apply(&mut state, vec![Op::CreateNode(Box::new(node))]);
    let third = round(&mut state, &snapshots, &[]);
    assert_eq!(third, ["data two to 4", "logs two to 4"]);
    assert!(!is_awaited(&state));
}

#[test]
fn a_global_service_without_a_backup_waits_until_its_data_is_given_up() {
    let mut state = cluster(&[]);
    let mut service = testing::service(2, "agent");
    service.spec.mode = ServiceMode::Global;
    service.spec.template.container.mounts =
        vec![testing::mount(MountSource::Volume("own".into()))];
    apply(&mut state, vec![Op::CreateService(Box::new(service))]);
    lose(&mut state, 2);
    await_data(&mut state, &[]);
    assert_eq!(
        round(&mut state, &[], &[]),
        ["volume own of a lost node: it has no backup"]
    );
    assert_eq!(round(&mut state, &[], &["own"]), [""; 0]);
    assert!(!is_awaited(&state));
}

#[test]
fn a_standby_or_a_later_snapshot_of_another_origin_leaves_the_choice_to_the_user() {
    let mut state = cluster(&[2]);
    lose(&mut state, 2);
    let rehearsed = VolumeSnapshot {
        at: 1,
        restored_at: Some(1),
        ..snapshot("other", 1, "")
    };
    let snapshots = [snapshot("own", 1, ""), rehearsed];
    await_data(&mut state, &snapshots);
    let lines = round(&mut state, &snapshots, &[]);
    assert!(
        ["saved it later", "snapshot own of", "and snapshot other"]
            .iter()
            .all(|it| lines[0].contains(it)),
        "{lines:?}"
    );

    let source = Some(CopyId(7));
    let mut volume = observe(&state).volumes["data"].clone();
    volume.copies[0].id = source;
    let mut node = Node::clone(&state.nodes()[&NodeId(3)]);
    node.description.standbys = [("data".to_owned(), StandbyReport { source })].into();
    let report = Op::SetNodeStatus {
        id: node.id,
        status: node.status,
        description: Some(node.description.into()),
        addr: None,
    };
    apply(&mut state, vec![put(volume), report]);
    let lines = round(&mut state, &snapshots[..1], &[]).join("\n");
    assert!(
        lines.contains("node node3 has a standby copy") && lines.contains("takes snapshot own"),
        "{lines}"
    );
}

#[test]
fn the_data_of_a_remaining_worker_is_not_replaced() {
    let mut state = cluster(&[2]);
    let late = VolumeSnapshot {
        at: NOW.0 + 1,
        hostname: "node2".into(),
        ..snapshot("late", 1, "")
    };
    await_data(&mut state, &[late]);
    assert!(!is_awaited(&state));
}

#[test]
fn data_that_is_newer_than_the_state_is_awaited_until_it_is_given_up() {
    let mut state = cluster(&[2]);
    lose(&mut state, 2);
    let mut late = VolumeSnapshot {
        at: NOW.0 + 1,
        hostname: "node2".into(),
        ..snapshot("late", 1, "")
    };
    late.parts[1].name = "new".into();
    await_data(&mut state, &[late]);
    // No service mounts the snapshot's folder.
    assert_eq!(
        round(&mut state, &[], &["data"]),
        [
            "volume logs of node2: it has no backup",
            "volume new of node2: repository near lacks its snapshot"
        ]
    );
    assert_eq!(round(&mut state, &[], &["logs", "new"]), [""; 0]);
    assert!(!is_awaited(&state));
}
