//! `x-routes:` of a service.

use super::Scope;
use crate::field::{Field, Report};
use crate::keys::{self, FORWARD_AUTH, RATE_LIMIT, REDIRECT, ROUTE};
use crate::{duration, quantity};
use api::model::PayloadKind::{self, Config, Secret};
use api::model::{ForwardAuth, RateLimit, Route, RouteProblem, RouteRedirect, RouteSecret};
use api::syntax::route as syntax;
use api::yaml::Value;
use std::collections::BTreeMap;

const URL: &str = "a URL such as https://shop.example.com";
/// The header of `hsts`, for one year.
const HSTS: (&str, &str) = ("Strict-Transport-Security", "max-age=31536000");

/// Reads a list of routes, or a single short one. Orders them by URL, so that reordering the file changes nothing.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Vec<Route> {
    let items = match field.node.value.text() {
        Some("") => Vec::new(),
        Some(_) => vec![field.clone()],
        None => field.items(report, "a list of routes").unwrap_or_default(),
    };
    let mut routes = BTreeMap::new();
    for item in items {
        let route = match item.is_map() {
            true => long(scope, &item, report),
            false => short(&item, report),
        };
        if let Some(other) = route.and_then(|route| routes.insert(route.url(), route)) {
            let problem = format!("the route {} is listed twice", other.url());
            report.refuse_with(&item, problem, "remove one of them");
        }
    }
    routes.into_values().collect()
}

pub(super) fn refuse(report: &mut Report<'_>, field: &Field<'_>, problem: RouteProblem) {
    report.refuse_with(field, problem.problem, problem.cure);
}

fn short(item: &Field<'_>, report: &mut Report<'_>) -> Option<Route> {
    let what = "a route such as \"https://shop.example.com -> 5000\", or a mapping";
    let route = syntax::short(item.text(report, what)?);
    let route = route
        .map_err(|problem| refuse(report, item, problem))
        .ok()?;
    for problem in route.problems() {
        refuse(report, item, problem);
    }
    Some(route)
}

fn long(scope: &Scope<'_, '_>, item: &Field<'_>, report: &mut Report<'_>) -> Option<Route> {
    let mut fields = item.fields(report, "a mapping")?;
    // A limit without a value is an error, because it would admit everyone.
    fields.retain(|key| !ROUTE.is_unset(key) || keys::CLIENT_LIMITS.contains(&key.key));
    let find = |name: &str| fields.iter().find(|key| key.key == name);
    let place = match find("url") {
        Some(key) => key.text(report, URL).and_then(|text| {
            let place = syntax::url(text);
            place.map_err(|problem| refuse(report, key, problem)).ok()
        }),
        None => {
            report.refuse_with(item, "the URL is missing", format!("add url: with {URL}"));
            None
        }
    };
    let errors = report.error_count();
    let mut route = place.clone().unwrap_or_default();
    for key in &fields {
        option(scope, key, &mut route, report);
    }
    // After an invalid value, further problems would only be its consequences.
    if place.is_some() && report.error_count() == errors {
        for problem in route.problems() {
            refuse(report, find(problem.key).unwrap_or(item), problem);
        }
        if let Some(key) = find("basic_auth").filter(|_| !route.https) {
            report.warn(
                key,
                "with http://, clients send their passwords in the clear",
            );
        }
    }
    place.map(|_| route)
}

fn option(scope: &Scope<'_, '_>, key: &Field<'_>, route: &mut Route, report: &mut Report<'_>) {
    match key.key {
        "url" => {}
        "port" => route.port = key.number(report, 1, u16::MAX).unwrap_or_default(),
        "strip_path" => route.strip_path = key.flag(report).unwrap_or_default(),
        "redirect" => route.redirect = redirect(key, report),
        "sticky_cookie" if key.is_off() => {}
        "sticky_cookie" if matches!(key.node.value, Value::Bool(_)) => {
            let cure = "write sticky_cookie: NAME, such as backend";
            report.refuse_with(key, "the name of the cookie is missing", cure);
        }
        "sticky_cookie" => {
            route.sticky_cookie = key.text(report, "the name of a cookie").map(Into::into);
        }
        "allow" => route.allow = subnets(key, report),
        "basic_auth" => route.basic_auth = payload(scope, Secret, key, report),
        "public" => route.public = key.flag(report),
        "max_body_size" => route.body_bytes_max = quantity::bytes(report, key),
        "wait_timeout" => route.wait_ms = time_limit(key, report),
        "response_timeout" => route.response_ms = time_limit(key, report),
        "idle_timeout" => route.silence_ms = time_limit(key, report),
        "certificate" => route.certificate = payload(scope, Secret, key, report),
        "key" => route.key = payload(scope, Secret, key, report),
        "headers" => {
            for (_, name, value) in key.pairs(report, "headers") {
                route
                    .headers
                    .retain(|other, _| !other.eq_ignore_ascii_case(&name));
                route
                    .headers
                    .insert(name, value.unwrap_or_default().trim().into());
            }
        }
        "hsts" if !key.flag(report).unwrap_or_default() => {}
        "hsts" if !route.https => {
            report.refuse_with(
                key,
                "browsers ignore HSTS over http://",
                "use https://, or remove hsts",
            );
        }
        "hsts"
            if route
                .headers
                .keys()
                .any(|name| name.eq_ignore_ascii_case(HSTS.0)) => {}
        "hsts" => drop(route.headers.insert(HSTS.0.into(), HSTS.1.into())),
        "forward_auth" => route.forward_auth = forward_auth(key, report),
        "rate_limit" => route.rate_limit = rate_limit(key, report),
        "error_page" => route.error_page = payload(scope, Config, key, report),
        "compress" => route.compress = key.flag(report).unwrap_or_default(),
        "task_https" => route.task_https = key.flag(report).unwrap_or_default(),
        "health_path" => route.health_path = key.text(report, "a path such as /up").map(Into::into),
        _ => keys::refuse(report, key, &ROUTE),
    }
}

