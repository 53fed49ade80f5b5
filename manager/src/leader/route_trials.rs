//! Has the nodes connect to the ports of routes in their ready tasks.

use super::Leader;
use super::proxies::agent;
use api::model::{LEVEL_0_3, Node, NodeId, Route, Service, Task, TaskTemplate};
use api::proto::{ClosedPort, PortTrial, RouteBackend, TryPortsRequest};
use api::state::State;
use api::text::printable;
use futures_util::future::join_all;
use planner::dispatch::routes::trial as route_trial;
use std::collections::BTreeMap;
use std::time::Duration;

/// Longest wait for a node's answer. A node that has just started many tasks is busy.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the result for each route, on the ready tasks of its service that have the template.
pub(crate) async fn try_all(
    leader: &Leader,
    state: &State,
    routes: &[(&Service, &TaskTemplate, &Route)],
) -> Vec<PortTrial> {
    let targets = Vec::from_iter(routes.iter().map(|route| targets(state, *route)));
    let mut by_node: BTreeMap<Option<NodeId>, Vec<RouteBackend>> = BTreeMap::new();
    for (task, backend) in targets.iter().flatten() {
        let backends = by_node.entry(task.node).or_default();
        if !backends.contains(backend) {
            backends.push(backend.clone());
        }
    }
    let asked = by_node.into_iter().filter_map(|(id, backends)| {
        let node = state.nodes().get(&id?)?;
        Some(async move { (id, ask(leader, node, backends).await) })
    });
    let answers = BTreeMap::from_iter(join_all(asked).await);
    let mut trials = vec![PortTrial::default(); routes.len()];
    for (trial, targets) in trials.iter_mut().zip(targets) {
        for (task, backend) in targets {
            let is_same =
                |closed: &&ClosedPort| (&closed.task, closed.port) == (&backend.task, backend.port);
            match answers.get(&task.node) {
                Some(Ok(closed)) if trial.closed.is_none() => {
                    trial.closed = closed.iter().find(is_same).cloned();
                    trial.task = task.name();
                    trial.ready_ms = rpc::now().since_ms(task.meta.updated_at);
                }
                Some(Err(reason)) => trial.untried.clone_from(reason),
                _ => {}
            }
        }
    }
    trials
}

fn targets<'a>(
    state: &'a State,
    (service, template, route): (&Service, &TaskTemplate, &Route),
) -> Vec<(&'a Task, RouteBackend)> {
    let tasks = state.tasks_of_service(service.id);
    let ready = tasks.filter(|task| {
        state.is_ready(task) && state.template(task).is_some_and(|it| **it == *template)
    });
    Vec::from_iter(ready.filter_map(|task| Some((&**task, route_trial(state, route, task)?))))
}

/// Returns the ports that refuse connections, or the reason why the node has tried none.
async fn ask(
    leader: &Leader,
    node: &Node,
    backends: Vec<RouteBackend>,
) -> Result<Vec<ClosedPort>, String> {
    let failed = |why: &str| printable(&format!("node {} {why}", node.description.hostname));
    if node.description.feature_level() < LEVEL_0_3 {
        return Err(failed("runs an earlier version"));
    }
    let mut agent = agent(leader, node);
    match tokio::time::timeout(
        ANSWER_TIMEOUT,
        agent.try_ports(TryPortsRequest { backends }),
    )
    .await
    {
        Ok(Ok(reply)) => Ok(reply.into_inner().closed),
        Ok(Err(status)) => Err(failed(&format!("doesn't answer: {}", status.message()))),
        Err(_) => Err(failed("doesn't answer in time")),
    }
}
