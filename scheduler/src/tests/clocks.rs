//! A leader whose clock was wrong by years, and is right again.

use super::cluster::TestCluster;
use super::volumes::{report, with};
use api::model::*;

const DAY_MS: u64 = 24 * 3_600_000;
const RIGHT: Timestamp = Timestamp(1_800_000_000_000);
const AHEAD: Timestamp = Timestamp(1_900_000_000_000);

fn cluster_at(now: Timestamp) -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(2);
    cluster.now = now;
    cluster
}

/// Lets the task of the first slot fail at this time, and waits for its restart.
fn crash(cluster: &mut TestCluster, service: ServiceId, at: Timestamp) {
    cluster.now = at;
    cluster.report(cluster.slot(service, 1).id, TaskState::Failed);
    cluster.settle();
}

#[test]
fn rare_crashes_do_not_use_up_the_attempts_of_a_window() {
    let mut cluster = cluster_at(AHEAD);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.max_attempts = Some(2);
        spec.template.restart.window_ms = Some(60_000);
        spec.template.restart.delay_ms = Some(0);
    });
    cluster.settle();
    for day in 0..5 {
        crash(&mut cluster, service, RIGHT.plus_ms(day * DAY_MS));
        assert_eq!(cluster.running(service), 1, "day {day}");
    }
    assert!(cluster.slot(service, 1).meta.created_at <= cluster.now);
}

#[test]
fn the_tasks_of_a_slot_keep_their_order_whichever_clock_was_wrong() {
    for times in [
        [RIGHT, AHEAD, RIGHT],
        [RIGHT, Timestamp(DAY_MS.cast_signed()), RIGHT],
    ] {
        let mut cluster = cluster_at(RIGHT);
        cluster.settings(|spec| spec.task_history = 10);
        let service = cluster.service(1, 1, |_| {});
        cluster.settle();
        let mut order = vec![cluster.slot(service, 1).id];
        for (at, minute) in times.into_iter().zip(1..) {
            cluster.now = at.plus_ms(minute * 60_000);
            cluster.pass();
            crash(&mut cluster, service, at.plus_ms(minute * 60_000));
            order.push(cluster.slot(service, 1).id);
        }
        let mut tasks = cluster.tasks(service);
        tasks.sort_by_key(|task| task.meta.created_at);
        assert_eq!(Vec::from_iter(tasks.iter().map(|task| task.id)), order);
        assert!(tasks.iter().all(|task| task.meta.updated_at <= cluster.now));
    }
}

#[test]
fn the_start_of_an_update_is_set_back() {
    let mut cluster = cluster_at(RIGHT);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    cluster.now = AHEAD;
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.now = RIGHT.plus_ms(60_000);
    cluster.pass();
    let update = cluster.state.services()[&service].update.clone().unwrap();
    assert!(update.started_at <= cluster.now);
}

#[test]
fn the_times_of_nodes_and_volumes_are_set_back_once() {
    let mut cluster = cluster_at(AHEAD);
    cluster.service(1, 1, with(["data"]));
    cluster.settle();
    report(&mut cluster, 1, &[("data", 7)]);
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.now = RIGHT;
    cluster.pass();
    let volume = &cluster.state.volumes()["data"];
    assert!(volume.copies.iter().all(|copy| copy.used_at < RIGHT));
    assert!(
        volume
            .users
            .values()
            .all(|user| user.task_created_at < RIGHT)
    );
    assert!(cluster.state.nodes()[&NodeId(2)].status.since < RIGHT);

    // The node keeps reporting this time.
    cluster.describe(NodeId(1), |node| {
        node.volume_reports.get_mut("data").unwrap().written_at = AHEAD;
    });
    cluster.pass();
    assert_eq!(cluster.pass().transactions, []);
}
