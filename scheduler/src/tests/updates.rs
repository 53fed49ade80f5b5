use super::cluster::{TestCluster, tcp};
use api::model::*;

/// Returns the number of live tasks of the current version, and of older ones.
fn versions(cluster: &TestCluster, service: ServiceId) -> (usize, usize) {
    let spec = &cluster.state.services()[&service];
    let live = cluster.live(service);
    let new = live
        .iter()
        .filter(|t| cluster.state.is_current(spec, t))
        .count();
    (new, live.len() - new)
}

#[test]
fn an_update_replaces_one_task_at_a_time_and_stops_the_old_one_first() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for done in 0..3 {
        cluster.pass();
        assert_eq!(
            versions(&cluster, service),
            (done, 2 - done),
            "the old task has to be stopped first"
        );
        cluster.run_nodes();
        cluster.pass();
        assert_eq!(
            versions(&cluster, service),
            (done + 1, 2 - done),
            "the new task has to follow"
        );
        cluster.pass();
        assert_eq!(
            versions(&cluster, service),
            (done + 1, 2 - done),
            "the update has to wait until the new task is ready"
        );
        cluster.run_nodes();
    }
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
    assert_eq!(cluster.live_slots(service), [1, 2, 3]);
}

#[test]
fn a_failing_version_replaces_only_one_task() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.pass();
    cluster.run_nodes();
    for _ in 0..20 {
        let next = cluster.pass().next;
        cluster.now = next.unwrap_or(cluster.now);
        for task in cluster
            .live(service)
            .iter()
            .filter(|t| t.status.state < TaskState::Running)
        {
            cluster.report(task.id, TaskState::Failed);
        }
    }
    assert_eq!(versions(&cluster, service).1, 2);
}

#[test]
fn a_version_that_fails_without_restart_gives_its_slot_back() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.restart.condition = RestartCondition::None
    });
    cluster.pass();
    cluster.run_nodes();
    cluster.pass();
    let new = cluster
        .live(service)
        .into_iter()
        .find(|t| t.status.state < TaskState::Running)
        .unwrap();
    cluster.report(new.id, TaskState::Failed);
    cluster.settle();
    assert_eq!(versions(&cluster, service), (0, 3));
    cluster.update(service, |spec| {
        spec.template.force += 1;
        spec.template.restart = RestartPolicy::default()
    });
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
}

#[test]
fn an_update_continues_when_new_tasks_complete() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.restart.condition = RestartCondition::OnFailure
    });
    for _ in 0..10 {
        cluster.pass();
        cluster.run_nodes();
        let current = cluster.state.services()[&service].template_revision;
        for task in cluster
            .live(service)
            .iter()
            .filter(|t| t.template_revision == current)
        {
            cluster.report(task.id, TaskState::Complete);
        }
    }
    assert_eq!(cluster.live(service), []);
}

#[test]
fn a_version_without_a_suitable_node_replaces_no_task() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 3, |_| {});
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    });
    cluster.settle();
    assert_eq!(versions(&cluster, service), (1, 3));
    let waits = cluster
        .live(service)
        .into_iter()
        .find(|t| t.node.is_none())
        .unwrap();
    assert_eq!(
        waits.status.message,
        "no suitable node: 2 of 2 nodes fail node.labels.disk==ssd"
    );
    cluster.update_node(NodeId(2), |spec| {
        drop(spec.labels.insert("disk".into(), "ssd".into()))
    });
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
    assert_eq!(cluster.count_on(service, NodeId(2)), 3);
}

#[test]
fn a_task_that_never_had_a_node_does_not_block_an_update() {
    for pending in 1..=3 {
        let mut cluster = TestCluster::with_nodes(2);
        let service = cluster.service(1, 2, |spec| spec.ports = vec![tcp(80)]);
        cluster.settle();
        cluster.scale(service, 3);
        cluster.settle();
        // Make this slot the one without a node.
        if pending < 3 {
            let id = cluster.slot(service, pending).id;
            cluster.report(id, TaskState::Failed);
            cluster.settle();
        }
        let waiting = cluster
            .live(service)
            .into_iter()
            .find(|t| t.node.is_none())
            .unwrap()
            .slot;
        assert_eq!(waiting, pending);
        cluster.update(service, |spec| spec.template.force += 1);
        cluster.settle();
        assert_eq!(versions(&cluster, service), (3, 0));
        assert_eq!(cluster.running(service), 2);
    }
}

