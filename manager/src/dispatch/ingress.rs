//! Published ports that every node accepts, as all nodes receive them. Pure.

use super::view::receives_traffic;
use api::convert;
use api::model::{Node, Service, Task};
use api::proto::{Ingress, IngressRoute, IngressTask};
use api::state::{Event, State};
use std::sync::Arc;

/// Returns true if an event may change the ports or the tasks behind them.
pub fn concerns(event: &Event, state: &State) -> bool {
    match event {
        Event::Service(_, old, new) => {
            let ports = |service: &Option<Arc<Service>>| {
                let service = service.as_ref();
                service.map_or(Vec::new(), |service| service.spec.ingress_ports.clone())
            };
            ports(old) != ports(new)
        }
        Event::Task(_, old, new) => {
            let known = |task: &Option<Arc<Task>>| {
                let live = task.as_ref().filter(|task| !task.status.state.is_ended());
                live.and_then(|task| Some((task.node?, task.is_ready())))
            };
            let service = old.as_ref().or(new.as_ref()).map(|task| task.service);
            let service = service.and_then(|id| state.services().get(&id));
            known(old) != known(new)
                && service.is_some_and(|service| !service.spec.ingress_ports.is_empty())
        }
        Event::Node(_, old, new) => {
            let known =
                |node: &Option<Arc<Node>>| node.as_ref().map(|node| (node.addr, node.status.state));
            known(old) != known(new)
        }
        _ => false,
    }
}

/// Returns the ports of all services with their tasks.
pub fn table(state: &State) -> Ingress {
    let mut routes = Vec::new();
    for service in state.services().values() {
        if service.spec.ingress_ports.is_empty() {
            continue;
        }
        let live = state.tasks_of_service(service.id);
        let live = live.filter(|task| task.node.is_some() && !task.status.state.is_ended());
        let (ready, others): (Vec<_>, Vec<_>) =
            live.partition(|task| receives_traffic(state, task));
        let others = others.iter().map(|task| convert::id_bytes(task.id.0));
        let others: Vec<_> = others.collect();
        let tasks: Vec<IngressTask> = ready
            .into_iter()
            .filter_map(|task| {
                let node = state.nodes().get(&task.node?)?;
                Some(IngressTask {
                    task: convert::id_bytes(task.id.0),
                    node: node.addr.into(),
                })
            })
            .collect();
        routes.extend(service.spec.ingress_ports.iter().map(|port| IngressRoute {
            port: Some(port.into()),
            tasks: tasks.clone(),
            others: others.clone(),
        }));
    }
    let nodes = match routes.is_empty() {
        true => Vec::new(),
        false => state.nodes().values().map(|n| n.addr.into()).collect(),
    };
    Ingress { nodes, routes }
}
