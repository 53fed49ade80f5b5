use super::cluster::TestCluster;
use api::model::*;

const SOURCE: &str = "/home/me/shop/app.db";

/// Runs a service that may write to a project file on the first of two nodes.
fn deploy() -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_current_nodes(2);
    let project = ProjectPath {
        written: "./app.db".into(),
        kind: ProjectKind::Copied,
        digest: Some("0".repeat(64)),
        root: None,
    };
    let service = cluster.service(1, 1, |spec| {
        spec.template.container.mounts = vec![Mount {
            source: MountSource::Bind(SOURCE.into()),
            target: "/app.db".into(),
            read_only: false,
            options: MountOptions {
                project: Some(project),
                ..MountOptions::default()
            },
        }];
    });
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
    (cluster, service)
}

#[test]
fn a_task_that_has_not_written_to_its_project_file_moves() {
    let (mut cluster, service) = deploy();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn a_task_waits_for_the_node_of_its_data_file() {
    let (mut cluster, service) = deploy();
    cluster.describe(NodeId(1), |node| {
        node.data_files = [(SOURCE.into(), SOURCE.into())].into();
    });
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    let message = cluster.message(service, 1);
    assert!(
        message.contains("without the data file ./app.db, which is on node1"),
        "{message}"
    );

    cluster.update(service, |spec| {
        spec.template.placement.ignore_volumes = true
    });
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}