#[test]
fn tasks_that_are_not_ready_are_updated_at_once() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 4, |_| {});
    cluster.pass();
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.pass();
    assert_eq!(versions(&cluster, service), (0, 0));
    cluster.run_nodes();
    cluster.pass();
    assert_eq!(versions(&cluster, service), (4, 0));
}

#[test]
fn an_outdated_task_on_a_node_that_is_down_is_replaced_and_then_updated() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.pass();
    let stopping = cluster
        .tasks(service)
        .into_iter()
        .find(|t| t.desired == TaskState::Shutdown)
        .unwrap();
    cluster.set_node(stopping.node.unwrap(), NodeState::Down);
    cluster.pass();
    assert_eq!(versions(&cluster, service), (0, 2));
    cluster.settle();
    assert_eq!(versions(&cluster, service), (2, 0));
}

#[test]
fn changing_ports_replaces_tasks_and_scaling_does_not() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |_| {});
    cluster.settle();
    let before: Vec<_> = cluster.live(service).iter().map(|t| t.id).collect();
    cluster.scale(service, 3);
    cluster.settle();
    assert!(
        before
            .iter()
            .all(|id| cluster.live(service).iter().any(|t| t.id == *id))
    );
    cluster.scale(service, 2);
    cluster.update(service, |spec| spec.ports = vec![tcp(80)]);
    cluster.settle();
    assert!(cluster.live(service).iter().all(|t| t.ports == [tcp(80)]));
}

#[test]
fn a_node_that_is_down_or_drained_does_not_block_an_update() {
    for drained in [true, false] {
        let mut cluster = TestCluster::with_nodes(3);
        let service = cluster.service(1, 3, |spec| spec.ports = vec![tcp(80)]);
        cluster.settle();
        if drained {
            cluster.set_availability(NodeId(1), Availability::Drain);
        } else {
            cluster.set_node(NodeId(1), NodeState::Down);
        }
        cluster.settle();
        cluster.update(service, |spec| spec.template.force += 1);
        cluster.settle();
        // The task on the node that is down may still return.
        let absent = usize::from(!drained);
        assert_eq!(
            (versions(&cluster, service), cluster.running(service)),
            ((3, absent), 2 + absent)
        );
    }
}

/// Returns a settled service with three tasks and these settings for updates.
fn updated_by(policy: UpdatePolicy) -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 3, |spec| {
        spec.update = policy;
        spec.template.container.image = "old".into();
    });
    cluster.settle();
    (cluster, service)
}

fn update_state(cluster: &TestCluster, service: ServiceId) -> (UpdateState, String) {
    let update = cluster.state.services()[&service].update.clone().unwrap();
    (update.state, update.message.to_string())
}

/// Starts the tasks that match, and lets all others end that have to.
fn run_only(cluster: &mut TestCluster, starts: impl Fn(&Task) -> bool) {
    for task in cluster.tasks(ServiceId(1)) {
        if task.status.state.is_ended() || task.node.is_none() {
            continue;
        }
        if task.desired > TaskState::Running {
            cluster.report(task.id, TaskState::Shutdown);
        } else if task.status.state < TaskState::Running {
            let state = match starts(&task) {
                true => TaskState::Running,
                false => TaskState::Failed,
            };
            cluster.report(task.id, state);
        }
    }
}

#[test]
fn a_new_task_that_starts_first_replaces_the_old_one_once_it_is_ready() {
    let (mut cluster, service) = updated_by(UpdatePolicy {
        order: UpdateOrder::StartFirst,
        ..UpdatePolicy::default()
    });
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for done in 0..3 {
        cluster.pass();
        assert_eq!(versions(&cluster, service), (done + 1, 3 - done));
        let ready = cluster
            .tasks(service)
            .iter()
            .filter(|t| t.is_ready())
            .count();
        assert_eq!(ready, 3, "the old task serves until the new one is ready");
        cluster.run_nodes();
        cluster.pass();
        assert_eq!(versions(&cluster, service), (done + 1, 2 - done));
        cluster.run_nodes();
    }
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
    assert_eq!(update_state(&cluster, service).0, UpdateState::Completed);
}

#[test]
fn as_many_tasks_as_configured_are_replaced_at_the_same_time() {
    for (parallelism, stopped) in [(1, 1), (2, 2), (0, 3)] {
        let (mut cluster, service) = updated_by(UpdatePolicy {
            parallelism,
            ..UpdatePolicy::default()
        });
        cluster.update(service, |spec| spec.template.force += 1);
        cluster.pass();
        assert_eq!(versions(&cluster, service), (0, 3 - stopped));
        cluster.settle();
        assert_eq!(versions(&cluster, service), (3, 0));
    }
}

