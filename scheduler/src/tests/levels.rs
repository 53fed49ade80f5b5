use super::cluster::TestCluster;
use super::volumes::{report, with};
use api::model::*;
use api::state::State;

#[test]
fn volumes_are_stored_once_all_managers_support_them() {
    let mut cluster = TestCluster::new();
    cluster.state = State::new();
    let nodes = [1, 2, 3].map(|node| cluster.node(node));
    for node in &nodes[..2] {
        cluster.update_node(*node, |spec| spec.role = Role::Manager);
    }
    cluster.describe(nodes[2], |node| node.volumes = vec!["data".into()]);
    let service = cluster.service(1, 1, with(["data"]));
    report(&mut cluster, 1, &[]);
    assert_eq!(
        (cluster.state.level(), cluster.state.volumes().len()),
        (0, 0)
    );
    assert_eq!(cluster.nodes_of(service), [3]);
    report(&mut cluster, 2, &[]);
    assert_eq!(cluster.state.level(), LEVEL);
    assert_eq!(
        Vec::from_iter(cluster.state.volumes()["data"].homes()),
        [("svc1.1", nodes[2])]
    );
}

#[test]
fn a_node_that_would_ignore_a_setting_gets_no_such_task() {
    let mut cluster = TestCluster::with_nodes(1);
    cluster.describe(NodeId(1), |node| node.version = "0.1.0".into());
    let plain = cluster.service(1, 1, |_| {});
    let confined = cluster.service(2, 1, |spec| spec.template.container.read_only = true);
    let copied = cluster.service(3, 1, |spec| {
        with(["conf"])(spec);
        spec.template.container.mounts[0].options.project = Some(ProjectPath {
            digest: Some("0".repeat(64)),
            ..ProjectPath::default()
        });
    });
    for (stores_containers, level, running) in [
        (false, 0, [1, 0, 0]),
        (true, 0, [1, 1, 0]),
        (true, LEVEL, [1, 1, 1]),
    ] {
        cluster.describe(NodeId(1), |node| {
            (node.stores_containers, node.level) = (stores_containers, level)
        });
        cluster.settle();
        assert_eq!(
            [plain, confined, copied].map(|service| cluster.running(service)),
            running
        );
        assert_eq!(
            cluster
                .message(copied, 1)
                .ends_with("too old for project files"),
            level == 0
        );
    }
}
