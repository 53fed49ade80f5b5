//! A service that takes a volume over waits for the task that gives it up. One that shares the volume doesn't.

use super::cluster::TestCluster;
use super::revisions::{end, play};
use super::volumes::with;
use api::model::*;
use api::state::Op;

const FIRST: ServiceId = ServiceId(1);
const SECOND: ServiceId = ServiceId(2);

/// Returns a cluster of one node, on which one service for each of the volumes has run for a minute.
fn running<const N: usize>(volumes: [&'static str; N]) -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(1);
    for (number, name) in (1..).zip(volumes) {
        cluster.service(number, 1, with([name]));
    }
    play(&mut cluster, 60);
    cluster
}

/// Gives a service another volume, in an update whose image no node can get.
fn fail_to_leave(cluster: &mut TestCluster, service: ServiceId) {
    cluster.update(service, |spec| {
        with(["other"])(spec);
        spec.template.container.image = "missing".into();
    });
    play(cluster, 60);
}

fn ready_task(cluster: &TestCluster, service: ServiceId) -> Option<Task> {
    cluster.live(service).into_iter().find(Task::is_ready)
}

fn crash(cluster: &mut TestCluster, service: ServiceId) {
    let task = ready_task(cluster, service).unwrap();
    end(cluster, &task, TaskState::Failed);
    play(cluster, 60);
}

fn is_updated(cluster: &TestCluster, service: ServiceId) -> bool {
    let state = &cluster.state;
    ready_task(cluster, service)
        .is_some_and(|task| state.is_current(&state.services()[&service], &task))
}

#[test]
fn a_service_that_shares_a_volume_restarts_and_updates_while_another_fails_to_leave_it() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    crash(&mut cluster, FIRST);
    assert!(ready_task(&cluster, FIRST).is_some());

    cluster.update(FIRST, |spec| spec.template.force += 1);
    play(&mut cluster, 60);
    assert!(is_updated(&cluster, FIRST));
}

#[test]
fn a_service_that_fails_to_leave_a_shared_volume_restarts_with_it() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    crash(&mut cluster, SECOND);
    assert!(ready_task(&cluster, SECOND).is_some());
}

#[test]
fn a_service_that_fails_to_leave_a_shared_volume_restarts_after_an_update_of_the_other_user() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    cluster.update(FIRST, |spec| spec.template.force += 1);
    play(&mut cluster, 60);
    crash(&mut cluster, SECOND);
    assert!(ready_task(&cluster, SECOND).is_some());
}

#[test]
fn a_service_that_fails_to_leave_a_volume_restarts_beside_a_newer_service_that_shared_it() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, FIRST);
    crash(&mut cluster, FIRST);
    assert!(ready_task(&cluster, FIRST).is_some());
}

#[test]
fn a_service_returns_from_no_replicas_while_another_fails_to_leave_their_volume() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    cluster.scale(FIRST, 0);
    play(&mut cluster, 60);
    cluster.scale(FIRST, 1);
    play(&mut cluster, 60);
    assert!(ready_task(&cluster, FIRST).is_some());
}

#[test]
fn a_service_that_is_created_again_still_shares_its_volume_with_one_that_fails_to_leave_it() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    let name = cluster.state.services()[&FIRST].spec.name.clone();
    cluster.apply(vec![Op::RemoveService(FIRST)]);
    play(&mut cluster, 60);

    let again = cluster.service(3, 1, |spec| {
        with(["data"])(spec);
        spec.name = name;
    });
    play(&mut cluster, 60);
    assert!(ready_task(&cluster, again).is_some());

    crash(&mut cluster, SECOND);
    assert!(ready_task(&cluster, SECOND).is_some());
}

#[test]
fn a_service_of_another_name_waits_although_the_volume_was_shared() {
    let mut cluster = running(["data", "data"]);
    fail_to_leave(&mut cluster, SECOND);
    cluster.apply(vec![Op::RemoveService(FIRST)]);
    let other = cluster.service(3, 1, with(["data"]));
    play(&mut cluster, 60);
    assert!(ready_task(&cluster, other).is_none());
}

