use super::cluster::TestCluster;
use super::volumes::{database, down, report, with};
use crate::volumes::{after_recovery, observe, put, restores, retained};
use api::model::*;
use api::state::Op;

const ID: CopyId = CopyId(100);

/// Starts to restore the volume `data`. The new copy gets the identity 101.
pub fn begin(cluster: &mut TestCluster, from: Option<u128>, to: u128) {
    let mut volume = observe(&cluster.state)
        .volumes
        .remove("data")
        .unwrap_or_default();
    volume.name = "data".into();
    volume.last_restore = Some(VolumeRestore {
        loads: false,
        id: ID,
        copy: CopyId(101),
        repository: "offsite".into(),
        snapshot: "0a".into(),
        taken_at: Timestamp(0),
        source: "data".into(),
        from: from.map(NodeId),
        to: NodeId(to),
        step: RestoreStep::Filling,
        stack: String::new(),
        is_filled: false,
        replays: false,
        message: Default::default(),
    });
    cluster.apply(vec![put(volume)]);
    cluster.pass();
}

pub fn filled(cluster: &mut TestCluster) {
    let stopping = restores::enter(&observe(&cluster.state), ID, RestoreStep::Stopping, "");
    cluster.apply(stopping.into_iter().map(put).collect());
    cluster.pass();
}

pub fn switched(cluster: &mut TestCluster, to: u128) {
    report(cluster, to, &[("data", 101)]);
    let (state, now) = (cluster.state.clone(), cluster.now);
    let node = &*state.nodes()[&NodeId(to)];
    let done = restores::finish(&observe(&state), (ID, node), now, |_, _| String::new());
    cluster.apply(done.into_iter().map(put).collect());
    cluster.settle();
}

fn step(cluster: &TestCluster) -> RestoreStep {
    let volume = &cluster.state.volumes()["data"];
    volume.last_restore.as_ref().unwrap().step
}

#[test]
fn no_task_runs_during_the_switch() {
    let (mut cluster, db) = database();
    let everywhere = cluster.global(2, with(["data"]));
    cluster.settle();
    begin(&mut cluster, Some(1), 1);
    assert_eq!((cluster.running(db), cluster.running(everywhere)), (1, 3));
    filled(&mut cluster);
    assert_eq!(step(&cluster), RestoreStep::Stopping);
    cluster.settle();
    assert_eq!(step(&cluster), RestoreStep::Switching);
    assert_eq!((cluster.running(db), cluster.running(everywhere)), (0, 2));
    let list = &retained(&cluster.state, [NodeId(1)].into_iter())[&NodeId(1)];
    assert!(list.volumes["data"].is_closed && list.restores.contains(&CopyId(101)));

    // The node may have replaced the files, so nothing but its return or its removal ends this step.
    down(&mut cluster, 1);
    assert_eq!(step(&cluster), RestoreStep::Switching);
    cluster.set_node(NodeId(1), NodeState::Ready);
    switched(&mut cluster, 1);
    assert_eq!(
        (cluster.nodes_of(db), cluster.running(everywhere)),
        (vec![1], 3)
    );
}

#[test]
fn a_node_that_returns_doesnt_get_its_task_back() {
    for condition in [RestartCondition::Any, RestartCondition::None] {
        let (mut cluster, db) = database();
        cluster.update(db, |spec| spec.template.restart.condition = condition);
        cluster.settle();
        cluster.set_silent_node(NodeId(1), NodeState::Down, 3_000);
        begin(&mut cluster, Some(1), 2);
        filled(&mut cluster);
        switched(&mut cluster, 2);
        assert_eq!((cluster.nodes_of(db), cluster.running(db)), (vec![2], 1));
        cluster.set_node(NodeId(1), NodeState::Ready);
        cluster.settle();
        cluster.update(db, |spec| spec.template.force += 1);
        cluster.settle();
        assert_eq!(cluster.nodes_of(db), [2]);
    }
}

#[test]
fn the_switch_waits_for_the_lease_of_an_exclusive_task() {
    let (mut cluster, db) = database();
    cluster.update(db, |spec| spec.template.disconnect.exclusive = true);
    cluster.settle();
    cluster.set_silent_node(NodeId(1), NodeState::Down, 3_000);
    begin(&mut cluster, Some(1), 2);
    filled(&mut cluster);
    assert_eq!(step(&cluster), RestoreStep::Stopping);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    cluster.settle();
    switched(&mut cluster, 2);
    assert_eq!(cluster.nodes_of(db), [2]);
}

#[test]
fn a_lost_target_gives_the_tasks_their_former_files() {
    let (mut cluster, db) = database();
    begin(&mut cluster, Some(1), 2);
    filled(&mut cluster);
    report(&mut cluster, 2, &[("data", 101)]);
    down(&mut cluster, 2);
    assert_eq!(
        (step(&cluster), cluster.nodes_of(db)),
        (RestoreStep::Undone, vec![1])
    );
}

#[test]
fn a_service_that_is_deployed_meanwhile_doesnt_start_empty() {
    let mut cluster = TestCluster::with_current_nodes(3);
    begin(&mut cluster, None, 3);
    let db = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    assert!(
        cluster
            .message(db, 1)
            .contains("the restore of volume data")
    );
    filled(&mut cluster);
    switched(&mut cluster, 3);
    assert_eq!(cluster.nodes_of(db), [3]);
}

#[test]
fn a_recovered_state_continues_no_restore() {
    let (mut cluster, _) = database();
    begin(&mut cluster, Some(1), 1);
    cluster.apply(after_recovery(&cluster.state));
    assert_eq!(cluster.state.volumes()["data"].last_restore, None);
}

#[test]
fn a_failed_restore_holds_a_task_without_data_until_it_is_cancelled() {
    let mut cluster = TestCluster::with_current_nodes(3);
    begin(&mut cluster, None, 3);
    let db = cluster.service(1, 1, with(["data"]));
    let failed = restores::enter(&observe(&cluster.state), ID, RestoreStep::Undone, "full");
    cluster.apply(failed.into_iter().map(put).collect());
    cluster.settle();
    assert_eq!(cluster.running(db), 0);
    let cancelled = restores::cancel(&observe(&cluster.state), ID);
    cluster.apply(cancelled.into_iter().map(put).collect());
    cluster.settle();
    assert_eq!(cluster.running(db), 1);
}

#[test]
fn a_task_that_waits_for_an_awaited_copy_names_the_resume() {
    let (mut cluster, db) = database();
    let mut volume = observe(&cluster.state).volumes.remove("data").unwrap();
    volume.awaited.push(AwaitedCopy {
        at: None,
        copy: String::new(),
        hostname: "node1".into(),
        from: Some(NodeId(1)),
        repository: "offsite".into(),
        snapshot: String::new(),
        to: None,
    });
    cluster.apply(vec![put(volume), Op::RemoveNode(NodeId(1))]);
    cluster.settle();
    let message = cluster.message(db, 1);
    assert!(message.contains("restore --resume"), "{message}");
    assert!(!message.contains("volume forget"), "{message}");
}
