//! Tries the ports of this node's tasks.

use crate::node_context::NodeContext;
use crate::overlay_view::task_id;
use api::proto::{ClosedPort, RouteBackend, TryPortsReply, TryPortsRequest};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// Maximum number of open ports that are named for one task.
const PORTS_MAX: usize = 8;

pub async fn try_all(node: &NodeContext, request: TryPortsRequest) -> TryPortsReply {
    let mut closed = Vec::new();
    for backend in request.backends {
        closed.extend(try_one(node, backend).await);
    }
    TryPortsReply { closed }
}

async fn try_one(node: &NodeContext, backend: RouteBackend) -> Option<ClosedPort> {
    let addr = SocketAddr::from((Ipv4Addr::from(backend.addr), backend.port.try_into().ok()?));
    let tried = node
        .overlay
        .try_port(task_id(&backend.task).ok()?, addr)
        .await;
    // A task that has just ended has no namespace, and listens nowhere.
    let listeners = tried.unwrap_or(Some(BTreeSet::new()))?;
    let open = listeners.iter().filter(|other| !other.ip().is_loopback());
    let open: BTreeSet<u32> = open.map(|other| other.port().into()).collect();
    Some(ClosedPort {
        task: backend.task,
        port: backend.port,
        path_failure: String::new(),
        open_ports: open.into_iter().take(PORTS_MAX).collect(),
        has_other_address: listeners.iter().any(|other| other.port() == addr.port()),
    })
}
