use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

fn volume(name: &str) -> Mount {
    Mount {
        source: MountSource::Volume(name.into()),
        target: format!("/{name}"),
        read_only: false,
        options: MountOptions::default(),
    }
}

/// Gives a service these volumes.
pub fn with<const N: usize>(names: [&'static str; N]) -> impl Fn(&mut ServiceSpec) {
    move |spec| spec.template.container.mounts = names.map(volume).into()
}

/// Lets a node report these volumes with their identities.
pub fn report(cluster: &mut TestCluster, node: u128, volumes: &[(&str, u128)]) {
    cluster.describe(NodeId(node), |node| {
        node.level = LEVEL;
        node.volumes = volumes.iter().map(|(name, _)| (*name).to_owned()).collect();
        let report = |id| VolumeReport {
            id: CopyId(id),
            written_at: Timestamp(0),
        };
        node.volume_reports = volumes
            .iter()
            .map(|(name, id)| ((*name).to_owned(), report(*id)))
            .collect();
    });
    cluster.settle();
}

pub fn forget(cluster: &mut TestCluster, name: &str, node: u128) {
    let op = crate::volumes::forget(&cluster.state, &cluster.state.volumes()[name], NodeId(node));
    cluster.apply(vec![op.unwrap()]);
    cluster.settle();
}

/// Returns the users that keep a node from removing the volume `data`.
fn users(cluster: &TestCluster, node: u128) -> Vec<String> {
    let lists = crate::volumes::retained(&cluster.state, [NodeId(node)].into_iter());
    lists[&NodeId(node)]
        .volumes
        .get("data")
        .cloned()
        .unwrap_or_default()
        .users
}

/// Returns a cluster of three nodes, and a service that runs with the volume `data` on the first.
pub fn database() -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    report(&mut cluster, 1, &[("data", 7)]);
    (cluster, service)
}

pub fn down(cluster: &mut TestCluster, node: u128) {
    cluster.set_node(NodeId(node), NodeState::Down);
    cluster.settle();
}

fn up(cluster: &mut TestCluster, node: u128) {
    cluster.set_node(NodeId(node), NodeState::Ready);
    cluster.settle();
}

const WAITS: &str = "waits for node1, which is down and has the data of volume data; \
                     bring the node back, or if it is lost for good, \
                     run `clusterctl volume forget data` to start without that data";

#[test]
fn a_task_returns_to_the_node_with_its_volume() {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    let first = cluster.slot(service, 1);
    assert_eq!(first.node, Some(NodeId(1)));
    // Other nodes have fewer tasks.
    cluster.service(2, 5, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()];
    });
    cluster.report(first.id, TaskState::Failed);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
    // A single task stays as it is while its node is down.
    down(&mut cluster, 1);
    assert_eq!(cluster.nodes_of(service), [1]);
    let lost = cluster.slot(service, 1);
    assert_eq!(
        crate::bound_volume(&cluster.state, &lost).as_deref(),
        Some("data")
    );
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert!(
        cluster
            .live(service)
            .iter()
            .any(|task| task.status.message == WAITS)
    );
    up(&mut cluster, 1);
    assert_eq!(
        (cluster.nodes_of(service), cluster.running(service)),
        (vec![1], 1)
    );
}

#[test]
fn a_drained_or_removed_node_is_waited_for_until_its_volume_is_forgotten() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    assert_eq!(
        cluster.message(service, 1),
        "waits for node1, which is drained and has the data of volume data; move it with `clusterctl volume move data NODE`"
    );
    cluster.set_availability(NodeId(1), Availability::Active);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    cluster.settle();
    assert!(
        cluster
            .message(service, 1)
            .contains("is on the removed node node1")
    );
    forget(&mut cluster, "data", 1);
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn volumes_can_be_ignored() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.placement.ignore_volumes = true
    });
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn remote_volumes_and_those_named_after_the_node_bind_no_task() {
    for change in [
        |mount: &mut Mount| {
            drop(
                mount
                    .options
                    .driver_opts
                    .insert("type".into(), "nfs".into()),
            )
        },
        |mount: &mut Mount| mount.source = MountSource::Volume("x_{{.Node.Hostname}}".into()),
    ] {
        let mut cluster = TestCluster::with_nodes(2);
        let service = cluster.service(1, 1, |spec| {
            let mut mount = volume("data");
            change(&mut mount);
            spec.template.container.mounts = vec![mount];
        });
        cluster.settle();
        cluster.set_availability(NodeId(1), Availability::Drain);
        cluster.settle();
        assert_eq!(cluster.nodes_of(service), [2]);
    }
}

