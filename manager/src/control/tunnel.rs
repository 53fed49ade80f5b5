//! Connections to the Docker API of any node: finds the node and forwards both directions.

use super::Control;
use crate::ReplyStream;
use crate::statuses::reason;
use api::proto::TunnelData;
use api::proto::machine_client::MachineClient;
use api::{Streaming, message};
use futures_util::{StreamExt, future};
use planner::lookup;
use rpc::messages::refusal;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Request, Status};

/// Timeout of the caller's first message, and of the node's answer.
const BOUND: Duration = Duration::from_secs(20);

pub async fn open(
    control: &Control,
    mut input: Streaming<TunnelData>,
) -> Result<ReplyStream<TunnelData>, Status> {
    let first = timeout(BOUND, input.message()).await.unwrap_or(Ok(None))?;
    let first = first
        .filter(|first| !first.node.is_empty() && first.data.is_empty())
        .ok_or_else(|| {
            refusal(
                Code::InvalidArgument,
                message!("the request names no node"; "see {command}" => node_ls()),
            )
        })?;
    let node = control
        .read(|state| lookup::node(state, &first.node))
        .await??;
    let addr = format!("{}:{}", node.addr, node.port);
    let mut client = MachineClient::new(control.local.dialer.unshared(&addr, node.id));
    // An error ends the input. The node notices when the call is dropped.
    let input = input.filter_map(|message| future::ready(message.ok()));
    let call = control.principal.sign(Request::new(input))?;
    let why = match timeout(BOUND, client.tunnel(call)).await {
        Ok(Ok(response)) => return Ok(Box::pin(response.into_inner())),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            "its clusterd has no Docker API; upgrade it".to_owned()
        }
        Ok(Err(status)) => reason(&status),
        Err(_) => format!("no answer within {} s", BOUND.as_secs()),
    };
    let name = &node.description.hostname;
    Err(Status::unavailable(format!(
        "can't connect to node {name}: {why}"
    )))
}
