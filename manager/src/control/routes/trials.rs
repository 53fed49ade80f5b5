//! Has the nodes connect to the ports of routes in their ready tasks.

use super::agent;
use crate::control::Control;
use crate::dispatch::route_backend;
use api::model::{LEVEL_0_3, Node, NodeId, Task};
use api::proto::{ClosedPort, PortTrial, RouteBackend, RouteRow, TryPortsRequest};
use api::state::State;
use api::text::printable;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// Longest wait for a node's answer. A node that has just started many tasks is busy.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Sets `trial` in the rows of the routes that lead to tasks.
pub(super) async fn add_to(control: &Control, rows: &mut [RouteRow]) {
    let state = control.local.handle.read(State::clone);
    let targets: Vec<_> = rows.iter().map(|row| targets(&state, row)).collect();
    let mut by_node: BTreeMap<Option<NodeId>, Vec<RouteBackend>> = BTreeMap::new();
    for (task, backend) in targets.iter().flatten().flatten() {
        let backends = by_node.entry(task.node).or_default();
        if !backends.contains(backend) {
            backends.push(backend.clone());
        }
    }
    let asked = by_node.into_iter().filter_map(|(id, backends)| {
        let node = state.nodes().get(&id?)?;
        Some(async move { (id, ask(control, node, backends).await) })
    });
    let answers = BTreeMap::from_iter(join_all(asked).await);
    for (row, targets) in rows.iter_mut().zip(targets) {
        let Some(targets) = targets else { continue };
        let trial = row.trial.insert(PortTrial::default());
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
}

/// Returns the ready tasks of a route with their addresses, or `None` if the route needs no task.
fn targets<'a>(state: &'a State, row: &RouteRow) -> Option<Vec<(&'a Task, RouteBackend)>> {
    let service = state.service_by_name(&row.service)?;
    let mut routes = service.spec.routes.iter();
    let route = routes.find(|route| route.redirect.is_none() && route.url() == row.url)?;
    let ready = state
        .tasks_of_service(service.id)
        .filter(|task| state.is_ready(task));
    let targets =
        ready.filter_map(|task| Some((&**task, route_backend(state, service, route, task)?)));
    Some(targets.collect())
}

/// Returns the ports that refuse connections, or the reason why the node has tried none.
async fn ask(
    control: &Control,
    node: &Node,
    backends: Vec<RouteBackend>,
) -> Result<Vec<ClosedPort>, String> {
    let failed = |why: &str| printable(&format!("node {} {why}", node.description.hostname));
    if node.description.feature_level() < LEVEL_0_3 {
        return Err(failed("runs an earlier release"));
    }
    let mut agent = agent(control, node);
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
