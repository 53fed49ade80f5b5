//! Short outages, reboots, and the ways in which a task ends.

use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

fn end(cluster: &mut TestCluster, id: TaskId, state: TaskState, interrupted: bool) {
    let status = TaskStatus {
        state,
        interrupted,
        ..TaskStatus::default()
    };
    cluster.apply(vec![Op::SetTaskStatus { id, status }]);
}

#[test]
fn tasks_are_replaced_only_after_the_delay() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.set_silent_node(NodeId(2), NodeState::Down, 19_999);
    assert_eq!(cluster.pass().transactions, []);
    cluster.set_silent_node(NodeId(2), NodeState::Down, 20_000);
    cluster.pass();
    assert_eq!(cluster.nodes_of(service), [1, 1]);
}

#[test]
fn the_last_ready_task_is_replaced_at_once_unless_it_writes_files() {
    for (source, read_only, node) in [
        (MountSource::Tmpfs(Vec::new()), false, 2),
        (MountSource::Bind("/run/app.sock".into()), true, 2),
        (MountSource::Bind("/run/app".into()), false, 1),
    ] {
        let mut cluster = TestCluster::with_nodes(2);
        let service = cluster.service(1, 1, |spec| {
            spec.template.container.mounts = vec![Mount {
                source,
                target: "/data".into(),
                read_only,
                options: MountOptions::default(),
            }];
        });
        cluster.settle();
        cluster.set_silent_node(NodeId(1), NodeState::Down, 4_000);
        cluster.pass();
        assert_eq!(cluster.nodes_of(service), [node]);
    }
}

#[test]
fn an_update_takes_no_task_while_another_one_is_away() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.set_silent_node(NodeId(2), NodeState::Down, 4_000);
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert!(
        cluster
            .live(service)
            .iter()
            .all(|task| task.is_ready() && task.restarts == 0)
    );
    assert_eq!(cluster.tasks(service).len(), 2);
}

/// Returns a running database on node 1, and on node 2 an app that waits until the database is healthy.
fn database_and_app() -> (TestCluster, ServiceId, ServiceId) {
    let mut cluster = TestCluster::with_nodes(2);
    let db = cluster.service(1, 1, |_| {});
    let app = cluster.service(2, 1, |spec| {
        spec.depends_on = vec![Dependency {
            service: "svc1".into(),
            condition: DependencyCondition::Healthy,
            restart: false,
        }];
    });
    cluster.settle();
    (cluster, db, app)
}

fn reboot(cluster: &mut TestCluster, service: ServiceId) -> Option<Timestamp> {
    end(
        cluster,
        cluster.slot(service, 1).id,
        TaskState::Failed,
        true,
    );
    cluster.pass().next
}

#[test]
fn after_a_reboot_an_app_waits_for_its_database() {
    let (mut cluster, db, app) = database_and_app();
    // The database's node has not reported its own reboot yet.
    reboot(&mut cluster, app);
    assert_eq!(
        cluster.message(app, 1),
        "waits for service svc1 to become healthy"
    );
    reboot(&mut cluster, db);
    cluster.now = cluster.now.plus_ms(60_000);
    cluster.pass();
    assert_eq!(cluster.nodes_of(app), [0]);
    cluster.report(cluster.slot(db, 1).id, TaskState::Running);
    cluster.pass();
    assert_eq!(cluster.nodes_of(app), [2]);
}

#[test]
fn the_wait_after_a_reboot_is_limited() {
    for (db_reboots, waits_ms) in [(false, 9_500), (true, START_ORDER_MS)] {
        let (mut cluster, db, app) = database_and_app();
        if db_reboots {
            reboot(&mut cluster, db);
        }
        let began = cluster.now;
        let mut next = reboot(&mut cluster, app);
        while cluster.nodes_of(app) == [0] {
            cluster.now = next.expect("a time limit");
            next = cluster.pass().next;
        }
        assert_eq!(cluster.now.since_ms(began), waits_ms);
    }
}

#[test]
fn the_successor_of_a_lost_app_waits_for_a_database_that_starts() {
    let (mut cluster, db, app) = database_and_app();
    reboot(&mut cluster, db);
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.pass();
    assert_eq!(cluster.nodes_of(app), [2]);
    cluster.report(cluster.slot(db, 1).id, TaskState::Running);
    cluster.pass();
    assert_eq!(cluster.nodes_of(app), [1]);
}

/// The table of docs/reference/services.md.
#[test]
fn each_end_counts_against_an_update_and_the_attempts_or_not() {
    use TaskState::{Complete, Failed, Rejected, Shutdown};
    for (state, interrupted, fails_update, is_attempt) in [
        (Complete, false, false, true),
        (Failed, false, true, true),
        (Rejected, false, true, false),
        (Failed, true, false, false),
        (Shutdown, false, false, false),
    ] {
        let mut cluster = TestCluster::with_nodes(1);
        let service = cluster.service(1, 1, |spec| spec.template.restart.max_attempts = Some(2));
        cluster.settle();
        cluster.update(service, |spec| spec.template.force += 1);
        cluster.pass();
        cluster.run_nodes();
        for _ in 0..10 {
            cluster.now = cluster.now.plus_ms(5_000);
            cluster.pass();
            if let Some(task) = cluster.live(service).pop() {
                end(&mut cluster, task.id, state, interrupted);
            }
        }
        cluster.pass();
        let update = cluster.state.services()[&service].update.clone().unwrap();
        assert_eq!(
            update.state == UpdateState::Paused,
            fails_update,
            "{state:?}"
        );
        cluster.settle();
        assert_eq!(
            cluster.running(service),
            usize::from(!is_attempt),
            "{state:?}"
        );
    }
}

#[test]
fn a_crash_loop_keeps_its_first_failure_and_counts_its_restarts() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let crash = |cluster: &mut TestCluster| {
        let id = cluster.slot(service, 1).id;
        cluster.report(id, TaskState::Failed);
        cluster.settle();
        id
    };
    let earlier = crash(&mut cluster);
    cluster.now = cluster.now.plus_ms(3_600_000);
    let ids: Vec<TaskId> = (0..30).map(|_| crash(&mut cluster)).collect();
    let is_kept = |id: &TaskId| cluster.state.tasks().contains_key(id);
    assert!(is_kept(&ids[0]) && !is_kept(&ids[1]) && !is_kept(&earlier));
    assert_eq!(cluster.slot(service, 1).restarts, 31);
}

#[test]
fn a_node_fetches_the_next_image_of_a_service_whose_task_has_just_ended() {
    let mut cluster = TestCluster::with_current_nodes(3);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let fetching = |cluster: &TestCluster| -> Vec<NodeId> {
        let state = &cluster.state;
        let nodes = crate::releases::steps::fetching_nodes(state, &state.services()[&service]);
        nodes.iter().map(|node| node.id).collect()
    };
    assert_eq!(fetching(&cluster), [NodeId(1)]);

    let task = cluster.slot(service, 1);
    end(&mut cluster, task.id, TaskState::Failed, true);
    cluster.set_node(NodeId(1), NodeState::Unknown);
    cluster.set_node(NodeId(2), NodeState::Down);
    assert_eq!(fetching(&cluster), [NodeId(1), NodeId(3)]);
}
