use super::cluster::TestCluster;
use api::model::*;

#[test]
fn tasks_run_only_on_nodes_that_have_their_devices() {
    let mut cluster = TestCluster::with_nodes(3);
    let request = |spec: &mut ServiceSpec| {
        spec.template.container.device_requests =
            DeviceRequest::from_docker("acme", Some(2), &[], &[]).unwrap();
    };
    let (replicated, global) = (cluster.service(1, 2, request), cluster.global(2, request));
    let gpus = |count| {
        (0..count)
            .map(|n| format!("acme.example/gpu={n}"))
            .collect()
    };
    cluster.describe(NodeId(1), |node| node.devices = gpus(1));
    cluster.settle();
    for service in [replicated, global] {
        assert_eq!(
            cluster.message(service, 1),
            "no suitable node: 3 of 3 nodes have no set of 2 devices acme/gpu in /etc/cdi or /var/run/cdi"
        );
    }
    cluster.describe(NodeId(2), |node| node.devices = gpus(2));
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(replicated), cluster.nodes_of(global)),
        (vec![2, 2], vec![2])
    );
    // A driver's upgrade rewrites its CDI file.
    cluster.describe(NodeId(2), |node| node.devices.clear());
    cluster.settle();
    assert_eq!(
        (cluster.nodes_of(replicated), cluster.nodes_of(global)),
        (vec![2, 2], vec![2])
    );
}
