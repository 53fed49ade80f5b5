use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

#[test]
fn new_tasks_get_the_lowest_free_slots() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2, 3]);
    let middle = cluster.slot(service, 2).id;
    cluster.apply(vec![Op::SetTaskDesired {
        id: middle,
        desired: TaskState::Remove,
    }]);
    cluster.settle();
    cluster.scale(service, 5);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2, 3, 4, 5]);
}

#[test]
fn a_slot_whose_removed_task_still_runs_waits_for_its_end() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.scale(service, 0);
    cluster.pass();
    cluster.scale(service, 3);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [3]);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2, 3]);
}

#[test]
fn a_slot_whose_removed_task_is_on_a_node_that_is_down_does_not_wait() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.scale(service, 0);
    cluster.pass();
    cluster.set_node(NodeId(1), NodeState::Down);
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.node(3);
    cluster.scale(service, 2);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [1, 2]);
}

#[test]
fn scaling_down_removes_pending_then_failing_then_starting_tasks() {
    let mut cluster = TestCluster::with_nodes(2);
    // The published port limits the service to one task on each node.
    let service = cluster.service(1, 2, |spec| spec.ports = vec![super::cluster::tcp(80)]);
    cluster.settle();
    let first = cluster.slot(service, 1).id;
    cluster.report(first, TaskState::Failed);
    cluster.pass();
    cluster.scale(service, 4);
    cluster.pass();
    // Slot 1 waits for its restart, 2 is running, 3 got the free node, 4 has none.
    assert!(cluster.slot(service, 4).node.is_none());
    assert_eq!(cluster.slot(service, 3).status.state, TaskState::Assigned);
    let mut left = Vec::new();
    for replicas in (0..4).rev() {
        cluster.scale(service, replicas);
        cluster.pass();
        left.push(cluster.live_slots(service));
    }
    assert_eq!(left, [vec![2, 3], vec![2, 3], vec![2], vec![]]);
}

#[test]
fn scaling_down_removes_the_newest_task_of_the_node_with_most() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    cluster.now = cluster.now.plus_ms(1_000);
    cluster.node(2);
    cluster.scale(service, 5);
    cluster.settle();
    // Slots 1, 2 and 3 are on the first node, 4 and 5 on the second.
    cluster.scale(service, 4);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2, 4, 5]);
    // Each node has two tasks: the newest of all is removed.
    cluster.scale(service, 3);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2, 4]);
    cluster.scale(service, 2);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 4]);
}

#[test]
fn an_excess_task_is_stopped_and_then_deleted() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    let second = cluster.slot(service, 2).id;
    cluster.scale(service, 1);
    cluster.pass();
    let task = cluster.state.tasks()[&second].clone();
    assert_eq!(
        (task.desired, task.status.state),
        (TaskState::Remove, TaskState::Running)
    );
    cluster.report(second, TaskState::Shutdown);
    cluster.pass();
    assert!(!cluster.state.tasks().contains_key(&second));
    assert_eq!(cluster.live_slots(service), [1]);
}

#[test]
fn scaling_to_zero_deletes_all_tasks() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 4, |_| {});
    cluster.settle();
    for _ in 0..3 {
        let id = cluster.slot(service, 2).id;
        cluster.report(id, TaskState::Failed);
        cluster.settle();
    }
    cluster.scale(service, 0);
    cluster.settle();
    assert!(cluster.tasks(service).is_empty());
}

#[test]
fn a_transaction_has_at_most_256_changes() {
    let mut cluster = TestCluster::with_nodes(3);
    cluster.service(1, 600, |_| {});
    let sizes: Vec<_> = cluster
        .pass()
        .transactions
        .iter()
        .map(|t| t.ops.len())
        .collect();
    assert_eq!(sizes, [256, 256, 88]);
}

#[test]
fn no_new_task_gets_a_numeric_host_name() {
    // Without a node, the tasks are created as pending ones.
    for nodes in [0, 2] {
        let mut cluster = TestCluster::with_nodes(nodes);
        let service = cluster.service(1, 1_500, |_| {});
        cluster.settle();
        let tasks = cluster.tasks(service);
        assert_eq!(tasks.len(), 1_500);
        for task in tasks {
            let host_name = &task.id.container_id()[..12];
            assert!(host_name.parse::<u64>().is_err(), "{host_name}");
        }
    }
}
