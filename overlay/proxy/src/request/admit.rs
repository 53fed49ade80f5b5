//! Finds a request's route and applies its options, up to the choice of a back end.

use super::{
    exchange::Exchange,
    reply::{self, Source},
};
use crate::{
    Failure, Scheme, Symptom,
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

pub(super) enum Admission<'a> {
    Answered(Response<Source>),
    Forward(Admitted<'a>),
}

/// A request that may go to a back end.
pub(super) struct Admitted<'a> {
    pub route: Arc<ActiveRoute>,
    /// Path for the back end, with the route's own.
    pub path: &'a str,
    pub table_version: u64,
    pub origin: Origin,
    pub user: Option<HeaderValue>,
}

pub(super) async fn admit<'a>(
    client: &Client,
    head: &Parts,
    target: &'a Target<'a>,
    exchange: &mut Exchange,
) -> Result<Admission<'a>, Failure> {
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
    let address = origin::subscriber(admitted.origin.address.unwrap_or(client.peer));
    if let Some(rate) = route.spec.rate
        && !std::mem::replace(&mut exchange.is_counted, true)
        && let Err(wait) = client.shared.limit_rate((&route.url, address), rate)
    {
        exchange.retry_after_s = wait.as_secs() + 1;
        return Err(Failure::RateLimited);
    }
    if let Some(users) = &route.users {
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
fn find_route<'a>(
    client: &Client,
    head: &Parts,
    target: &'a Target<'a>,
    exchange: &mut Exchange,
) -> Result<Admission<'a>, Failure> {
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
    let found = match table.router.find(&target.host, &target.path, origin.scheme) {
        Ok(found) => found,
        // A browser may share the connection of another host, which has other nodes.
        Err(_)
            if client
                .server_name
                .get()
                .is_some_and(|name| *name != target.host)
                && !table.router.has_host(&target.host) =>
        {
            return Err(Failure::Misdirected);
        }
        Err(failure) => return Err(failure),
    };
    let route = found.route;
    exchange.route = Some(route.clone());
    if route.spec.scheme == Scheme::Https && origin.scheme == Scheme::Http {
        if origin::claimed_scheme(&head.headers) == Some(Scheme::Https) {
            exchange.symptom = Some(Symptom::PlainRelay);
        }
        if route.spec.refuses_plain_tokens && head.headers.contains_key(AUTHORIZATION) {
            return Err(Failure::PlainToken);
        }
        let location = redirect::to_https(target, table.https_port);
        return reply::redirect(StatusCode::PERMANENT_REDIRECT, location).map(Admission::Answered);
    }
    let (paths, is_checked) = (
        [target.sent_path, &target.path],
        route.spec.checker.is_some(),
    );
    Ok(Admission::Forward(Admitted {
        path: table
            .router
            .path_for(&target.host, &found, paths, is_checked)?,
        route: route.clone(),
        table_version: table.version,
        origin,
        user: None,
    }))
}
