//! Lists and inspects networks.

use super::show;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use docker_types::models::NetworkContainer;
use engine::networks::NetworkInfo;
use regex::Regex;
use std::collections::HashMap;

pub(super) async fn list(api: &Api, request: Request) -> Result<Response> {
    let filters =
        request.filters(&["dangling", "driver", "id", "label", "name", "scope", "type"])?;
    let dangling = filters.flag("dangling")?;
    if let Some(kind) = filters
        .values("type")
        .iter()
        .find(|kind| !["builtin", "custom"].contains(&kind.as_str()))
    {
        return Err(ApiError::invalid(format!(
            "invalid filter 'type={kind}'; use builtin or custom"
        )));
    }
    let matches = |key, text: &str| {
        filters.any(key, |pattern| {
            Regex::new(pattern).is_ok_and(|regex| regex.is_match(text))
        })
    };
    let mut networks = api.engine.networks().list().await;
    networks.retain(|network| {
        matches("name", &network.name)
            && matches("id", &network.id)
            && filters.any("driver", |driver| driver == network.driver.as_str())
            && filters.any("scope", |scope| scope == show::scope(network.driver))
            && filters.any("type", |kind| {
                (kind == "builtin") == network.is_predefined()
            })
            && filters.labels(&show::labels(network))
            && dangling
                .is_none_or(|dangling| dangling != (network.in_use || network.is_predefined()))
    });
    Ok(response::json(
        &networks.iter().map(show::network).collect::<Vec<_>>(),
    ))
}

pub(super) async fn inspect(api: &Api, name: &str, request: Request) -> Result<Response> {
    let scope = request.param("scope").map(str::to_owned);
    let mut network = api.engine.networks().find(name).await?;
    // `docker service create --network host` asks for the predefined network in the cluster's scope.
    if let Some(scope) =
        scope.filter(|scope| scope != show::scope(network.driver) && !network.is_predefined())
    {
        let mut all = api.engine.networks().list().await.into_iter();
        network = all
            .find(|other| other.name == name && show::scope(other.driver) == scope)
            .ok_or_else(|| {
                ApiError::not_found(format!("network {name} not found in scope {scope}"))
            })?;
    }
    let mut shown = show::network(&network);
    shown.network.containers = Some(containers(api, &network));
    Ok(response::json(&shown))
}

/// Returns this node's running containers and tasks on a network.
fn containers(api: &Api, network: &NetworkInfo) -> HashMap<String, NetworkContainer> {
    let mut found = HashMap::new();
    for container in api.engine.containers() {
        let record = container.record();
        let mut endpoints = record
            .state
            .sandbox
            .iter()
            .flat_map(|sandbox| &sandbox.endpoints);
        if let Some(endpoint) = endpoints.find(|endpoint| endpoint.network_id == network.id) {
            let shown = NetworkContainer {
                name: Some(record.name.clone()),
                endpoint_id: Some(record.id.clone()),
                mac_address: Some(endpoint.mac.clone()),
                ipv4_address: Some(format!("{}/{}", endpoint.addr, endpoint.prefix_len)),
                ipv6_address: Some(
                    endpoint
                        .addr6
                        .map(|addr| addr.to_string())
                        .unwrap_or_default(),
                ),
            };
            found.insert(record.id.clone(), shown);
        }
    }
    found
}
