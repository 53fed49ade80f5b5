use super::cluster::{TestCluster, attached, tcp};
use api::model::*;

#[test]
fn nodes_are_chosen_by_tasks_of_the_service_then_all_tasks_then_id() {
    let mut cluster = TestCluster::with_nodes(3);
    let first = cluster.service(1, 4, |_| {});
    cluster.settle();
    let counts =
        |cluster: &TestCluster, service| [1, 2, 3].map(|n| cluster.count_on(service, NodeId(n)));
    assert_eq!(counts(&cluster, first), [2, 1, 1]);
    // No node has a task of this service, so those with fewer tasks come first.
    let second = cluster.service(2, 2, |_| {});
    cluster.settle();
    assert_eq!(counts(&cluster, second), [0, 1, 1]);
    // The number of the service's own tasks decides first.
    cluster.scale(second, 3);
    cluster.settle();
    assert_eq!(counts(&cluster, second), [1, 1, 1]);
}

#[test]
fn a_rejected_task_goes_to_another_node_even_if_that_has_more_tasks() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    let reject = |cluster: &mut TestCluster| {
        let task = cluster.slot(service, 1);
        cluster.report(task.id, TaskState::Rejected);
        cluster.settle();
        let next = cluster.slot(service, 1);
        assert_eq!(next.status.state, TaskState::Running);
        (task.node.unwrap(), next.node.unwrap())
    };
    let (first, second) = reject(&mut cluster);
    assert_ne!(first, second, "placed again on the node that rejected it");
    assert_eq!(cluster.count_on(service, second), 2);
    // The other node rejects the task, too: the first is next. A single node gets it again.
    assert_eq!(reject(&mut cluster), (second, first));
    cluster.set_availability(second, Availability::Drain);
    cluster.settle();
    assert_eq!(reject(&mut cluster), (first, first));
}

#[test]
fn ended_and_ending_tasks_do_not_count_as_load() {
    let mut cluster = TestCluster::with_nodes(2);
    let big = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.scale(big, 1);
    // Slot 2 on node 2 is stopped in the pass that places this task.
    let other = cluster.service(2, 1, |_| {});
    cluster.pass();
    assert_eq!(cluster.slot(other, 1).node, Some(NodeId(2)));
}

#[test]
fn the_message_of_an_unplaced_task_counts_nodes_by_reason() {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.set_availability(NodeId(1), Availability::Drain);
    let service = cluster.service(1, 1, |spec| {
        spec.template.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    });
    cluster.pass();
    let task = cluster.slot(service, 1);
    assert_eq!(task.status.state, TaskState::Pending);
    assert_eq!(
        task.status.message,
        "no suitable node: 1 of 2 nodes fails node.labels.disk==ssd; 1 of 2 nodes is drained"
    );
    assert_eq!(
        crate::explain(&cluster.state, &task),
        Some(task.status.message.clone())
    );
    cluster.now = cluster.now.plus_ms(60_000);
    assert_eq!(
        cluster.pass().transactions,
        [],
        "the same message is set again"
    );
    cluster.set_availability(NodeId(1), Availability::Active);
    cluster.pass();
    assert_eq!(
        cluster.slot(service, 1).status.message,
        "no suitable node: 2 of 2 nodes fail node.labels.disk==ssd"
    );
    cluster.update_node(NodeId(1), |spec| {
        drop(spec.labels.insert("disk".into(), "ssd".into()))
    });
    assert_eq!(crate::explain(&cluster.state, &task), None);
    cluster.settle();
    let placed = cluster.slot(service, 1);
    assert_eq!((placed.id, placed.node), (task.id, Some(NodeId(1))));
    assert_eq!(placed.status.message, "");
}

#[test]
fn the_message_of_an_unplaced_task_names_the_state_of_the_node() {
    let mut cluster = TestCluster::new();
    let service = cluster.service(1, 1, |_| {});
    cluster.pass();
    assert_eq!(
        cluster.slot(service, 1).status.message,
        "no suitable node: the cluster has none"
    );
    type Change = fn(&mut TestCluster);
    let cases: [(Change, &str); 4] = [
        (
            |w| w.set_node(NodeId(1), NodeState::Unknown),
            "is not ready yet",
        ),
        (|w| w.set_node(NodeId(1), NodeState::Down), "is down"),
        (
            |w| w.set_availability(NodeId(1), Availability::Pause),
            "is paused",
        ),
        (
            |w| w.set_availability(NodeId(1), Availability::Drain),
            "is drained",
        ),
    ];
    for (change, words) in cases {
        let mut cluster = TestCluster::with_nodes(1);
        change(&mut cluster);
        let service = cluster.service(1, 1, |_| {});
        cluster.pass();
        let message = cluster.slot(service, 1).status.message;
        assert_eq!(
            message.as_str(),
            format!("no suitable node: the only one {words}")
        );
    }
}

