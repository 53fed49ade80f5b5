//! A ready task runs until its successor is possible.

use super::cluster::{TestCluster, attached, tcp};
use crate::forecast::{Obstacle, obstacles};
use api::model::Reason;
use api::model::*;

/// Returns the ready tasks in order of their slots.
fn ready(cluster: &TestCluster, service: ServiceId) -> Vec<TaskId> {
    let live = cluster.live(service).into_iter();
    live.filter(Task::is_ready).map(|task| task.id).collect()
}

fn prefetches(cluster: &TestCluster, service: ServiceId) -> Vec<Task> {
    cluster
        .live(service)
        .into_iter()
        .filter(Task::is_prefetch)
        .collect()
}

fn is_updated(cluster: &TestCluster, id: ServiceId) -> bool {
    let service = &cluster.state.services()[&id];
    let is_new = |task: &Task| task.is_ready() && cluster.state.is_current(service, task);
    cluster.live(id).iter().all(is_new)
        && service
            .update
            .as_ref()
            .is_some_and(|u| u.state == UpdateState::Completed)
}

fn obstacle(cluster: &TestCluster) -> Option<Obstacle> {
    obstacles(&cluster.state, |_| true)
        .pop()
        .map(|(_, obstacle)| obstacle)
}

#[test]
fn the_old_task_stops_once_the_successors_node_has_the_image() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let old = ready(&cluster, service);
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    cluster.pass();
    let prefetch = prefetches(&cluster, service).remove(0);
    cluster.report(prefetch.id, TaskState::Preparing);
    cluster.pass();
    assert_eq!(ready(&cluster, service), old);
    cluster.report(prefetch.id, TaskState::Ready);
    cluster.pass();
    assert_eq!(ready(&cluster, service), []);
    cluster.settle();
    assert!(is_updated(&cluster, service));
    assert_eq!(cluster.slot(service, 1).node, prefetch.node);
    assert_eq!(
        cluster.tasks(service).len(),
        2,
        "the prefetch leaves no record"
    );
}

#[test]
fn an_image_that_no_node_gets_stops_no_task() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 2, |spec| spec.template.restart.max_attempts = Some(1));
    cluster.settle();
    let old = ready(&cluster, service);
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for _ in 0..40 {
        cluster.now = cluster.pass().next.unwrap_or(cluster.now);
        for task in prefetches(&cluster, service) {
            cluster.report(task.id, TaskState::Rejected);
        }
    }
    assert_eq!(ready(&cluster, service), old);
    let update = cluster.state.services()[&service].update.clone().unwrap();
    assert_eq!(update.state, UpdateState::Paused);
    assert!(cluster.tasks(service).len() < 12, "the history is bounded");
    // The registry is back. Rejections have used up no attempt.
    cluster.settle();
    assert!(is_updated(&cluster, service));
}

#[test]
fn a_node_that_runs_the_image_or_an_earlier_release_gets_no_prefetch() {
    for (mut cluster, image) in [
        (TestCluster::with_current_nodes(1), ""),
        (TestCluster::with_nodes(1), "new"),
    ] {
        let service = cluster.service(1, 1, |_| {});
        cluster.settle();
        cluster.update(service, |spec| {
            spec.template.force += 1;
            spec.template.container.image = image.into();
        });
        cluster.pass();
        assert_eq!(cluster.live(service), []);
    }
}

#[test]
fn a_constraint_that_no_node_meets_stops_no_task() {
    for mode in [ServiceMode::Replicated { replicas: 2 }, ServiceMode::Global] {
        let mut cluster = TestCluster::with_current_nodes(2);
        let service = cluster.service(1, 2, |spec| spec.mode = mode);
        cluster.settle();
        let old = ready(&cluster, service);
        cluster.update(service, |spec| {
            spec.template.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
        });
        let reason = "no suitable node: 2 of 2 nodes fail node.labels.disk==ssd";
        assert_eq!(
            obstacle(&cluster),
            Some(Obstacle::NoSuccessor(reason.into()))
        );
        cluster.settle();
        assert_eq!(ready(&cluster, service), old);
        let live = cluster.live(service);
        assert!(
            live.iter()
                .any(|task| task.status.message.contains("node.labels.disk==ssd"))
        );
        cluster.update_node(NodeId(2), |spec| {
            drop(spec.labels.insert("disk".into(), "ssd".into()))
        });
        cluster.settle();
        assert!(is_updated(&cluster, service), "{mode:?}");
    }
}

