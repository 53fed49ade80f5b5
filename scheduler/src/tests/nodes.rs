use super::cluster::{TestCluster, attached};
use api::model::*;
use api::state::Op;

#[test]
fn tasks_of_a_node_that_is_down_are_replaced_and_end_when_it_returns() {
    let mut cluster = TestCluster::with_nodes(2);
    let network = cluster.network(1, "10.1.0.0/24");
    let service = cluster.service(1, 4, |spec| spec.template.networks = attached(network));
    cluster.settle();
    let lost: Vec<_> = cluster
        .live(service)
        .into_iter()
        .filter(|t| t.node == Some(NodeId(1)))
        .collect();
    cluster.set_node(NodeId(1), NodeState::Down);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [1, 2, 3, 4]);
    assert_eq!(cluster.count_on(service, NodeId(2)), 4);
    // The old tasks may still run and use their addresses.
    for task in &lost {
        let held = cluster.state.addresses(network).unwrap();
        assert!(task.addresses.iter().all(|a| held.contains_key(&a.addr)));
        assert_eq!(cluster.state.tasks()[&task.id].desired, TaskState::Shutdown);
    }
    cluster.settle();
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.settle();
    assert_eq!(cluster.running(service), 4);
    assert!(
        lost.iter()
            .all(|t| cluster.state.tasks()[&t.id].status.state.is_ended())
    );
}

#[test]
fn a_node_that_a_new_leader_has_no_heartbeat_of_keeps_its_tasks() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 4, |_| {});
    cluster.settle();
    cluster.set_node(NodeId(1), NodeState::Unknown);
    assert_eq!(cluster.pass().transactions, []);
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    // An update leaves them alone, too, until the node sends a heartbeat.
    let old = cluster
        .live(service)
        .into_iter()
        .filter(|t| t.node == Some(NodeId(1)))
        .count();
    assert_eq!((old, cluster.live(service).len()), (2, 4));
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.settle();
    let current = cluster.state.services()[&service].template_revision;
    assert!(
        cluster
            .live(service)
            .iter()
            .all(|t| t.template_revision == current)
    );
}

#[test]
fn tasks_of_a_drained_node_end_before_their_successors_start() {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.set_availability(NodeId(2), Availability::Pause);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.set_availability(NodeId(2), Availability::Active);
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.pass();
    assert_eq!(
        cluster.live(service),
        [],
        "started before the old tasks ended"
    );
    cluster.settle();
    assert_eq!(
        (
            cluster.count_on(service, NodeId(2)),
            cluster.running(service)
        ),
        (2, 2)
    );
}

#[test]
fn a_paused_node_keeps_its_tasks_and_gets_no_new_ones() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.set_availability(NodeId(1), Availability::Pause);
    cluster.scale(service, 4);
    cluster.settle();
    assert_eq!(
        (
            cluster.count_on(service, NodeId(1)),
            cluster.count_on(service, NodeId(2))
        ),
        (1, 3)
    );
}

/// Creates a service that only the second of two nodes fits.
fn service_on_node_2(cluster: &mut TestCluster, replicas: u32) -> ServiceId {
    let service = cluster.service(1, replicas, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
    });
    cluster.settle();
    service
}

#[test]
fn successors_without_a_suitable_node_wait_and_give_the_reason() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = service_on_node_2(&mut cluster, 2);
    // Tasks without a lease would stay.
    cluster.update(service, |spec| {
        spec.template.disconnect.stop_after_ms = Some(5_000)
    });
    cluster.settle();
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.settle();
    let waits = cluster.slot(service, 1);
    assert_eq!(
        waits.status.message,
        "no suitable node: 1 of 2 nodes fails node.hostname==node2; 1 of 2 nodes is down"
    );
    // The successor must not start while its predecessor still runs.
    cluster.set_node(NodeId(2), NodeState::Ready);
    cluster.pass();
    assert!(cluster.slot(service, 1).node.is_none());
    cluster.settle();
    assert_eq!(cluster.slot(service, 1).id, waits.id);
    assert_eq!(cluster.running(service), 2);
}

#[test]
fn tasks_that_nothing_could_replace_continue_when_their_node_returns() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = service_on_node_2(&mut cluster, 3);
    let before = cluster.live(service);
    for state in [NodeState::Down, NodeState::Ready] {
        cluster.set_node(NodeId(2), state);
        cluster.settle();
    }
    assert_eq!(cluster.live(service), before);
}

#[test]
fn a_single_task_stays_on_a_node_that_is_down_if_no_other_node_fits() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = service_on_node_2(&mut cluster, 1);
    let only = cluster.slot(service, 1).id;
    cluster.set_node(NodeId(2), NodeState::Down);
    assert_eq!(cluster.pass().transactions, []);
    cluster.set_node(NodeId(2), NodeState::Ready);
    assert_eq!(cluster.pass().transactions, []);
    assert_eq!(cluster.live_slots(service), [1]);
    assert_eq!(cluster.slot(service, 1).id, only);

    // The task is replaced on another node when one fits.
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.pass();
    cluster.update(service, |spec| spec.template.placement.constraints.clear());
    cluster.pass();
    assert_eq!(cluster.count_on(service, NodeId(1)), 1);
    assert_eq!(cluster.state.tasks()[&only].desired, TaskState::Shutdown);
}

#[test]
fn a_single_task_on_a_node_that_is_down_ends_if_the_node_is_drained_or_its_lease_expires() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = service_on_node_2(&mut cluster, 1);
    let only = cluster.slot(service, 1).id;
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.pass();
    cluster.set_availability(NodeId(2), Availability::Drain);
    cluster.pass();
    assert_eq!(cluster.state.tasks()[&only].desired, TaskState::Shutdown);

    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
        spec.template.disconnect.stop_after_ms = Some(2_000);
    });
    cluster.settle();
    let only = cluster.slot(service, 1).id;
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.pass();
    assert_eq!(cluster.state.tasks()[&only].desired, TaskState::Shutdown);
}

#[test]
fn tasks_of_a_removed_node_are_replaced_at_once_despite_the_restart_policy() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |spec| {
        spec.template.restart.max_attempts = Some(1);
        spec.template.restart.delay_ms = Some(0);
    });
    cluster.settle();
    for slot in 1..=3 {
        // With this failure, the restart policy allows no further one.
        let id = cluster.slot(service, slot).id;
        cluster.report(id, TaskState::Failed);
        cluster.settle();
    }
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [1, 2, 3]);
    assert_eq!(cluster.count_on(service, NodeId(2)), 3);
    assert!(
        !cluster
            .tasks(service)
            .iter()
            .any(|t| t.status.state == TaskState::Orphaned)
    );
}

#[test]
fn the_task_of_a_removed_node_is_replaced_once_its_predecessor_has_ended() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.condition = RestartCondition::None;
    });
    cluster.settle();
    let first = cluster.slot(service, 1).id;
    cluster.set_node(NodeId(1), NodeState::Down);
    cluster.settle();
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.apply(vec![Op::RemoveNode(NodeId(2))]);
    cluster.pass();
    assert!(
        cluster.live(service).is_empty(),
        "the first task still runs"
    );
    cluster.report(first, TaskState::Failed);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [1]);
}
