//! Volumes of plugins.

use super::cluster::TestCluster;
use super::volumes::{down, report, with};
use api::model::*;

fn start_plugin(cluster: &mut TestCluster, node: u128, is_global: bool) {
    cluster.describe(NodeId(node), |node| {
        node.volume_plugins
            .insert("ebs".into(), VolumePlugin { is_global });
    });
    cluster.settle();
}

fn of_plugin(spec: &mut ServiceSpec) {
    with(["data"])(spec);
    spec.template.container.mounts[0].options.driver = "rexray/ebs:latest".into();
}

#[test]
fn a_task_waits_for_the_plugin_and_stays_with_a_local_one_until_the_user_shares_it() {
    let mut cluster = TestCluster::with_current_nodes(3);
    let service = cluster.service(1, 1, of_plugin);
    cluster.settle();
    assert!(
        cluster
            .message(service, 1)
            .contains("3 of 3 nodes have no volume plugin ebs")
    );
    start_plugin(&mut cluster, 2, false);
    report(&mut cluster, 2, &[("data", 7)]);
    cluster.describe(NodeId(2), |node| {
        node.plugin_volumes = [("data".into(), "ebs".into())].into()
    });
    assert_eq!(cluster.nodes_of(service), [2]);
    start_plugin(&mut cluster, 3, false);
    cluster.set_availability(NodeId(2), Availability::Drain);
    cluster.settle();
    assert!(cluster.message(service, 1).contains("`x-shared: true`"));
    assert!(crate::volumes::plugin_refusal(&cluster.state, "data").is_some());
    down(&mut cluster, 2);
    cluster.update(service, |spec| {
        spec.template.container.mounts[0].options.labels =
            [(SHARED_LABEL.into(), "true".into())].into();
    });
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [3]);
}

#[test]
fn a_global_plugin_holds_no_task_and_its_volume_is_kept_everywhere() {
    let mut cluster = TestCluster::with_current_nodes(3);
    start_plugin(&mut cluster, 1, true);
    start_plugin(&mut cluster, 2, true);
    let service = cluster.service(1, 1, of_plugin);
    cluster.settle();
    cluster.describe(NodeId(1), |node| node.shares = vec!["data".into()]);
    down(&mut cluster, 1);
    assert_eq!(cluster.nodes_of(service), [2]);
    let lists = crate::volumes::retained(&cluster.state, (1..=3).map(NodeId));
    for list in lists.values() {
        assert!(list.needs_plugins);
        assert_eq!(list.volumes["data"].users, ["service svc1"]);
    }
}

#[test]
fn a_plugins_volume_on_one_node_leaves_the_plain_one_of_another_alone() {
    let mut cluster = TestCluster::with_current_nodes(2);
    report(&mut cluster, 1, &[("data", 7)]);
    cluster.describe(NodeId(2), |node| {
        node.plugin_volumes = [("data".into(), "ebs".into())].into();
    });
    assert_eq!(crate::volumes::plugin_refusal(&cluster.state, "data"), None);
}
