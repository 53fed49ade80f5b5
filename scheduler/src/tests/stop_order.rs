use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

const DB: ServiceId = ServiceId(1);
const WEB: ServiceId = ServiceId(2);
const PROXY: ServiceId = ServiceId(3);

/// Runs a stack on one node, in which the proxy depends on the web server, and that on the database.
fn shop() -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(1);
    cluster.apply(vec![Op::PutStack(Stack {
        name: "shop".into(),
        ..Stack::default()
    })]);
    for number in 1..=3 {
        cluster.service(number, 1, |spec| {
            spec.stack = Some("shop".into());
            if number > 1 {
                spec.depends_on = vec![Dependency {
                    service: format!("svc{}", number - 1),
                    ..Dependency::default()
                }];
            }
        });
    }
    cluster.settle();
    cluster
}

/// Lets the node stop its tasks, and returns the services that were asked to stop in each pass.
fn stops(cluster: &mut TestCluster) -> Vec<Vec<ServiceId>> {
    let mut passes = Vec::new();
    loop {
        cluster.pass();
        let stopping: Vec<ServiceId> = cluster
            .state
            .tasks()
            .values()
            .filter(|task| task.desired > TaskState::Running && !task.status.state.is_ended())
            .map(|task| task.service)
            .collect();
        if stopping.is_empty() {
            return passes;
        }
        passes.push(stopping);
        cluster.run_nodes();
    }
}

#[test]
fn the_clients_of_a_removed_stack_stop_first() {
    let mut cluster = shop();
    cluster.apply(vec![Op::RemoveStack("shop".into())]);
    for service in [DB, WEB, PROXY] {
        cluster.scale(service, 0);
    }
    assert_eq!(stops(&mut cluster), [[PROXY], [WEB], [DB]]);
}

#[test]
fn the_clients_on_a_drained_node_stop_first() {
    let mut cluster = shop();
    cluster.set_availability(NodeId(1), Availability::Drain);
    assert_eq!(stops(&mut cluster), [[PROXY], [WEB], [DB]]);
}

#[test]
fn a_client_that_stays_delays_nothing() {
    let mut cluster = shop();
    cluster.scale(DB, 0);
    assert_eq!(stops(&mut cluster), [[DB]]);
}
