//! Services start after those they depend on.

use super::cluster::TestCluster;
use api::model::*;

fn on(names: &[&str]) -> Vec<Dependency> {
    let on = |name: &&str| Dependency {
        service: (*name).into(),
        ..Dependency::default()
    };
    names.iter().map(on).collect()
}

/// A database `svc1` and `svc2`, which depends on it.
fn two(nodes: u128) -> (TestCluster, ServiceId, ServiceId) {
    let mut cluster = TestCluster::with_nodes(nodes);
    // Made first, so that the order of ids doesn't do the work.
    let web = cluster.service(1, 2, |spec| {
        spec.name = "web".into();
        spec.depends_on = on(&["db"]);
    });
    let db = cluster.service(2, 1, |spec| spec.name = "db".into());
    (cluster, db, web)
}

fn waiting(cluster: &TestCluster, service: ServiceId) -> Vec<String> {
    let live = cluster.live(service).into_iter();
    live.filter(|task| task.node.is_none())
        .map(|task| task.status.message.to_string())
        .collect()
}

#[test]
fn a_service_starts_once_its_dependency_runs() {
    let (mut cluster, db, web) = two(2);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), ["waits for service db to start"; 2]);
    let task = cluster.slot(db, 1);
    cluster.report(task.id, TaskState::Preparing);
    cluster.pass();
    assert_eq!(
        waiting(&cluster, web).len(),
        2,
        "the database only prepares"
    );
    cluster.report(task.id, TaskState::Running);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), Vec::<String>::new());
}

#[test]
fn a_dependency_that_fails_later_stops_and_delays_nothing() {
    let (mut cluster, db, web) = two(2);
    cluster.settle();
    let task = cluster.slot(db, 1);
    cluster.report(task.id, TaskState::Failed);
    let restarted = cluster.slot(web, 1);
    cluster.report(restarted.id, TaskState::Failed);
    cluster.update(db, |spec| {
        spec.template.placement.constraints = vec!["node.role==manager".parse().unwrap()];
        spec.template.restart.condition = RestartCondition::None;
    });
    cluster.update(web, |spec| spec.template.force += 1);
    cluster.scale(web, 3);
    cluster.settle();
    assert_eq!((cluster.running(db), cluster.running(web)), (0, 3));
}

#[test]
fn a_dependency_that_will_never_run_delays_nothing() {
    let mut cluster = TestCluster::with_nodes(1);
    cluster.service(1, 0, |spec| spec.name = "none".into());
    let web = cluster.service(2, 1, |spec| spec.depends_on = on(&["none", "removed"]));
    cluster.settle();
    assert_eq!(cluster.running(web), 1);
}

#[test]
fn a_dependency_that_has_done_its_work_has_started() {
    let (mut cluster, db, web) = two(1);
    cluster.update(db, |spec| {
        spec.template.restart.condition = RestartCondition::OnFailure
    });
    cluster.pass();
    let task = cluster.slot(db, 1);
    cluster.report(task.id, TaskState::Complete);
    cluster.settle();
    assert_eq!((cluster.running(db), cluster.running(web)), (0, 2));
}

#[test]
fn a_service_waits_until_its_dependency_is_healthy_or_has_completed() {
    let with = |condition| {
        let mut cluster = TestCluster::with_nodes(1);
        let web = cluster.service(1, 1, |spec| {
            spec.depends_on = vec![Dependency {
                service: "db".into(),
                condition,
                ..Dependency::default()
            }];
        });
        let db = cluster.service(2, 1, |spec| {
            spec.name = "db".into();
            spec.job = condition == DependencyCondition::Completed;
        });
        cluster.pass();
        let task = cluster.slot(db, 1).id;
        (cluster, task, web)
    };
    // Its container runs, and its health check hasn't succeeded yet.
    let started = |cluster: &mut TestCluster, id| {
        let status = TaskStatus {
            state: TaskState::Starting,
            pid: Some(7),
            ..TaskStatus::default()
        };
        cluster.apply(vec![api::state::Op::SetTaskStatus { id, status }]);
        cluster.pass();
    };

    let (mut cluster, db, web) = with(DependencyCondition::Started);
    started(&mut cluster, db);
    assert_eq!(waiting(&cluster, web), [""; 0]);

    let (mut cluster, db, web) = with(DependencyCondition::Healthy);
    started(&mut cluster, db);
    assert_eq!(
        waiting(&cluster, web),
        ["waits for service db to become healthy"]
    );
    cluster.report(db, TaskState::Running);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), [""; 0]);

    let (mut cluster, db, web) = with(DependencyCondition::Completed);
    cluster.report(db, TaskState::Running);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), ["waits for service db to complete"]);
    cluster.report(db, TaskState::Complete);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), [""; 0]);
}

#[test]
fn an_update_waits_for_the_new_tasks_of_a_dependency_that_changed_too() {
    let (mut cluster, db, web) = two(2);
    cluster.settle();
    cluster.update(web, |spec| spec.template.force += 1);
    cluster.update(db, |spec| spec.template.force += 1);
    cluster.pass();
    assert_eq!(waiting(&cluster, web), ["waits for service db to start"]);
    assert_eq!(cluster.running(web), 2);
    cluster.settle();
    assert_eq!(waiting(&cluster, web), [""; 0]);
}

#[test]
fn an_update_waits_until_its_dependency_has_replaced_all_replicas() {
    let (mut cluster, db, web) = two(2);
    cluster.update(db, |spec| {
        spec.mode.scale(2);
        spec.update.delay_ms = 60_000;
    });
    cluster.settle();
    let old_web = cluster.slot(web, 1).id;

    cluster.update(web, |spec| spec.template.force += 1);
    cluster.update(db, |spec| spec.template.force += 1);
    for _ in 0..10 {
        cluster.pass();
        cluster.run_nodes();
    }
    assert!(cluster.state.tasks()[&old_web].is_ready());

    cluster.now = cluster.now.plus_ms(60_000);
    cluster.settle();
    assert_ne!(cluster.slot(web, 1).id, old_web);
}
