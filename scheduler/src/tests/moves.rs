use super::cluster::TestCluster;
use super::volumes::{database, down, forget, report, with};
use crate::volumes::{after_recovery, moves, observe, put};
use api::model::*;

/// Starts to move the volume `data` from node1 to node2. The new copies get the identities 100, 101, ...
fn begin(cluster: &mut TestCluster) -> Result<(), String> {
    cluster.describe(NodeId(2), |node| node.level = LEVEL);
    let (state, mut ids) = (cluster.state.clone(), 100..);
    let observed = observe(&state);
    let group = moves::group(&state, &observed, "data", NodeId(1));
    let nodes = [1, 2].map(|node| &*state.nodes()[&NodeId(node)]);
    cluster.apply(
        moves::begin(&state, &observed, &group, nodes, &mut || {
            ids.next().unwrap()
        })
        .map_err(|it| it.to_string())?,
    );
    cluster.settle();
    Ok(())
}

fn stop(cluster: &mut TestCluster) {
    let stopping = moves::enter(
        &observe(&cluster.state),
        CopyId(100),
        MoveStep::Stopping,
        "",
    );
    cluster.apply(stopping.into_iter().map(put).collect());
    cluster.pass();
}

fn step(cluster: &TestCluster) -> MoveStep {
    cluster.state.volumes()["data"]
        .last_move
        .as_ref()
        .unwrap()
        .step
}

#[test]
fn volumes_that_services_share_switch_together_after_all_tasks_have_ended() {
    let (mut cluster, db) = database();
    let backup = cluster.service(2, 1, with(["data", "dumps"]));
    report(&mut cluster, 1, &[("data", 7), ("dumps", 8)]);
    begin(&mut cluster).unwrap();
    assert_eq!(cluster.running(db), 1);
    stop(&mut cluster);
    assert_eq!(step(&cluster), MoveStep::Stopping);
    report(&mut cluster, 2, &[("data", 100)]);
    assert_eq!(step(&cluster), MoveStep::Finishing);
    assert_eq!(
        cluster.message(db, 1),
        "waits for node1, which is moving volume data"
    );
    report(&mut cluster, 2, &[("data", 100), ("dumps", 101)]);
    assert_eq!(
        [db, backup].map(|service| cluster.nodes_of(service)[0]),
        [2, 2]
    );
    assert_eq!(
        cluster.state.volumes()["data"].copies[0].state,
        CopyState::Obsolete
    );

    // The source has not been deleted yet when the target is lost.
    down(&mut cluster, 2);
    forget(&mut cluster, "data", 2);
    assert_eq!(cluster.nodes_of(db), [1]);
}

#[test]
fn a_lost_target_undoes_the_move_and_its_copy_is_never_used() {
    let (mut cluster, db) = database();
    begin(&mut cluster).unwrap();
    stop(&mut cluster);
    down(&mut cluster, 2);
    assert_eq!(
        (step(&cluster), cluster.nodes_of(db)),
        (MoveStep::Undone, vec![1])
    );
    cluster.set_node(NodeId(2), NodeState::Ready);
    cluster.scale(db, 3);
    report(&mut cluster, 2, &[("data", 100)]);
    assert_eq!(
        (cluster.running(db), cluster.count_on(db, NodeId(2))),
        (3, 0)
    );
}

#[test]
fn a_move_is_refused_if_the_service_could_not_run_or_files_would_be_replaced() {
    let (mut cluster, db) = database();
    report(&mut cluster, 2, &[("data", 8)]);
    assert!(
        begin(&mut cluster)
            .unwrap_err()
            .contains("node2 has another copy")
    );
    cluster.update(db, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()]
    });
    assert!(
        begin(&mut cluster)
            .unwrap_err()
            .contains("fails node.hostname==node1")
    );
}

#[test]
fn a_backup_from_during_a_move_deletes_no_copy() {
    let (mut cluster, _) = database();
    begin(&mut cluster).unwrap();
    cluster.apply(after_recovery(&cluster.state));
    report(&mut cluster, 1, &[]);
    report(&mut cluster, 2, &[("data", 100)]);
    let states: Vec<_> = cluster.state.volumes()["data"]
        .copies
        .iter()
        .map(|copy| copy.state)
        .collect();
    assert_eq!(states, [CopyState::Missing, CopyState::Present]);
}
