//! Services that a user stops and starts.

use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

fn set_stopped(cluster: &mut TestCluster, services: &[ServiceId], is_stopped: bool) {
    let ops = services.iter().map(|id| Op::SetStop {
        id: *id,
        stop: is_stopped.then(ServiceStop::default),
    });
    cluster.apply(ops.collect());
}

fn update_state(cluster: &TestCluster, service: ServiceId) -> UpdateState {
    cluster.state.services()[&service]
        .update
        .as_ref()
        .unwrap()
        .state
}

fn member(spec: &mut ServiceSpec, name: &str, on: Option<(&str, DependencyCondition)>) {
    spec.name = name.into();
    spec.stack = Some("shop".into());
    spec.depends_on
        .extend(on.map(|(service, condition)| Dependency {
            service: service.into(),
            condition,
            restart: false,
        }));
}

/// Returns a running stack in which `web` waits for the job `migrate`, and that job for `db`.
fn shop() -> (TestCluster, [ServiceId; 3]) {
    let mut cluster = TestCluster::with_current_nodes(2);
    cluster.apply(vec![Op::PutStack(Stack {
        name: "shop".into(),
        ..Stack::default()
    })]);
    let web = cluster.service(1, 2, |spec| {
        member(
            spec,
            "web",
            Some(("migrate", DependencyCondition::Completed)),
        );
    });
    let migrate = cluster.service(2, 1, |spec| {
        member(spec, "migrate", Some(("db", DependencyCondition::Healthy)));
        spec.job = true;
    });
    let db = cluster.service(3, 1, |spec| member(spec, "db", None));
    cluster.settle();
    cluster.report(cluster.slot(migrate, 1).id, TaskState::Complete);
    cluster.settle();
    assert_eq!(cluster.running(web), 2);
    (cluster, [web, migrate, db])
}

#[test]
fn clients_stop_first_and_start_last_and_a_completed_job_is_not_repeated() {
    let (mut cluster, all) = shop();
    let [web, migrate, db] = all;
    set_stopped(&mut cluster, &all, true);
    cluster.pass();
    assert_eq!((cluster.live(web).len(), cluster.live(db).len()), (0, 1));
    cluster.settle();
    assert!(cluster.live(db).is_empty());

    set_stopped(&mut cluster, &all, false);
    cluster.pass();
    assert_eq!(
        cluster.message(web, 1),
        "waits for service db to become healthy"
    );
    cluster.settle();
    assert_eq!((cluster.running(web), cluster.running(db)), (2, 1));
    assert_eq!(cluster.tasks(migrate).len(), 1);
    assert!(!cluster.state.services()[&web].is_resuming);
}

#[test]
fn a_service_stops_and_starts_without_its_clients_and_dependencies() {
    let (mut cluster, [web, _, db]) = shop();
    set_stopped(&mut cluster, &[db], true);
    cluster.settle();
    assert_eq!((cluster.running(web), cluster.running(db)), (2, 0));
    set_stopped(&mut cluster, &[web], true);
    cluster.settle();
    set_stopped(&mut cluster, &[web], false);
    cluster.settle();
    assert_eq!((cluster.running(web), cluster.running(db)), (2, 0));
}

#[test]
fn the_old_revision_of_a_stopped_service_does_not_start_during_a_migration() {
    let (mut cluster, [web, migrate, _]) = shop();
    // An update that has completed shows that its revision works.
    cluster.update(web, |spec| spec.template.force += 1);
    cluster.settle();
    set_stopped(&mut cluster, &[web], true);
    cluster.settle();
    for service in [migrate, web] {
        cluster.update(service, |spec| spec.template.container.image = "new".into());
    }
    assert!(cluster.state.services()[&web].proven.is_some());
    set_stopped(&mut cluster, &[web], false);
    cluster.settle();
    assert_eq!((cluster.running(migrate), cluster.running(web)), (1, 0));
    cluster.report(cluster.slot(migrate, 1).id, TaskState::Complete);
    cluster.settle();
    assert_eq!(cluster.running(web), 2);
}

#[test]
fn nodes_and_updates_start_no_stopped_service() {
    let mut cluster = TestCluster::with_current_nodes(2);
    let web = cluster.service(1, 2, |_| {});
    let agent = cluster.global(2, |_| {});
    cluster.settle();
    set_stopped(&mut cluster, &[web, agent], true);
    cluster.settle();
    cluster.set_availability(NodeId(1), Availability::Drain);
    cluster.node(3);
    cluster.update(web, |spec| spec.template.container.image = "new".into());
    cluster.settle();
    assert!(cluster.live(web).is_empty() && cluster.live(agent).is_empty());
    assert!(
        update_state(&cluster, web) == UpdateState::Updating,
        "the update is still to be watched"
    );

    set_stopped(&mut cluster, &[web, agent], false);
    cluster.settle();
    assert_eq!((cluster.running(web), cluster.running(agent)), (2, 2));
    assert_eq!(update_state(&cluster, web), UpdateState::Completed);
}

#[test]
fn a_service_without_restarts_starts_again() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let web = cluster.service(1, 1, |spec| {
        spec.template.restart.condition = RestartCondition::None;
    });
    for is_stopped in [false, true, false] {
        set_stopped(&mut cluster, &[web], is_stopped);
        cluster.settle();
        assert_eq!(cluster.running(web), usize::from(!is_stopped));
    }
}
