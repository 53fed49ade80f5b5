//! The calls for certificates of routes.

use super::{Change, Control};
use crate::certificates;
use api::message;
use api::model::{LEVEL_0_2, Timestamp};
use api::proto::{CertificateRow, GetRouteCaRequest, RetryCertificateRequest, RouteCa};
use api::state::State;
use planner::refusal::{OLD_MANAGER, Refusal};
use tonic::Status;

/// Returns the root for private hosts. The first call creates it, so that clients can trust it before any deploy.
pub async fn ca(control: &Control, _: GetRouteCaRequest) -> Result<RouteCa, Status> {
    let root = |state: &State, now: Timestamp| match state.level() < LEVEL_0_2 {
        true => Err(Refusal::first(format!("routes: {OLD_MANAGER}"))),
        false => certificates::root(state, now),
    };
    let cert_pem = control.change(root).await?;
    Ok(RouteCa { cert_pem })
}

/// Ends the backoff of a host, and returns its row without waiting for the order.
pub async fn retry(
    control: &Control,
    request: RetryCertificateRequest,
) -> Result<CertificateRow, Status> {
    let host = request.host.trim_end_matches('.').to_ascii_lowercase();
    let retry = |state: &State, now: Timestamp| {
        let mut routes = state.routes().filter(|(route, _)| {
            route.host == host || state.shared_wildcard(&route.host) == Some(&host)
        });
        let is_visible = routes
            .any(|(_, service)| control.sees(service.and_then(|it| it.spec.stack.as_deref())));
        if !is_visible {
            return Err(Refusal::not_found(
                message!("no route has the host {host:?}"; "{command} lists the routes" => route_ls()),
            ));
        }
        let ops = planner::certificates::retry::retry(state, &host, request.force, now)?;
        Ok(Change { ops, answer: () })
    };
    control.change(retry).await?;
    let row = |state: &State| planner::certificates::report::row(state, &host, None, rpc::now());
    control.read(row).await
}
