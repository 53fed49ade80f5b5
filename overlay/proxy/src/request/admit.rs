//! Finds a request's route and applies its options, up to the choice of a back end.

use super::{
    exchange::Exchange,
    reply::{self, Source},
};
use crate::{
    Failure, Scheme,
    active::ActiveRoute,
    client::Client,
    rules::{
        origin::{self, Origin},
        redirect,
        target::Target,
    },
};
use http::{HeaderValue, Response, StatusCode, header::AUTHORIZATION, request::Parts};
use std::sync::Arc;

pub(super) enum Admission {
    Answered(Response<Source>),
    Forward(Admitted),
}

/// A request that may go to a back end.
pub(super) struct Admitted {
    pub route: Arc<ActiveRoute>,
    pub table_version: u64,
    pub origin: Origin,
    pub user: Option<HeaderValue>,
}

pub(super) async fn admit(
    client: &Client,
    head: &Parts,
    target: &Target<'_>,
    exchange: &mut Exchange,
) -> Result<Admission, Failure> {
    let mut admitted = match find_route(client, head, target, exchange)? {
        Admission::Forward(admitted) => admitted,
        answered => return Ok(answered),
    };
    let route = &admitted.route;
    if !route.is_valid {
        return Err(Failure::InvalidRoute);
    }
    if !route.spec.allowed.is_empty() && !admitted.origin.is_in(&route.spec.allowed) {
        return Err(Failure::Forbidden);
    }
    if let Some(users) = &route.users {
        let address = origin::subscriber(admitted.origin.address.unwrap_or(client.peer));
        let passwords = &client.shared.passwords;
        let check = passwords.check(users, head.headers.get(AUTHORIZATION), address);
        admitted.user = Some(Box::pin(check).await?);
    }
    if let Some(to) = &route.spec.redirect {
        let status = match to.permanent {
            true => StatusCode::PERMANENT_REDIRECT,
            false => StatusCode::TEMPORARY_REDIRECT,
        };
        let location = redirect::to_url(target, route.depth, &to.to);
        return reply::redirect(status, location).map(Admission::Answered);
    }
    match (exchange.upload.length, route.spec.body_bytes_max) {
        (Some(length), Some(max)) if length > max => Err(Failure::BodyTooLarge),
        _ => Ok(Admission::Forward(admitted)),
    }
}

/// Does all that needs the table, so that no request keeps an old table alive.
fn find_route(
    client: &Client,
    head: &Parts,
    target: &Target<'_>,
    exchange: &mut Exchange,
) -> Result<Admission, Failure> {
    let table = client.shared.active.load();
    let origin = Origin::read(
        client.peer,
        client.scheme,
        &head.headers,
        &table.trusted_proxies,
    );
    exchange.address = origin.address;
    if let Some(answer) = table.challenge(&target.host, &target.path) {
        return Ok(Admission::Answered(reply::text(StatusCode::OK, answer)));
    }
    // A trusted proxy may use one name in the handshake for all hosts.
    if let Some(server_name) = client.server_name.get()
        && !origin.is_relayed
        && !table.certificates.allow(server_name, &target.host)
    {
        return Err(Failure::Misdirected);
    }
    let route = table
        .router
        .find(&target.host, &target.path, origin.scheme)?;
    exchange.route = Some(route.clone());
    if route.spec.scheme == Scheme::Https && origin.scheme == Scheme::Http {
        let location = redirect::to_https(target, table.https_port);
        return reply::redirect(StatusCode::PERMANENT_REDIRECT, location).map(Admission::Answered);
    }
    Ok(Admission::Forward(Admitted {
        route: route.clone(),
        table_version: table.version,
        origin,
        user: None,
    }))
}
