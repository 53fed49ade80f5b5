//! Examines a task for the leader, which judges a release by the results.

use crate::node_context::NodeContext;
use crate::route_trial::probe_of;
use crate::supervisor::data_stamp;
use api::convert;
use api::model::{AnswerKind, SiteAnswer};
use api::proto::{
    CompareTaskDataReply, CompareTaskDataRequest, ProbeTaskReply, ProbeTaskRequest, RouteBackend,
};
use overlay::PortTrial;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tonic::Status;

/// Largest number of ports in a list of the reply.
const PORTS_MAX: usize = 256;

/// Sends a request to a task, or lists its ports. Fails for a task that has ended, or that uses the node's network.
pub(super) async fn probe(
    node: &NodeContext,
    probe: ProbeTaskRequest,
) -> Result<ProbeTaskReply, Status> {
    let task = crate::overlay_view::task_id(&probe.task).map_err(refusal)?;
    let mut reply = ProbeTaskReply::default();
    if let Some(backend) = probe.request {
        let answer = request(node, task, backend, Duration::from_millis(probe.timeout_ms)).await?;
        reply.answer = Some((&answer).into());
    } else {
        let listeners = node.overlay.listeners(task).await.map_err(refusal)?;
        reply.open_ports = ports(listeners.iter().filter(|addr| !addr.ip().is_loopback()));
        reply.loopback_ports = ports(listeners.iter().filter(|addr| addr.ip().is_loopback()));
    }
    Ok(reply)
}

async fn request(
    node: &NodeContext,
    task: overlay::TaskId,
    backend: RouteBackend,
    timeout: Duration,
) -> Result<SiteAnswer, Status> {
    let port = u16::try_from(backend.port).map_err(refusal)?;
    let addr = SocketAddr::from((Ipv4Addr::from(backend.addr), port));
    let stream = match node
        .overlay
        .try_port(task, addr, false)
        .await
        .map_err(refusal)?
    {
        PortTrial::Refused(_) => return Ok(AnswerKind::Closed.into()),
        PortTrial::Open(Err(_)) => return Ok(AnswerKind::Silent.into()),
        PortTrial::Open(Ok(stream)) => stream,
    };
    let page = backend.health.unwrap_or_default();
    Ok(
        match tokio::time::timeout(timeout, probe_of(&page).status(stream)).await {
            Ok(Ok(status)) => SiteAnswer::with_status(status),
            Ok(Err(_)) => AnswerKind::Broken.into(),
            Err(_) => AnswerKind::Silent.into(),
        },
    )
}

fn ports<'a>(listeners: impl Iterator<Item = &'a SocketAddr>) -> Vec<u32> {
    let ports: BTreeSet<u32> = listeners.map(|addr| addr.port().into()).collect();
    ports.into_iter().take(PORTS_MAX).collect()
}

/// Compares a task's volumes with their state before its start.
pub(super) async fn compare_data(
    node: &NodeContext,
    request: &CompareTaskDataRequest,
) -> Result<CompareTaskDataReply, Status> {
    let dir = node.task_dir(convert::task_id(&request.task).map_err(refusal)?);
    let service = convert::service_id(&request.service).map_err(refusal)?;
    let revision = (service, request.template_revision);
    let compared =
        support::task::spawn_blocking(move || data_stamp::unchanged_paths(&dir, revision));
    Ok(CompareTaskDataReply {
        unchanged_paths: compared.await.map_err(refusal)?,
    })
}

fn refusal(error: impl Display) -> Status {
    Status::failed_precondition(error.to_string())
}
