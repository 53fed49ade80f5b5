//! Replicas with their own data keep their quorum, stay spread, and keep a fixed address.

use super::cluster::{TestCluster, attached};
use super::volumes::{down, report, with};
use api::model::*;

const DB: ServiceId = ServiceId(1);

/// Returns three nodes, each with the replica of its number and that replica's volume.
fn members() -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(3);
    cluster.service(1, 3, with(["data{{.Task.Slot}}"]));
    cluster.settle();
    assert_eq!(cluster.nodes_of(DB), [1, 2, 3]);
    (1..=3).for_each(|node| report(&mut cluster, node, &[(&format!("data{node}"), node)]));
    cluster
}

fn change(cluster: &mut TestCluster) {
    cluster.update(DB, |spec| spec.template.force += 1);
    cluster.settle();
}

/// Returns the slots with a ready task of the current and of an earlier configuration.
fn ready(cluster: &TestCluster) -> (Vec<u32>, Vec<u32>) {
    let (state, tasks) = (&cluster.state, cluster.live(DB));
    let slots = |is_current| {
        let own = tasks.iter().filter(|it| {
            state.is_ready(it) && state.is_current(&state.services()[&DB], it) == is_current
        });
        Vec::from_iter(own.map(|it| it.slot))
    };
    (slots(true), slots(false))
}

#[test]
fn an_update_waits_for_a_member_that_is_down_until_it_returns_or_the_user_insists() {
    for insists in [false, true] {
        let mut cluster = members();
        down(&mut cluster, 3);
        change(&mut cluster);
        assert_eq!(ready(&cluster), (vec![], vec![1, 2]));
        let message = &cluster.state.services()[&DB]
            .update
            .as_ref()
            .unwrap()
            .message;
        assert!(
            Reason::AwaitsReplicas.is_in(message) && message.contains("--update-parallelism 2"),
            "{message}"
        );
        match insists {
            true => cluster.update(DB, |spec| spec.update.parallelism = 2),
            false => cluster.set_node(NodeId(3), NodeState::Ready),
        }
        loop {
            let is_idle = cluster.pass().transactions.is_empty();
            let (new, old) = ready(&cluster);
            assert!(
                new.len() + old.len() >= if insists { 1 } else { 2 },
                "{new:?} {old:?}"
            );
            if !cluster.run_nodes() && is_idle {
                break;
            }
        }
        assert_eq!(
            ready(&cluster).0,
            if insists { vec![1, 2] } else { vec![1, 2, 3] }
        );
    }
}

#[test]
fn of_two_drained_members_one_runs_until_the_other_is_back() {
    let mut cluster = members();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    let waits = crate::kept_by_drain(&cluster.state, &cluster.state.nodes()[&NodeId(2)]);
    assert!(waits[0].contains(".1 is down"), "{waits:?}");
    cluster.set_availability(NodeId(2), Availability::Drain);
    cluster.settle();
    assert_eq!(ready(&cluster).0, [2, 3]);
    cluster.set_availability(NodeId(1), Availability::Active);
    cluster.settle();
    assert_eq!(ready(&cluster).0, [1, 3]);
}

#[test]
fn the_reason_why_a_drain_waits_keeps_its_fix() {
    let mut cluster = members();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.settle();
    let waits = crate::kept_by_drain(&cluster.state, &cluster.state.nodes()[&NodeId(2)]);
    let cause = waits[0].cause();
    assert!(cause.starts_with("the stop of "), "{cause}");
    assert!(cause.ends_with("could cost the quorum"), "{cause}");
    let command = &waits[0].cures()[0].command;
    assert!(command.contains("--update-parallelism 2"), "{command}");
}

#[test]
fn a_member_keeps_its_address_in_an_update() {
    let mut cluster = TestCluster::with_current_nodes(3);
    cluster.settle();
    let network = cluster.network(1, "10.7.0.0/24");
    cluster.service(1, 3, |spec| {
        with(["data{{.Task.Slot}}"])(spec);
        spec.template.networks = attached(network);
    });
    cluster.settle();
    (1..=3).for_each(|node| report(&mut cluster, node, &[(&format!("data{node}"), node)]));
    let addresses = |cluster: &TestCluster| {
        let tasks = cluster.live(DB);
        std::collections::BTreeMap::from_iter(
            tasks.iter().map(|it| (it.slot, it.addresses.clone())),
        )
    };
    let before = addresses(&cluster);
    for _ in 0..2 {
        change(&mut cluster);
        assert_eq!(ready(&cluster).0, [1, 2, 3]);
        assert_eq!(addresses(&cluster), before);
    }
}

#[test]
fn start_first_keeps_replicas_on_a_busy_node() {
    let mut cluster = TestCluster::with_current_nodes(1);
    cluster.service(2, 3, |_| ());
    cluster.settle();
    cluster.node(2);
    cluster.service(1, 2, |spec| spec.update.order = UpdateOrder::StartFirst);
    cluster.settle();
    let before = cluster.nodes_of(DB);
    assert_ne!(before[0], before[1]);
    for _ in 0..3 {
        change(&mut cluster);
        assert_eq!(cluster.nodes_of(DB), before);
    }
}

#[test]
fn a_single_task_has_the_chosen_address_after_an_update_and_after_the_loss_of_its_node() {
    let mut cluster = TestCluster::with_current_nodes(2);
    cluster.settle();
    let network = cluster.network(1, "10.7.0.0/29");
    let chosen = TaskAddress {
        network,
        addr: [10, 7, 0, 3].into(),
    };
    cluster.service(1, 0, |spec| {
        (spec.template.networks, spec.addresses) = (attached(network), vec![chosen])
    });
    cluster.service(2, 2, |spec| spec.template.networks = attached(network));
    cluster.settle();
    cluster.scale(ServiceId(2), 0);
    cluster.scale(DB, 1);
    cluster.settle();
    assert_eq!(cluster.slot(DB, 1).addresses, [chosen]);
    change(&mut cluster);
    assert_eq!(cluster.slot(DB, 1).addresses, [chosen]);
    let home = cluster.nodes_of(DB)[0];
    down(&mut cluster, home);
    assert_ne!(cluster.nodes_of(DB), [home]);
    cluster.scale(DB, 2);
    cluster.settle();
    assert_eq!(
        (cluster.slot(DB, 1).addresses, cluster.running(DB)),
        (vec![chosen], 2)
    );
}