#[test]
fn constraints_match_as_in_swarm() {
    let mut cluster = TestCluster::with_nodes(7);
    let id = NodeId(7);
    cluster.update_node(id, |spec| {
        drop(spec.labels.insert("disk".into(), "ssd".into()))
    });
    let own = id.to_string();
    let yes = [
        &format!("node.id=={own}"),
        "node.id!=0000000000000000000000001",
        "node.id!=nonsense",
        "node.hostname==NODE7",
        "node.role == worker",
        "node.role != manager",
        "node.platform.arch==amd64",
        "node.platform.arch==X86_64",
        "node.platform.arch!=arm64",
        "node.platform.os==Linux",
        "node.ip==192.168.0.7",
        "node.ip==192.168.0.0/24",
        "node.ip!=192.168.1.0/24",
        "node.labels.disk==SSD",
        "node.labels.disk!=hdd",
        "node.labels.missing!=1",
        "engine.labels.missing!=1",
    ];
    let no = [
        "node.id==nonsense",
        "node.hostname!=node7",
        "node.role==manager",
        "node.platform.arch==aarch64",
        "node.platform.arch!=x86_64",
        "node.ip==192.168.0.8",
        "node.ip!=192.168.0.0/16",
        "node.labels.DISK==ssd",
        "node.labels.missing==1",
        "engine.labels.disk==ssd",
    ];
    for (text, holds) in yes.iter().map(|t| (*t, true)).chain(no.map(|t| (t, false))) {
        let constraint: Constraint = text.parse().unwrap();
        let node = &cluster.state.nodes()[&id];
        assert_eq!(crate::place::matches(node, &constraint), holds, "{text}");
    }
}

#[test]
fn all_constraints_must_hold_and_the_first_that_fails_is_named() {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 1, |spec| {
        spec.template.placement.constraints = ["node.hostname!=node1", "node.ip==192.168.0.1"]
            .map(|t| t.parse().unwrap())
            .into();
    });
    cluster.pass();
    assert_eq!(
        cluster.slot(service, 1).status.message,
        "no suitable node: 2 of 3 nodes fail node.ip==192.168.0.1; 1 of 3 nodes fails node.hostname!=node1"
    );
}

#[test]
fn a_published_port_has_one_holder_per_node_and_the_message_names_it() {
    let mut cluster = TestCluster::with_nodes(2);
    let first = cluster.service(1, 1, |spec| spec.ports = vec![tcp(5000)]);
    let second = cluster.service(2, 2, |spec| spec.ports = vec![tcp(80), tcp(5000)]);
    cluster.settle();
    assert_eq!(cluster.count_on(first, NodeId(1)), 1);
    assert_eq!(cluster.count_on(second, NodeId(2)), 1);
    assert_eq!(
        cluster.slot(second, 2).status.message,
        "no suitable node: 1 of 2 nodes has port 5000/tcp taken by svc1.1; \
         1 of 2 nodes has port 80/tcp taken by svc2.1"
    );
    // UDP and TCP ports of the same number are independent.
    let udp = PublishedPort {
        protocol: Protocol::Udp,
        ..tcp(5000)
    };
    let third = cluster.service(3, 2, |spec| spec.ports = vec![udp]);
    cluster.settle();
    assert_eq!(cluster.running(third), 2);
    cluster.scale(first, 0);
    cluster.settle();
    assert_eq!(
        cluster.slot(second, 2).node,
        Some(NodeId(1)),
        "the port is not released when its task has ended"
    );
}

#[test]
fn at_most_three_port_holders_are_named() {
    let mut cluster = TestCluster::with_nodes(6);
    let service = cluster.service(1, 7, |spec| spec.ports = vec![tcp(80)]);
    cluster.settle();
    assert_eq!(
        cluster.slot(service, 7).status.message,
        "no suitable node: 6 of 6 nodes have port 80/tcp taken by svc1.1, svc1.2, svc1.3 and others"
    );
}

#[test]
fn a_full_network_is_named_in_the_message() {
    let mut cluster = TestCluster::with_nodes(2);
    let network = cluster.network(1, "10.1.0.0/29");
    let service = cluster.service(1, 6, |spec| spec.template.networks = attached(network));
    cluster.settle();
    assert_eq!(cluster.running(service), 5);
    assert_eq!(
        cluster.slot(service, 6).status.message,
        "network net1 has no free address (of 5)"
    );
    let first = cluster.slot(service, 1).id;
    cluster.scale(service, 5);
    cluster.settle();
    cluster.report(first, TaskState::Failed);
    cluster.settle();
    assert_eq!(cluster.running(service), 5);
}

#[test]
fn tasks_of_an_encrypted_network_run_only_on_nodes_that_encrypt() {
    let mut cluster = TestCluster::with_nodes(2);
    let id = cluster.network_with(1, "10.1.0.0/24", |spec| spec.encrypted = true);
    cluster.describe(NodeId(1), |node| {
        node.encryption_problem = "no TUN devices".into();
    });
    let service = cluster.service(1, 2, |spec| spec.template.networks = attached(id));
    cluster.settle();
    let message = cluster.slot(service, 1).status.message.clone();
    let (old, no_tun) = ("its clusterd is too old", "no TUN devices");
    for reason in [old, no_tun] {
        assert!(
            message.contains(&format!("unable to encrypt ({reason})")),
            "{message}"
        );
    }
    cluster.describe(NodeId(2), |node| node.encryption_key = "key".into());
    cluster.settle();
    for slot in [1, 2] {
        assert_eq!(cluster.slot(service, slot).node, Some(NodeId(2)));
    }
}
