use super::cluster::TestCluster;
use super::volumes::{down, forget};
use PathKind::*;
use api::model::*;

const PATH: &str = "/srv/data";

/// Lets the nodes report what they have at the path.
fn report(cluster: &mut TestCluster, kinds: [PathKind; 3]) {
    for (node, kind) in (1..).zip(kinds) {
        cluster.describe(NodeId(node), |node| {
            node.paths = [(PATH.into(), kind)].into()
        });
    }
    cluster.settle();
}

fn deploy(replicas: u32, read_only: bool, kinds: [PathKind; 3]) -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_nodes(3);
    cluster.describe(NodeId(3), |node| node.level = LEVEL);
    let service = cluster.service(1, replicas, |spec| {
        spec.template.container.mounts = vec![Mount {
            source: MountSource::Bind(PATH.into()),
            target: "/data".into(),
            read_only,
            options: MountOptions::default(),
        }];
    });
    cluster.settle();
    assert!(
        cluster
            .message(service, 1)
            .contains("to report whether they have /srv/data")
    );
    report(&mut cluster, kinds);
    (cluster, service)
}

#[test]
fn a_task_leaves_its_folder_only_when_a_user_gives_it_up_and_then_for_a_node_with_content() {
    let (mut cluster, service) = deploy(1, false, [Missing, Empty, Folder]);
    assert_eq!(cluster.nodes_of(service), [3]);
    report(&mut cluster, [Folder; 3]);
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [3]);
    cluster.set_availability(NodeId(3), Availability::Drain);
    report(&mut cluster, [Missing, Empty, Folder]);
    assert!(
        cluster
            .message(service, 1)
            .contains("is drained and has the data of folder /srv/data")
    );
    report(&mut cluster, [Missing, Folder, Folder]);
    let message = cluster.message(service, 1);
    assert!(
        message.contains("the files that node2 has there"),
        "{message}"
    );
    forget(&mut cluster, PATH, 3);
    assert_eq!(cluster.nodes_of(service), [2]);
    // The folder that the task has left is out of date.
    cluster.set_availability(NodeId(3), Availability::Active);
    down(&mut cluster, 2);
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn network_file_systems_and_files_hold_no_task() {
    for kind in [Shared, File] {
        let (mut cluster, service) = deploy(1, false, [kind, Missing, kind]);
        down(&mut cluster, 1);
        assert_eq!(cluster.nodes_of(service), [3]);
    }
}

#[test]
fn replicas_write_a_folder_on_each_node_and_read_one_where_it_is() {
    let (cluster, service) = deploy(3, false, [Missing, Folder, Missing]);
    assert_eq!(cluster.nodes_of(service), [2, 1, 3]);
    let (cluster, service) = deploy(3, true, [Missing, Folder, Missing]);
    assert_eq!(cluster.nodes_of(service), [2, 2, 2]);
}

#[test]
fn a_task_waits_for_the_folder_of_a_lost_node_even_after_its_drain() {
    let (mut cluster, service) = deploy(1, false, [Missing, Missing, Folder]);
    report(&mut cluster, [Folder, Missing, Folder]);
    down(&mut cluster, 3);
    assert_eq!(cluster.nodes_of(service), [3]);
    cluster.set_availability(NodeId(3), Availability::Drain);
    cluster.settle();
    assert!(
        cluster
            .message(service, 1)
            .contains("--accept other-copy:/srv/data")
    );
    forget(&mut cluster, PATH, 3);
    assert_eq!(cluster.nodes_of(service), [1]);
}