#[test]
fn the_delay_runs_between_two_replacements() {
    let (mut cluster, service) = updated_by(UpdatePolicy {
        delay_ms: 7_000,
        ..UpdatePolicy::default()
    });
    let started = cluster.now;
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
    // Two delays, and the time for which the last task is watched.
    assert_eq!(cluster.now.since_ms(started), 2 * 7_000 + 5_000);
}

#[test]
fn a_failed_update_of_a_slot_with_data_pauses_until_its_task_recovers() {
    let mut cluster = TestCluster::with_nodes(3);
    let service = cluster.service(1, 3, super::revisions::with_volume);
    cluster.settle();
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for _ in 0..5 {
        let next = cluster.pass().next;
        cluster.now = next.unwrap_or(cluster.now);
        run_only(&mut cluster, |_| false);
    }
    cluster.pass();
    let (state, message) = update_state(&cluster, service);
    assert_eq!(state, UpdateState::Paused);
    assert_eq!(message, "task svc1.1 failed: failed");
    assert_eq!(versions(&cluster, service).1, 2);
    cluster.settle();
    assert_eq!(versions(&cluster, service), (3, 0));
    assert_eq!(
        update_state(&cluster, service),
        (UpdateState::Completed, String::new())
    );
}

#[test]
fn an_update_that_accepts_failures_replaces_the_other_tasks() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut cluster, service) = updated_by(UpdatePolicy {
            failure_action: FailureAction::Continue,
            order,
            ..UpdatePolicy::default()
        });
        cluster.update(service, |spec| spec.template.container.image = "new".into());
        for _ in 0..30 {
            let next = cluster.pass().next;
            cluster.now = next.unwrap_or(cluster.now);
            run_only(&mut cluster, |task| task.slot != 1);
        }
        let new = cluster.live(service);
        let new = new.iter().filter(|task| task.slot != 1 && task.is_ready());
        assert_eq!(new.count(), 2, "{order:?}");
        assert_eq!(update_state(&cluster, service).0, UpdateState::Updating);
    }
}

#[test]
fn an_update_that_continues_after_its_failure_keeps_the_reason() {
    let (mut cluster, service) = updated_by(UpdatePolicy {
        failure_action: FailureAction::Continue,
        ..UpdatePolicy::default()
    });
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for _ in 0..100 {
        cluster.pass();
        cluster.now = cluster.now.plus_ms(1_000);
        run_only(&mut cluster, |_| false);
    }
    cluster.settle();
    let update = cluster.state.services()[&service].update.clone().unwrap();
    assert_eq!(update.state, UpdateState::Completed);
    assert!(update.has_continued(), "{update:?}");
}

#[test]
fn a_task_that_finds_no_node_does_not_keep_an_update_open() {
    let (mut cluster, service) = updated_by(UpdatePolicy::default());
    cluster.update(service, |spec| {
        spec.mode.scale(4);
        spec.template.placement.max_replicas_per_node = Some(1);
    });
    cluster.settle();
    assert_eq!(cluster.running(service), 3);
    assert_eq!(update_state(&cluster, service).0, UpdateState::Completed);
}

#[test]
fn a_change_during_a_failing_update_keeps_the_way_back() {
    let (mut cluster, service) = updated_by(UpdatePolicy::default());
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    cluster.pass();
    run_only(&mut cluster, |_| false);
    cluster.update(service, |spec| spec.mode.scale(2));
    cluster.update(service, |spec| {
        spec.template.container.image = "newer".into()
    });
    let found = &cluster.state.services()[&service];
    let op = crate::rollback(&cluster.state, found, UpdateStatus::default()).unwrap();
    let api::state::Op::UpdateService { spec, .. } = op else {
        panic!("{op:?}");
    };
    assert_eq!(spec.template.container.image, "old");
}

#[test]
fn failures_below_the_ratio_or_with_continue_do_not_pause() {
    for policy in [
        UpdatePolicy {
            max_failure_permille: 400,
            ..UpdatePolicy::default()
        },
        UpdatePolicy {
            failure_action: FailureAction::Continue,
            ..UpdatePolicy::default()
        },
    ] {
        let (mut cluster, service) = updated_by(policy);
        cluster.update(service, |spec| spec.template.force += 1);
        cluster.pass();
        cluster.run_nodes();
        cluster.pass();
        run_only(&mut cluster, |_| false);
        cluster.pass();
        assert_eq!(update_state(&cluster, service).0, UpdateState::Updating);
        cluster.settle();
        assert_eq!(versions(&cluster, service), (3, 0));
    }
}