/// Reads a URL, or `{to: URL, permanent: true}`.
fn redirect(field: &Field<'_>, report: &mut Report<'_>) -> Option<RouteRedirect> {
    let mut redirect = RouteRedirect::default();
    if !field.is_map() {
        redirect.to = field.text(report, URL)?.into();
        return Some(redirect);
    }
    for key in field.fields(report, "a mapping")? {
        match key.key {
            _ if REDIRECT.is_unset(&key) => {}
            "to" => redirect.to = key.text(report, URL).unwrap_or_default().into(),
            "permanent" => redirect.permanent = key.flag(report).unwrap_or_default(),
            _ => keys::refuse(report, &key, &REDIRECT),
        }
    }
    Some(redirect)
}

pub(super) fn subnets(field: &Field<'_>, report: &mut Report<'_>) -> Vec<String> {
    if field.is_off() {
        // In the model, an empty list allows all.
        let cure = format!(
            "add an address, or remove {} to admit all clients",
            field.key
        );
        report.refuse_with(field, "an empty list admits no client", cure);
        return Vec::new();
    }
    let mut subnets = Vec::new();
    for (item, text) in field.strings(report, "an address or a subnet") {
        match syntax::subnet(&text) {
            Ok(subnet) => subnets.push(subnet),
            Err(problem) => report.refuse(&item, problem),
        }
    }
    subnets.sort();
    subnets.dedup();
    subnets
}

/// Reads a URL, or `{url: URL, headers: [NAME]}`.
fn forward_auth(field: &Field<'_>, report: &mut Report<'_>) -> Option<ForwardAuth> {
    let url = |field: &Field<'_>, report: &mut Report<'_>| {
        let auth = syntax::forward_auth(field.text(report, "a URL")?);
        if auth.is_none() {
            let cure = "write http://SERVICE:PORT/PATH, with a service of the cluster";
            report.refuse_with(field, "the URL is not valid", cure);
        }
        auth
    };
    if !field.is_map() {
        return url(field, report);
    }
    // If `url` is missing, the route's check refuses the empty default.
    let (mut auth, mut headers) = (ForwardAuth::default(), Vec::new());
    for key in field.fields(report, "a mapping")? {
        match key.key {
            _ if FORWARD_AUTH.is_unset(&key) => {}
            "url" => auth = url(&key, report)?,
            "headers" => headers = key.strings(report, "the name of a header"),
            _ => keys::refuse(report, &key, &FORWARD_AUTH),
        }
    }
    auth.headers = headers.into_iter().map(|(_, name)| name).collect();
    Some(auth)
}

/// Reads a rate, or `{rate: RATE, burst: COUNT}`.
fn rate_limit(field: &Field<'_>, report: &mut Report<'_>) -> Option<RateLimit> {
    let rate = |field: &Field<'_>, report: &mut Report<'_>| {
        let limit = syntax::rate(&field.scalar(report, "a rate")?);
        if limit.is_none() {
            report.refuse_with(
                field,
                "the rate is not valid",
                "use one such as 10/s, 100/m or 1000/h",
            );
        }
        limit
    };
    if !field.is_map() {
        return rate(field, report);
    }
    let (mut limit, mut burst) = (RateLimit::default(), None);
    for key in field.fields(report, "a mapping")? {
        match key.key {
            _ if RATE_LIMIT.is_unset(&key) => {}
            "rate" => limit = rate(&key, report)?,
            "burst" => burst = key.number(report, 1, u32::MAX),
            _ => keys::refuse(report, &key, &RATE_LIMIT),
        }
    }
    limit.burst = burst.unwrap_or(limit.burst);
    Some(limit)
}

fn payload(
    scope: &Scope<'_, '_>,
    kind: PayloadKind,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Option<RouteSecret> {
    let (declared, what) = match kind {
        Secret => (scope.secrets, "the name of a secret"),
        Config => (scope.configs, "the name of a config"),
    };
    let key = field.text(report, what)?;
    let source = super::payloads::declared(declared, field, key, kind, report)?;
    Some(RouteSecret {
        name: source.name,
        payload: None,
        is_config: kind == Config,
    })
}

fn time_limit(field: &Field<'_>, report: &mut Report<'_>) -> Option<u32> {
    let ms = u32::try_from(duration::read(report, field)?).ok();
    if ms.is_none() {
        report.refuse_with(field, "the time is too long", "use at most 49d");
    }
    ms
}