#[test]
fn each_slot_returns_to_its_own_node() {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 3, with(["data"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1, 2, 3]);
    for node in [1, 3] {
        cluster.set_availability(NodeId(node), Availability::Drain);
    }
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [0, 2, 0]);
    for node in [1, 3] {
        cluster.set_availability(NodeId(node), Availability::Active);
    }
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1, 2, 3]);
    // With all copies in use, a new slot gets a new volume.
    cluster.node(4);
    cluster.scale(service, 5);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service)[3], 4);
    assert_eq!(cluster.running(service), 5);
}

#[test]
fn a_new_service_finds_the_volumes_that_nodes_report() {
    let mut cluster = TestCluster::with_nodes(4);
    for node in [2, 4] {
        cluster.describe(NodeId(node), |node| node.volumes = vec!["data".into()]);
    }
    let service = cluster.service(1, 3, with(["data"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2, 4, 1]);
    let mut cluster = TestCluster::with_nodes(2);
    cluster.describe(NodeId(1), |node| node.volumes = vec!["data".into()]);
    cluster.set_node(NodeId(1), NodeState::Down);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    assert_eq!(cluster.message(service, 1), WAITS);
    up(&mut cluster, 1);
    assert_eq!(cluster.nodes_of(service), [1]);
}

#[test]
fn services_that_share_a_volume_run_on_one_node() {
    let mut cluster = TestCluster::with_nodes(3);
    let services = [
        cluster.service(1, 1, with(["app"])),
        cluster.service(2, 1, with(["db"])),
        cluster.service(3, 1, |_| {}),
        cluster.service(4, 1, with(["db", "app"])),
    ];
    cluster.pass();
    assert_eq!(services.map(|id| cluster.nodes_of(id)[0]), [1, 1, 2, 1]);
}

#[test]
fn volumes_on_different_nodes_are_named() {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.describe(NodeId(1), |node| node.volumes = vec!["app".into()]);
    cluster.describe(NodeId(2), |node| node.volumes = vec!["db".into()]);
    let service = cluster.service(1, 1, with(["app", "db"]));
    cluster.settle();
    assert_eq!(
        cluster.message(service, 1),
        "the data of volume app is on node1, and that of volume db on node2; \
         bring them together with `clusterctl volume move`"
    );
}

#[test]
fn volumes_named_after_the_slot_belong_to_it() {
    let mut cluster = TestCluster::with_nodes(3);
    cluster.describe(NodeId(3), |node| node.volumes = vec!["data_1".into()]);
    cluster.describe(NodeId(1), |node| node.volumes = vec!["data_2".into()]);
    let service = cluster.service(1, 3, with(["data_{{.Task.Slot}}"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [3, 1, 2]);
}

#[test]
fn a_node_that_refused_the_task_holds_no_data() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.pass();
    cluster.report(cluster.slot(service, 1).id, TaskState::Rejected);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn a_service_that_is_scaled_to_0_and_back_returns_to_its_volume() {
    let mut cluster = TestCluster::with_nodes(3);
    cluster.service(1, 3, |_| {});
    cluster.settle();
    let service = cluster.service(2, 1, with(["data"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
    cluster.service(3, 1, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()];
    });
    cluster.settle();
    cluster.scale(service, 0);
    cluster.pass();
    cluster.scale(service, 1);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
}

#[test]
fn a_machine_that_joins_again_brings_its_volume_back_and_a_clone_does_not() {
    let (mut cluster, service) = database();
    report(&mut cluster, 2, &[("data", 7)]);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    report(&mut cluster, 3, &[("data", 8)]);
    assert_eq!(users(&cluster, 3), ["service svc1"]);
    assert_eq!(cluster.nodes_of(service), [0]);
    cluster.node(4);
    report(&mut cluster, 4, &[("data", 7)]);
    assert_eq!(cluster.nodes_of(service), [4]);
}

#[test]
fn a_later_service_gets_the_copy_that_was_used_last() {
    let (mut cluster, service) = database();
    down(&mut cluster, 1);
    forget(&mut cluster, "data", 1);
    report(&mut cluster, 2, &[("data", 8)]);
    up(&mut cluster, 1);
    report(&mut cluster, 3, &[("data", 9)]);
    assert_eq!([1, 2, 3].map(|node| users(&cluster, node).len()), [0, 1, 0]);
    cluster.apply(vec![Op::RemoveService(service)]);
    cluster.settle();
    assert!(users(&cluster, 2).is_empty());
    let service = cluster.service(2, 1, with(["data"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn scaling_down_keeps_the_replica_with_the_first_data() {
    let (mut cluster, service) = database();
    cluster.scale(service, 2);
    cluster.settle();
    report(&mut cluster, 2, &[("data", 8)]);
    down(&mut cluster, 1);
    cluster.scale(service, 1);
    cluster.settle();
    up(&mut cluster, 1);
    cluster.scale(service, 0);
    cluster.settle();
    assert_eq!(users(&cluster, 1), ["service svc1"]);
    assert!(users(&cluster, 2).is_empty());
    cluster.scale(service, 2);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1, 2]);
}

#[test]
fn scaling_down_does_not_give_up_the_data_that_a_remaining_slot_waits_for() {
    let (mut cluster, service) = database();
    cluster.scale(service, 2);
    cluster.settle();
    report(&mut cluster, 2, &[("data", 8)]);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    cluster.settle();
    cluster.scale(service, 1);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [0]);
    assert!(
        cluster
            .message(service, 1)
            .contains("the removed node node1")
    );
}

#[test]
fn a_volume_that_disappears_is_waited_for_unless_a_user_has_removed_it() {
    let (mut cluster, service) = database();
    report(&mut cluster, 1, &[]);
    cluster.report(cluster.slot(service, 1).id, TaskState::Failed);
    cluster.settle();
    assert!(
        cluster
            .message(service, 1)
            .contains("has disappeared from node1")
    );
    cluster.describe(NodeId(1), |node| node.removed_volumes = vec![CopyId(7)]);
    cluster.settle();
    assert_eq!(cluster.running(service), 1);
}

#[test]
fn a_vanished_volume_with_a_backup_is_waited_for_after_its_service_was_removed() {
    for is_saved in [true, false] {
        let (mut cluster, old) = database();
        let mut volume = (*cluster.state.volumes()["data"]).clone();
        volume.backups.push(BackupRecord {
            last: is_saved.then(|| VolumeBackup {
                at: cluster.now,
                repository: "offsite".into(),
                snapshot: "1a".into(),
                pause_ms: 0,
                ..Default::default()
            }),
            ..BackupRecord::default()
        });
        cluster.apply(vec![
            Op::PutVolume(Box::new(volume)),
            Op::RemoveService(old),
        ]);
        cluster.settle();
        report(&mut cluster, 1, &[]);
        let new = cluster.service(1, 1, with(["data"]));
        cluster.settle();
        assert_eq!(cluster.running(new), usize::from(!is_saved));
        if is_saved {
            assert!(cluster.message(new, 1).contains("has disappeared"));
            forget(&mut cluster, "data", 1);
            cluster.settle();
            assert_eq!(cluster.running(new), 1);
        }
    }
}

#[test]
fn a_renamed_service_waits_for_the_end_of_the_old_one() {
    let (mut cluster, old) = database();
    cluster.apply(vec![Op::RemoveService(old)]);
    let new = cluster.service(2, 1, with(["data"]));
    cluster.pass();
    assert_eq!(
        cluster.message(new, 1),
        "waits for node1, which is still running svc1.1 with volume data"
    );
    cluster.settle();
    assert_eq!(cluster.nodes_of(new), [1]);
}

#[test]
fn replicas_that_only_read_run_with_the_data() {
    let (mut cluster, _) = database();
    let web = cluster.service(2, 3, |spec| {
        spec.template.container.mounts = vec![Mount {
            read_only: true,
            ..volume("data")
        }];
    });
    cluster.settle();
    assert_eq!(cluster.nodes_of(web), [1, 1, 1]);
}

#[test]
fn a_task_prefers_the_node_with_its_unnamed_volumes() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    cluster.service(2, 3, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()]
    });
    cluster.settle();
    let status = TaskStatus {
        state: TaskState::Failed,
        slot_data: vec!["/data".into()],
        ..TaskStatus::default()
    };
    cluster.apply(vec![Op::SetTaskStatus {
        id: cluster.slot(service, 1).id,
        status,
    }]);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [1]);
    down(&mut cluster, 1);
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn an_external_share_is_used_on_any_node_that_has_it() {
    let mut cluster = TestCluster::with_nodes(3);
    for node in [2, 3] {
        cluster.describe(NodeId(node), |node| node.shares = vec!["data".into()]);
    }
    let service = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    down(&mut cluster, 2);
    assert_eq!(cluster.nodes_of(service), [3]);
}

#[test]
fn a_node_that_keeps_refusing_a_task_is_no_longer_preferred() {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.describe(NodeId(2), |node| {
        node.slots = vec![format!("{}.1", ServiceId(1))]
    });
    let service = cluster.service(1, 1, |spec| spec.template.restart.delay_ms = Some(0));
    for node in [2, 2, 2, 2, 2, 1] {
        cluster.pass();
        assert_eq!(cluster.nodes_of(service), [node]);
        cluster.report(cluster.slot(service, 1).id, TaskState::Rejected);
        cluster.now = cluster.pass().next.expect("a backoff");
    }
}

#[test]
fn a_first_task_that_was_never_reported_holds_its_slot() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 1, with(["data"]));
    cluster.pass();
    assert_eq!(cluster.slot(service, 1).status.state, TaskState::Assigned);
    down(&mut cluster, 1);
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    let live = cluster.live(service);
    assert!(live.iter().all(|task| task.node != Some(NodeId(2))));
    assert!(live.iter().any(|task| task.status.message == WAITS));
}