#[test]
fn an_automatic_rollback_opens_no_route_or_port_that_the_update_has_closed() {
    let (mut cluster, service) = updated_by(UpdatePolicy {
        failure_action: FailureAction::Rollback,
        ..UpdatePolicy::default()
    });
    let route = |port, allow: &[&str]| Route {
        host: "shop.test".into(),
        port,
        allow: allow.iter().map(ToString::to_string).collect(),
        forward_auth: allow.first().map(|_| api::model::ForwardAuth::default()),
        ..Route::default()
    };
    let access = api::model::PortAccess {
        protocol: api::model::Protocol::Tcp,
        target: super::cluster::tcp(7000).target,
        allow: vec!["10.0.0.0/8".into()],
    };
    cluster.update(service, |spec| {
        spec.routes = vec![route(80, &[])];
        spec.ports = vec![super::cluster::tcp(7000)];
    });
    cluster.settle();

    cluster.update(service, |spec| {
        spec.template.container.image = "new".into();
        spec.routes = vec![route(8080, &["10.0.0.0/8"])];
        spec.port_access = vec![access.clone()];
    });
    for _ in 0..4 {
        cluster.pass();
        let state = cluster.state.clone();
        run_only(&mut cluster, |task| {
            state.template(task).unwrap().container.image == "old"
        });
    }
    let spec = &cluster.state.services()[&service].spec;
    assert_eq!(spec.routes, [route(80, &["10.0.0.0/8"])]);
    assert_eq!(spec.port_access, [access]);
}

#[test]
fn a_rollback_leaves_the_tasks_that_were_not_replaced_alone() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut cluster, service) = updated_by(UpdatePolicy {
            failure_action: FailureAction::Rollback,
            order,
            ..UpdatePolicy::default()
        });
        let before: Vec<TaskId> = cluster.live(service).iter().map(|t| t.id).collect();
        cluster.update(service, |spec| spec.template.container.image = "new".into());
        for _ in 0..4 {
            cluster.pass();
            let state = cluster.state.clone();
            run_only(&mut cluster, |task| {
                state.template(task).unwrap().container.image == "old"
            });
        }
        cluster.settle();
        let spec = &cluster.state.services()[&service].spec;
        assert_eq!(spec.template.container.image, "old");
        let (state, message) = update_state(&cluster, service);
        assert_eq!(state, UpdateState::RolledBack);
        assert_eq!(message, "task svc1.1 failed: failed");
        let after = cluster.live(service);
        let kept = after.iter().filter(|t| before.contains(&t.id)).count();
        let expected = match order {
            UpdateOrder::StopFirst => 2,
            UpdateOrder::StartFirst => 3,
        };
        assert_eq!((after.len(), kept), (3, expected), "{order:?}");
    }
}

#[test]
fn a_node_without_the_image_fails_no_update_while_others_have_it() {
    let (mut cluster, service) = updated_by(UpdatePolicy::default());
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for _ in 0..40 {
        let decision = cluster.pass();
        for task in cluster.live(service) {
            if task.status.state == TaskState::Assigned {
                let state = match task.node {
                    Some(NodeId(2)) => TaskState::Running,
                    _ => TaskState::Rejected,
                };
                cluster.report(task.id, state);
            }
        }
        cluster.run_nodes();
        cluster.now = decision.next.unwrap_or(cluster.now);
        assert_ne!(update_state(&cluster, service).0, UpdateState::Paused);
    }
    assert_eq!(versions(&cluster, service), (3, 0));
}

#[test]
fn a_job_runs_each_task_until_it_succeeds_and_again_after_a_change() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 2, |spec| spec.job = true);
    cluster.settle();
    let [first, second] = [1, 2].map(|slot| cluster.slot(service, slot).id);
    cluster.report(first, TaskState::Complete);
    cluster.report(second, TaskState::Failed);
    cluster.settle();
    assert_eq!(
        cluster.live_slots(service),
        [2],
        "only the failed one restarts"
    );
    let again = cluster.slot(service, 2).id;
    cluster.report(again, TaskState::Complete);
    cluster.settle();
    assert_eq!(cluster.live(service), []);
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1, 2]);
}