#[test]
fn a_successor_may_take_all_that_the_old_task_holds() {
    type Scarcity = fn(&mut ServiceSpec);
    let scarce: [Scarcity; 4] = [
        |spec| spec.ports = vec![tcp(80)],
        |spec| spec.template.placement.max_replicas_per_node = Some(1),
        |spec| spec.template.container.resources.memory_bytes_reserved = Some(3 << 30),
        |spec| spec.template.networks = attached(NetworkId(1)),
    ];
    for (limit, order) in scarce
        .iter()
        .flat_map(|s| [(s, UpdateOrder::StopFirst), (s, UpdateOrder::StartFirst)])
    {
        let mut cluster = TestCluster::with_current_nodes(2);
        cluster.network(1, "10.1.0.0/29");
        let service = cluster.service(1, 8, |spec| {
            spec.update.order = order;
            limit(spec);
        });
        cluster.settle();
        let fitting = u32::try_from(cluster.running(service)).unwrap();
        assert!(fitting < 8);
        cluster.scale(service, fitting);
        cluster.settle();
        cluster.update(service, |spec| spec.template.container.image = "new".into());
        let is_announced = matches!(obstacle(&cluster), Some(Obstacle::NoRoomBeside(_)));
        assert_eq!(is_announced, order == UpdateOrder::StartFirst);
        cluster.settle();
        assert!(is_updated(&cluster, service), "{order:?}");
    }
}

#[test]
fn an_update_says_that_it_has_stopped_a_task_first() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let service = cluster.service(1, 1, |spec| {
        spec.update.order = UpdateOrder::StartFirst;
        spec.ports = vec![tcp(80)];
    });
    cluster.settle();
    let id = cluster.slot(service, 1).id;
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.pass();
    cluster.run_nodes();
    cluster.pass();
    let status = TaskStatus {
        state: TaskState::Shutdown,
        ready_ms: Some(1),
        ..TaskStatus::default()
    };
    cluster.apply(vec![api::state::Op::SetTaskStatus { id, status }]);
    cluster.settle();
    assert_eq!(
        cluster.state.services()[&service]
            .update
            .as_ref()
            .unwrap()
            .message,
        api::model::Message::from(Reason::StoppedFirst)
    );
}

#[test]
fn two_services_swap_their_ports() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let [a, b] =
        [1, 2].map(|n: u16| cluster.service(n.into(), 1, |spec| spec.ports = vec![tcp(n)]));
    cluster.settle();
    cluster.update(a, |spec| spec.ports = vec![tcp(2)]);
    cluster.update(b, |spec| spec.ports = vec![tcp(1)]);
    cluster.settle();
    assert!(is_updated(&cluster, a) && is_updated(&cluster, b));
}

#[test]
fn a_drain_starts_the_successor_first_if_the_service_does() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 1, |spec| spec.update.order = UpdateOrder::StartFirst);
    cluster.settle();
    let old = ready(&cluster, service);
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.pass();
    assert_eq!(
        (
            ready(&cluster, service),
            cluster.count_on(service, NodeId(2))
        ),
        (old, 1)
    );
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
    // Without another node, a drain stops the task all the same.
    cluster.set_availability(NodeId(2), Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [0]);
}

#[test]
fn an_update_waits_for_the_job_that_it_depends_on_and_a_rollback_does_not() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let job = cluster.service(1, 1, |spec| {
        spec.job = true;
        spec.template.restart.condition = RestartCondition::None;
    });
    let app = cluster.service(2, 1, |spec| {
        spec.depends_on = vec![Dependency {
            service: "svc1".into(),
            condition: DependencyCondition::Completed,
            restart: false,
        }];
    });
    let deploy = |cluster: &mut TestCluster, result| {
        for service in [job, app] {
            cluster.update(service, |spec| spec.template.force += 1);
        }
        cluster.settle();
        cluster.report(cluster.slot(job, 1).id, result);
        cluster.settle();
        ready(cluster, app)
    };
    let first = deploy(&mut cluster, TaskState::Complete);
    assert_eq!(first.len(), 1);
    assert_eq!(deploy(&mut cluster, TaskState::Failed), first);
    let live = cluster.live(app);
    assert!(
        live.iter()
            .any(|task| task.status.message == "waits for service svc1 to complete")
    );
    let third = deploy(&mut cluster, TaskState::Complete);
    assert!(third != first && is_updated(&cluster, app));

    cluster.update(job, |spec| spec.template.force += 1);
    let status = UpdateStatus {
        state: UpdateState::RollingBack,
        started_at: cluster.now,
        ..UpdateStatus::default()
    };
    let op = crate::rollback(&cluster.state, &cluster.state.services()[&app], status).unwrap();
    cluster.apply(vec![op]);
    cluster.settle();
    assert!(ready(&cluster, app) != third && cluster.running(app) == 1);
}

#[test]
fn a_task_that_waits_for_its_successor_outlasts_a_cut() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let old = ready(&cluster, service);
    cluster.update(service, |spec| {
        spec.template.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    });
    for state in [NodeState::Ready, NodeState::Down, NodeState::Ready] {
        cluster.set_node(NodeId(1), state);
        cluster.settle();
    }
    assert_eq!(ready(&cluster, service), old);
}

