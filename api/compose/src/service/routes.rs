//! `x-routes:` of a service.

use crate::field::{Field, Report};
use crate::keys::{self, REDIRECT, ROUTE};
use crate::payloads::Payloads;
use crate::{duration, quantity};
use api::model::{PayloadKind, Route, RouteProblem, RouteRedirect, RouteSecret};
use api::syntax::route as syntax;
use api::yaml::Value;
use std::collections::BTreeMap;

const URL: &str = "a URL such as https://shop.example.com";

/// Reads a list of routes, or a single short one. Orders them by URL, so that reordering the file changes nothing.
pub(super) fn read(secrets: &Payloads, field: &Field<'_>, report: &mut Report<'_>) -> Vec<Route> {
    let items = match field.node.value.text() {
        Some("") => Vec::new(),
        Some(_) => vec![field.clone()],
        None => field.items(report, "a list of routes").unwrap_or_default(),
    };
    let mut routes = BTreeMap::new();
    for item in items {
        let route = match item.is_map() {
            true => long(secrets, &item, report),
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

fn long(secrets: &Payloads, item: &Field<'_>, report: &mut Report<'_>) -> Option<Route> {
    let mut fields = item.fields(report, "a mapping")?;
    fields.retain(|key| !ROUTE.is_unset(key));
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
        option(secrets, key, &mut route, report);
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

fn option(secrets: &Payloads, key: &Field<'_>, route: &mut Route, report: &mut Report<'_>) {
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
        "basic_auth" => route.basic_auth = secret(secrets, key, report),
        "max_body_size" => route.body_bytes_max = quantity::bytes(report, key),
        "wait_timeout" => route.wait_ms = time_limit(key, report),
        "response_timeout" => route.response_ms = time_limit(key, report),
        "idle_timeout" => route.silence_ms = time_limit(key, report),
        "certificate" => route.certificate = secret(secrets, key, report),
        "key" => route.key = secret(secrets, key, report),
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

fn subnets(field: &Field<'_>, report: &mut Report<'_>) -> Vec<String> {
    if field.is_list() && field.is_off() {
        // In the model, an empty list allows all.
        let cure = "add an address, or remove allow to admit all clients";
        report.refuse_with(field, "an empty list admits no client", cure);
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

fn secret(secrets: &Payloads, field: &Field<'_>, report: &mut Report<'_>) -> Option<RouteSecret> {
    let key = field.text(report, "the name of a secret")?;
    let source = super::payloads::declared(secrets, field, key, PayloadKind::Secret, report)?;
    Some(RouteSecret {
        name: source.name,
        payload: None,
    })
}

fn time_limit(field: &Field<'_>, report: &mut Report<'_>) -> Option<u32> {
    let ms = u32::try_from(duration::read(report, field)?).ok();
    if ms.is_none() {
        report.refuse_with(field, "the time is too long", "use at most 49d");
    }
    ms
}
