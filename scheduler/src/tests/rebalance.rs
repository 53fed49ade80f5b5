//! Rebalancing.

use super::cluster::TestCluster;
use crate::rebalance::{self, Pinned};
use api::model::Reason;
use api::model::*;

/// Starts a rebalance, and returns the number of its moves.
fn start(cluster: &mut TestCluster) -> usize {
    let plan = rebalance::plan(&cluster.state, |_| true);
    let (count, ops) = (
        plan.moves.iter().map(|(_, moves)| moves.len()).sum(),
        plan.ops(cluster.now),
    );
    cluster.apply(ops);
    count
}

fn join(cluster: &mut TestCluster, n: u128) {
    let id = cluster.node(n);
    cluster.describe(id, |node| node.level = LEVEL);
}

fn counts(cluster: &TestCluster, services: &[ServiceId]) -> Vec<usize> {
    let on = |node: &NodeId| {
        services
            .iter()
            .map(|service| cluster.count_on(*service, *node))
            .sum()
    };
    cluster.state.nodes().keys().map(on).collect()
}

#[test]
fn tasks_move_at_the_pace_of_their_updates() {
    for (order, fewest) in [(UpdateOrder::StopFirst, 5), (UpdateOrder::StartFirst, 6)] {
        let mut cluster = TestCluster::with_current_nodes(1);
        let service = cluster.service(1, 6, |spec| {
            spec.update.order = order;
            spec.update.delay_ms = 7_000;
        });
        cluster.settle();
        cluster.now = cluster.now.plus_ms(60_000);
        join(&mut cluster, 2);
        join(&mut cluster, 3);
        let began = cluster.now;
        assert_eq!(start(&mut cluster), 4);
        let mut lowest = 6;
        for _ in 0..60 {
            let next = cluster.pass().next;
            lowest = lowest.min(cluster.running(service));
            if !cluster.run_nodes() {
                cluster.now = next.unwrap_or(cluster.now);
            }
        }
        assert_eq!(
            (counts(&cluster, &[service]), lowest),
            (vec![2, 2, 2], fewest),
            "{order:?}"
        );
        assert!(cluster.now.since_ms(began) >= 3 * 7_000);
        let done = &cluster.state.services()[&service];
        assert_eq!(
            (done.update.as_ref().unwrap().state, &done.previous),
            (UpdateState::Completed, &None)
        );
        assert_eq!(start(&mut cluster), 0);
    }
}

#[test]
fn single_tasks_are_levelled_and_data_stays() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let plain: Vec<ServiceId> = (1..=4).map(|n| cluster.service(n, 1, |_| {})).collect();
    let bound = cluster.service(5, 1, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()];
    });
    let db = cluster.service(6, 1, |spec| {
        spec.template.placement.ignore_volumes = true;
        spec.template.container.mounts = vec![Mount {
            source: MountSource::Volume("data".into()),
            target: "/data".into(),
            read_only: false,
            options: MountOptions::default(),
        }];
    });
    cluster.settle();
    join(&mut cluster, 2);
    let pinned = rebalance::plan(&cluster.state, |_| true).pinned;
    assert_eq!(
        pinned
            .iter()
            .map(|(s, why)| (s.id, *why))
            .collect::<Vec<_>>(),
        [(db, Pinned::Data)]
    );
    assert_eq!(start(&mut cluster), 3);
    cluster.settle();
    assert_eq!(
        (counts(&cluster, &plain), counts(&cluster, &[bound, db])),
        (vec![1, 3], vec![2, 0])
    );
}

#[test]
fn spread_preferences_come_before_the_load() {
    let mut cluster = TestCluster::with_current_nodes(3);
    let zone = |cluster: &mut TestCluster, n, zone: &str| {
        cluster.update_node(NodeId(n), |spec| {
            drop(spec.labels.insert("zone".into(), zone.into()))
        });
    };
    (1..=3).for_each(|n| zone(&mut cluster, n, "a"));
    let service = cluster.service(1, 6, |spec| {
        spec.template.placement.spread = vec![ConstraintKey::NodeLabel("zone".into())];
    });
    cluster.settle();
    join(&mut cluster, 4);
    zone(&mut cluster, 4, "b");
    start(&mut cluster);
    cluster.settle();
    assert_eq!(counts(&cluster, &[service]), [1, 1, 1, 3]);
}

#[test]
fn a_failure_ends_the_rebalance_and_rolls_nothing_back() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let service = cluster.service(1, 2, |spec| {
        spec.update.failure_action = FailureAction::Rollback
    });
    cluster.scale(service, 4);
    cluster.settle();
    let before = cluster.live(service);
    join(&mut cluster, 2);
    start(&mut cluster);
    for _ in 0..10 {
        cluster.now = cluster.pass().next.unwrap_or(cluster.now);
        for task in cluster
            .live(service)
            .iter()
            .filter(|task| task.is_prefetch())
        {
            cluster.report(task.id, TaskState::Rejected);
        }
    }
    cluster.settle();
    assert_eq!(cluster.live(service), before);
    let update = cluster.state.services()[&service].update.clone().unwrap();
    assert!(
        Reason::RebalanceStopped.is_in(&update.message),
        "{update:?}"
    );
}

#[test]
fn the_setting_rebalances_when_a_node_returns() {
    for (is_on, expected) in [(true, [2, 2]), (false, [4, 0])] {
        let mut cluster = TestCluster::with_current_nodes(2);
        cluster.settings(|spec| spec.auto_rebalance = is_on);
        let service = cluster.service(1, 4, |_| {});
        cluster.settle();
        cluster.set_node(NodeId(2), NodeState::Down);
        cluster.settle();
        cluster.now = cluster.now.plus_ms(600_000);
        cluster.set_node(NodeId(2), NodeState::Ready);
        cluster.pass();
        assert_eq!(
            cluster.state.services()[&service].update,
            None,
            "the node may be flapping"
        );
        cluster.settle();
        assert_eq!(counts(&cluster, &[service]), expected);
    }
}

#[test]
fn a_rebalance_ends_beside_a_failed_slot_and_without_its_target() {
    for loses_target in [false, true] {
        let mut cluster = TestCluster::with_current_nodes(1);
        let service = cluster.service(1, 5, |spec| {
            spec.template.restart.condition = RestartCondition::None
        });
        cluster.settle();
        cluster.report(cluster.slot(service, 1).id, TaskState::Failed);
        cluster.settle();
        cluster.now = cluster.now.plus_ms(60_000);
        join(&mut cluster, 2);
        assert_eq!(start(&mut cluster), 2);
        if loses_target {
            cluster.set_availability(NodeId(2), Availability::Pause);
        }
        cluster.settle();
        let update = cluster.state.services()[&service].update.clone().unwrap();
        assert_eq!(
            (
                update.state,
                Reason::RebalanceStopped.is_in(&update.message)
            ),
            (UpdateState::Completed, loses_target)
        );
    }
}