#[test]
fn two_services_are_not_stopped_for_the_same_room() {
    type Growth = fn(&mut ServiceSpec);
    let growths: [Growth; 2] = [
        |spec| spec.template.container.resources.memory_bytes_reserved = Some(3 << 30),
        |spec| spec.ports = vec![tcp(80)],
    ];
    for grow in growths {
        let mut cluster = TestCluster::with_current_nodes(1);
        let services = [1, 2].map(|n| cluster.service(n, 1, |_| {}));
        cluster.settle();
        for service in services {
            cluster.update(service, grow);
        }
        cluster.settle();
        assert_eq!(services.map(|service| cluster.running(service)), [1, 1]);
        assert_eq!(
            services.map(|service| is_updated(&cluster, service)),
            [true, false]
        );
    }
}

#[test]
fn a_global_service_leaves_its_last_node_once_another_runs_it() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let on = |spec: &mut ServiceSpec, n| {
        spec.template.placement.constraints =
            vec![format!("node.hostname==node{n}").parse().unwrap()];
    };
    let service = cluster.global(1, |spec| on(spec, 1));
    cluster.settle();
    let old = ready(&cluster, service);
    cluster.update(service, |spec| on(spec, 2));
    cluster.pass();
    assert_eq!(ready(&cluster, service), old);
    cluster.settle();
    assert_eq!(cluster.nodes_of(service), [2]);
}

#[test]
fn rejected_successors_do_not_restart_a_task_that_has_completed() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.condition = RestartCondition::OnFailure
    });
    cluster.settle();
    cluster.now = cluster.now.plus_ms(1_000);
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    cluster.pass();
    cluster.report(prefetches(&cluster, service)[0].id, TaskState::Rejected);
    cluster.update(service, |spec| spec.template.container.image.clear());
    cluster.settle();
    cluster.report(cluster.slot(service, 1).id, TaskState::Complete);
    cluster.settle();
    assert_eq!(cluster.live(service), []);
}

#[test]
fn a_drain_warns_of_no_task_of_a_paused_update() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    cluster.update(service, |spec| spec.template.container.image = "new".into());
    for _ in 0..10 {
        cluster.now = cluster.pass().next.unwrap_or(cluster.now);
        for task in prefetches(&cluster, service) {
            cluster.report(task.id, TaskState::Rejected);
        }
    }
    let stopped = crate::stopped_by_drain(&cluster.state, &cluster.state.nodes()[&NodeId(1)]);
    assert_eq!(stopped, []);
}

#[test]
fn a_service_that_becomes_global_during_a_prefetch_gets_one_task_on_each_node() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.container.image = "new".into();
        spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
    });
    cluster.pass();
    assert_eq!(prefetches(&cluster, service)[0].node, Some(NodeId(2)));
    cluster.update(service, |spec| {
        spec.mode = ServiceMode::Global;
        spec.template.placement.constraints.clear();
    });
    cluster.pass();
    let live = cluster.live(service);
    let slots_on = |node| {
        let tasks = live.iter().filter(|task| task.node == Some(NodeId(node)));
        let slots: std::collections::BTreeSet<u32> = tasks.map(|task| task.slot).collect();
        slots.len()
    };
    assert_eq!(slots_on(1), 1);
    cluster.settle();
    assert_eq!([1, 2].map(|n| cluster.count_on(service, NodeId(n))), [1, 1]);
}

#[test]
fn an_update_moves_no_task_across_a_broken_network_path() {
    for (is_broken, expected_node) in [(false, 2), (true, 1)] {
        let mut cluster = TestCluster::with_current_nodes(2);
        cluster.set_availability(NodeId(2), Availability::Pause);
        let web = cluster.service(1, 1, |_| {});
        cluster.service(2, 1, |_| {});
        cluster.settle();
        cluster.set_availability(NodeId(2), Availability::Active);
        if is_broken {
            let first = cluster.state.nodes()[&NodeId(1)].addr;
            cluster.describe(NodeId(2), |node| node.packets_lost_from = vec![first]);
        }

        cluster.update(web, |spec| spec.template.container.image = "new".into());
        cluster.settle();
        assert!(is_updated(&cluster, web));
        assert_eq!(cluster.nodes_of(web), [expected_node]);
    }
}

#[test]
fn successors_that_have_waited_for_the_same_node_take_turns() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let service = cluster.service(1, 2, |spec| spec.update.parallelism = 2);
    cluster.settle();
    cluster.update(service, |spec| {
        spec.template.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    });
    cluster.settle();
    assert_eq!(cluster.live(service).len(), 4);

    cluster.update(service, |spec| spec.update.parallelism = 1);
    cluster.update_node(NodeId(1), |spec| {
        spec.labels.insert("disk".into(), "ssd".into());
    });
    for _ in 0..10 {
        cluster.pass();
        assert!(!ready(&cluster, service).is_empty());
        cluster.run_nodes();
    }
    cluster.settle();
    assert!(is_updated(&cluster, service));
}