/// Returns a cluster in which the first service reads a volume, and the second one fails to leave it.
fn reader_beside_stuck_writer() -> TestCluster {
    let mut cluster = running(["data", "data"]);
    cluster.update(FIRST, |spec| {
        spec.template.container.mounts[0].read_only = true
    });
    play(&mut cluster, 60);
    fail_to_leave(&mut cluster, SECOND);
    cluster
}

#[test]
fn a_reader_is_updated_while_the_writer_fails_to_leave_the_volume() {
    let mut cluster = reader_beside_stuck_writer();
    cluster.update(FIRST, |spec| spec.template.force += 1);
    play(&mut cluster, 60);
    assert!(is_updated(&cluster, FIRST));

    crash(&mut cluster, SECOND);
    assert!(ready_task(&cluster, SECOND).is_some());
}

#[test]
fn a_reader_that_becomes_a_writer_takes_the_volume_over() {
    let mut cluster = reader_beside_stuck_writer();
    cluster.update(FIRST, with(["data"]));
    play(&mut cluster, 60);
    assert!(ready_task(&cluster, FIRST).is_some());
    assert!(!is_updated(&cluster, FIRST));

    crash(&mut cluster, SECOND);
    assert!(is_updated(&cluster, FIRST));
    assert!(ready_task(&cluster, SECOND).is_none());
}

#[test]
fn a_reader_that_is_created_again_as_a_writer_waits() {
    let mut cluster = reader_beside_stuck_writer();
    let name = cluster.state.services()[&FIRST].spec.name.clone();
    cluster.apply(vec![Op::RemoveService(FIRST)]);
    let writer = cluster.service(3, 1, |spec| {
        with(["data"])(spec);
        spec.name = name;
    });
    play(&mut cluster, 60);
    assert!(ready_task(&cluster, writer).is_none());
}

#[test]
fn a_volume_that_one_transaction_passes_on_is_not_shared() {
    for (first_volume, is_shared) in [("own", false), ("data", true)] {
        let mut cluster = running([first_volume, "data"]);
        let update = |id, volume, image: &str| {
            let service = &cluster.state.services()[&id];
            let mut spec = service.spec.clone();
            with([volume])(&mut spec);
            spec.template.container.image = image.into();
            Op::UpdateService {
                id,
                spec: Box::new(spec),
                vips: service.vips.clone(),
                at_revision: service.meta.revision,
                update: None,
            }
        };
        let ops = vec![
            update(FIRST, "data", "next"),
            update(SECOND, "other", "missing"),
        ];
        cluster.apply(ops);
        play(&mut cluster, 60);
        // A further attempt doesn't turn the new writer into a sharer.
        cluster.update(SECOND, |spec| spec.template.force += 1);
        play(&mut cluster, 60);
        crash(&mut cluster, SECOND);
        assert!(is_updated(&cluster, FIRST));
        assert_eq!(ready_task(&cluster, SECOND).is_some(), is_shared);
    }
}

#[test]
fn a_service_that_gets_a_volume_keeps_its_old_task_until_the_last_writer_has_ended() {
    let mut cluster = running(["own", "data"]);
    let old = ready_task(&cluster, FIRST).unwrap();
    fail_to_leave(&mut cluster, SECOND);
    cluster.update(FIRST, with(["data"]));
    play(&mut cluster, 60);
    assert_eq!(ready_task(&cluster, FIRST).unwrap().id, old.id);
    let live = cluster.live(FIRST);
    let waiting = live.iter().find(|task| task.node.is_none()).unwrap();
    assert_eq!(
        waiting.status.message.to_string(),
        "waits for node1, which is still running svc2.1 with volume data, \
         until the update of svc2 is finished or rolled back"
    );

    // The volume has a new writer, so the earlier one must not return to it.
    crash(&mut cluster, SECOND);
    assert!(is_updated(&cluster, FIRST));
    assert!(ready_task(&cluster, SECOND).is_none());
}

#[test]
fn services_pass_their_volumes_on_in_a_circle() {
    let mut cluster = running(["a", "b", "c"]);
    for (number, name) in (1..).zip(["b", "c", "a"]) {
        cluster.update(ServiceId(number), with([name]));
    }
    play(&mut cluster, 60);
    assert!((1..=3).all(|number| is_updated(&cluster, ServiceId(number))));
}
