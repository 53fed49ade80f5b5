//! Swarm's endpoints. They call the cluster through clusterd's own socket, so they have the rights of this node.

mod addresses;
mod cluster;
mod endpoints;
mod events;
mod local_node;
mod logs;
mod membership;
mod nodes;
mod object;
mod payloads;
mod refusals;
mod services;
mod settings;
mod spec;
mod tasks;
mod values;

pub(crate) use events::cluster_events;
pub(crate) use local_node::{check_active, info, of_node, ping_header};
pub(crate) use object::with_stack;
pub(crate) use values::{nonzero, read_map, show_map};

use crate::Api;
use crate::protocol::{Request, Response, Result};
use api::model::PayloadKind;
use docker_types::{MembershipOp, SwarmOp};
use std::sync::Arc;

pub(crate) async fn route_membership(
    api: &Arc<Api>,
    operation: MembershipOp,
    request: Request,
) -> Result<Response> {
    match operation {
        MembershipOp::Init => membership::init(api, request).await,
        MembershipOp::Join => membership::join(api, request).await,
        MembershipOp::Leave => membership::leave(api, request).await,
        MembershipOp::Unlock => membership::unlock(api, request).await,
    }
}

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: SwarmOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    use PayloadKind::{Config, Secret};
    use SwarmOp as Op;
    let node = check_active(api).await?;
    let own_addr = node.advertise_addr.parse().ok();
    let reply = match operation {
        Op::Inspect => cluster::inspect(api).await,
        Op::Update => cluster::update(api, request).await,
        Op::UnlockKey => cluster::unlock_key(api).await,
        Op::ListNodes => nodes::list(api, request).await,
        Op::InspectNode => nodes::inspect(api, name).await,
        Op::UpdateNode => nodes::update(api, name, request).await,
        Op::RemoveNode => nodes::remove(api, name, request).await,
        Op::ListServices => services::list(api, request, own_addr).await,
        Op::CreateService => services::create(api, request).await,
        Op::InspectService => services::inspect(api, name, request, own_addr).await,
        Op::UpdateService => services::update(api, name, request).await,
        Op::RemoveService => services::remove(api, name).await,
        Op::ServiceLogs => logs::of_service(api, name, request).await,
        Op::ListTasks => tasks::list(api, request).await,
        Op::InspectTask => tasks::inspect(api, name).await,
        Op::TaskLogs => logs::of_task(api, name, request).await,
        Op::ListSecrets => payloads::list(api, Secret, request).await,
        Op::CreateSecret => payloads::create(api, Secret, request).await,
        Op::InspectSecret => payloads::inspect(api, Secret, name).await,
        Op::UpdateSecret => payloads::update(api, Secret, name, request).await,
        Op::RemoveSecret => payloads::delete(api, Secret, name).await,
        Op::ListConfigs => payloads::list(api, Config, request).await,
        Op::CreateConfig => payloads::create(api, Config, request).await,
        Op::InspectConfig => payloads::inspect(api, Config, name).await,
        Op::UpdateConfig => payloads::update(api, Config, name, request).await,
        Op::RemoveConfig => payloads::delete(api, Config, name).await,
    };
    reply.map_err(|error| of_node(&node, error))
}
