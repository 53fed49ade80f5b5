use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

#[test]
fn a_slot_keeps_its_newest_ended_tasks() {
    for (history, kept) in [(0, 1), (1, 1), (3, 3), (8, 8)] {
        let mut cluster = TestCluster::with_nodes(1);
        cluster.settings(|spec| spec.task_history = history);
        let service = cluster.service(1, 1, |spec| spec.template.restart.delay_ms = Some(1_000));
        let mut ids = Vec::new();
        for _ in 0..12 {
            cluster.settle();
            let id = cluster.slot(service, 1).id;
            ids.push(id);
            cluster.now = cluster.now.plus_ms(CRASH_LOOP_MS);
            cluster.report(id, TaskState::Failed);
        }
        cluster.settle();
        let newest = ids.split_off(12 - kept);
        let left: Vec<_> = cluster
            .tasks(service)
            .iter()
            .filter(|t| t.status.state.is_ended())
            .map(|t| t.id)
            .collect();
        assert_eq!(left, newest, "a history of {history}");
    }
}

#[test]
fn tasks_of_a_removed_service_are_deleted_once_they_have_ended() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 4, |_| {});
    let pending = cluster.service(2, 1, |spec| {
        spec.template.placement.constraints = vec!["node.id==0".parse().unwrap()];
    });
    cluster.settle();
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.apply(vec![Op::RemoveService(service), Op::RemoveService(pending)]);
    cluster.settle();
    // The node that is down can't report the end of its tasks.
    let tasks: Vec<_> = cluster.state.tasks().values().cloned().collect();
    assert_eq!(tasks.len(), 2);
    assert!(
        tasks
            .iter()
            .all(|t| t.node == Some(NodeId(2)) && t.desired == TaskState::Remove)
    );
    cluster.set_node(NodeId(2), NodeState::Ready);
    cluster.settle();
    assert!(cluster.state.tasks().is_empty());
}

#[test]
fn removing_a_node_deletes_its_tasks_that_were_to_be_removed() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 4, |_| {});
    cluster.settle();
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.apply(vec![Op::RemoveService(service)]);
    cluster.settle();
    cluster.apply(vec![Op::RemoveNode(NodeId(2))]);
    cluster.settle();
    assert!(cluster.state.tasks().is_empty());
}

#[test]
fn a_task_stopped_before_it_had_a_node_is_deleted() {
    let mut cluster = TestCluster::new();
    let service = cluster.service(1, 1, |_| {});
    cluster.pass();
    let first = cluster.slot(service, 1).id;
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.pass();
    assert_eq!(cluster.tasks(service).len(), 1);
    assert_ne!(cluster.slot(service, 1).id, first);
}
