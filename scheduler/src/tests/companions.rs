use super::cluster::{TestCluster, tcp};
use api::model::*;

/// Creates a VPN service, and one that uses its network.
fn services(cluster: &mut TestCluster) -> [ServiceId; 2] {
    let companion = cluster.service(1, 1, |spec| {
        spec.template.network_mode = NetworkMode::Service("svc2".into());
    });
    [cluster.service(2, 1, |_| {}), companion]
}

#[test]
fn a_companion_waits_for_its_service_and_follows_it() {
    let mut cluster = TestCluster::with_nodes(2);
    let [host, companion] = services(&mut cluster);
    cluster.pass();
    assert_eq!(
        cluster.message(companion, 1),
        "waits for service svc2 to run"
    );
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(host), cluster.nodes_of(companion)),
        (vec![1], vec![1])
    );
    let before = cluster.slot(companion, 1).id;
    assert_eq!(cluster.pass().transactions, []);
    // The interfaces go with a task that restarts on the same node, too.
    cluster.now = cluster.now.plus_ms(1);
    cluster.report(cluster.slot(host, 1).id, TaskState::Failed);
    cluster.settle();
    assert_ne!(cluster.slot(companion, 1).id, before);
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(host), cluster.nodes_of(companion)),
        (vec![2], vec![2])
    );
}

#[test]
fn a_service_returns_to_the_node_with_its_companions_volumes() {
    let mut cluster = TestCluster::with_nodes(2);
    let [host, companion] = services(&mut cluster);
    cluster.update(companion, |spec| {
        spec.template.container.mounts = vec![Mount {
            source: MountSource::Volume("data".into()),
            target: "/data".into(),
            read_only: false,
            options: MountOptions::default(),
        }];
    });
    cluster.settle();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(host), cluster.nodes_of(companion)),
        (vec![0], vec![0])
    );
    assert!(
        cluster
            .message(host, 1)
            .starts_with("waits for node1, which is drained and has")
    );
    cluster.set_availability(NodeId(1), Availability::Active);
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(host), cluster.nodes_of(companion)),
        (vec![1], vec![1])
    );
}

#[test]
fn a_service_with_the_nodes_network_publishes_no_ports() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 2, |spec| {
        spec.ports = vec![tcp(80)];
        spec.template.network_mode = NetworkMode::Host;
    });
    cluster.settle();
    assert_eq!(cluster.running(service), 2);
}

#[test]
fn a_service_that_joins_processes_or_ipc_follows_the_other_service() {
    let edits: [fn(&mut ContainerSpec); 2] = [
        |spec| spec.pid_service = Some("svc2".into()),
        |spec| spec.ipc_service = Some("svc2".into()),
    ];
    for edit in edits {
        let mut cluster = TestCluster::with_nodes(2);
        let companion = cluster.service(1, 1, |spec| edit(&mut spec.template.container));
        let host = cluster.service(2, 1, |_| {});
        cluster.settle();
        assert_eq!(
            (cluster.nodes_of(host), cluster.nodes_of(companion)),
            (vec![1], vec![1])
        );
        cluster.set_availability(NodeId(1), Availability::Drain);
        cluster.settle();
        assert_eq!(
            (cluster.nodes_of(host), cluster.nodes_of(companion)),
            (vec![2], vec![2])
        );
    }
}
