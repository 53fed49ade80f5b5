//! Removes and prunes networks.

use super::show;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::model::NetworkId;
use api::proto::RemoveNetworkRequest;
use docker_types::models::NetworkPruneResponse;
use engine::networks::{Driver, NetworkInfo};
use http::StatusCode;
use tonic::Code;

pub(super) async fn delete(api: &Api, name: &str) -> Result<Response> {
    match api.engine.networks().find(name).await {
        // The leader collects the networks of a stack while `docker stack rm` removes them by id.
        Err(engine::Error::NotFound(_)) if name.parse::<NetworkId>().is_ok() => {
            remove_overlay(api, name).await?
        }
        found => remove(api, &found?).await?,
    }
    Ok(response::no_content())
}

pub(super) async fn prune(api: &Api, request: Request) -> Result<Response> {
    let filters = request.filters(&["label", "label!", "until"])?;
    let until = filters.until()?;
    let mut unused = api.engine.networks().list().await;
    unused.retain(|network| {
        !network.in_use
            && !network.is_predefined()
            && filters.labels(&show::labels(network))
            && until.is_none_or(|until| network.created < until)
    });
    let mut deleted = Vec::new();
    for network in unused {
        match remove(api, &network).await {
            Ok(()) => deleted.push(network.name),
            Err(error) if error.status == StatusCode::INTERNAL_SERVER_ERROR => return Err(error),
            // The network is in use by now, or this node may not change the cluster.
            Err(_) => {}
        }
    }
    Ok(response::json(&NetworkPruneResponse {
        networks_deleted: Some(deleted),
    }))
}

async fn remove(api: &Api, network: &NetworkInfo) -> Result<()> {
    if network.driver != Driver::Overlay {
        return Ok(api.engine.networks().remove(network).await?);
    }
    remove_overlay(api, &network.id).await
}

async fn remove_overlay(api: &Api, id: &str) -> Result<()> {
    // The manager waits for tasks that are ending.
    let request = RemoveNetworkRequest {
        network: id.to_owned(),
    };
    match api.control().remove_network(request).await {
        Err(status) if status.code() == Code::FailedPrecondition => {
            Err(ApiError::invalid(format!(
                "rpc error: code = FailedPrecondition desc = network {id} is in use: {}",
                status.message()
            )))
        }
        // A stack's network goes with its last task.
        Err(status) if status.code() != Code::NotFound => Err(status.into()),
        _ => Ok(()),
    }
}
