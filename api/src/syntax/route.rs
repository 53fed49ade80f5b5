//! Routes as users write them: `https://shop.example.com/api -> 8000`.

use crate::model::{ForwardAuth, RateLimit, Route, RouteProblem, RouteRedirect};
use ipnet::IpNet;
use std::net::IpAddr;

/// Reads a URL into a route without a target. Normalises the case of the host, a trailing dot and a trailing slash.
///
/// # Errors
/// The mistake in the URL. It doesn't quote the URL, which may contain a password.
pub fn url(text: &str) -> Result<Route, RouteProblem> {
    let refuse = |problem: &str, cure: &str| Err(RouteProblem::new("url", problem, cure));
    let Some((scheme, rest)) = text.trim().split_once("://") else {
        return refuse("the URL has no scheme", "start it with https:// or http://");
    };
    let https = match scheme.to_ascii_lowercase().as_str() {
        "https" => true,
        "http" => false,
        _ => {
            return refuse(
                "routes only have the schemes https:// and http://",
                "these also carry WebSocket and gRPC; publish a port for other protocols",
            );
        }
    };
    if rest.contains(['?', '#']) {
        return refuse(
            "the URL has a query or a fragment",
            "remove it: routes match host name and path",
        );
    }
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    if host.contains('@') {
        return refuse(
            "the URL has a user name",
            "remove it, and use basic_auth for passwords",
        );
    }
    if host.starts_with('[') {
        return refuse(
            "the host is an IPv6 address",
            "use a name, which serves both IPv4 and IPv6",
        );
    }
    if host.contains(':') {
        return refuse(
            "the URL has a port, but routes always use the ports 80 and 443",
            "remove it; the port in the container goes behind the URL: https://shop.example.com -> 5000",
        );
    }
    let route = Route {
        https,
        host: host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
        path: escaped(path.strip_suffix('/').unwrap_or(path)),
        ..Route::default()
    };
    route.url_problem().map_or(Ok(route), Err)
}

/// Returns a path as clients send it: with escapes in upper case, also for all bytes outside ASCII.
fn escaped(path: &str) -> String {
    let mut escaped = String::with_capacity(path.len());
    let mut digits_left = 0;
    for byte in path.bytes() {
        match byte {
            0x80.. => escaped.push_str(&format!("%{byte:02X}")),
            _ if digits_left > 0 => escaped.push(byte.to_ascii_uppercase().into()),
            _ => escaped.push(byte.into()),
        }
        digits_left = match byte {
            b'%' => 2,
            _ => u8::saturating_sub(digits_left, 1),
        };
    }
    escaped
}

/// Reads `URL -> PORT`, or `URL -> URL` for a redirect.
///
/// # Errors
/// The mistake in the URL or the port. [`Route::problems`] checks the target of a redirect.
pub fn short(text: &str) -> Result<Route, RouteProblem> {
    let Some((from, to)) = text.split_once("->") else {
        let first = text.split_whitespace().next().unwrap_or_default();
        let cure = format!(
            "write \"{} -> PORT\", with the port in the container",
            url(first)?.url()
        );
        return Err(RouteProblem::new("port", "the port is missing", cure));
    };
    let (mut route, to) = (url(from)?, to.trim());
    if to.contains("://") {
        route.redirect = Some(RouteRedirect {
            to: to.into(),
            permanent: false,
        });
        return Ok(route);
    }
    route.port = to.parse().ok().filter(|port| *port > 0).ok_or_else(|| {
        RouteProblem::new(
            "port",
            "the target behind -> is not valid",
            "use the port in the container, from 1 to 65535, or a URL to redirect to",
        )
    })?;
    Ok(route)
}

/// Returns an address or a subnet as a subnet with a prefix length.
///
/// # Errors
/// The mistake, with its cure.
pub fn subnet(text: &str) -> Result<String, String> {
    let text = text.trim();
    let net = text.parse::<IpNet>().ok();
    match net.or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from)) {
        Some(net) if net == net.trunc() => Ok(net.to_string()),
        Some(net) => Err(format!(
            "{net} is not a subnet; did you mean {} or {}?",
            net.trunc(),
            net.addr()
        )),
        None => Err(format!(
            "{:?} is not an address or a subnet; use one such as 192.0.2.7, 192.0.2.0/24 or 2001:db8::/32",
            text.chars().take(60).collect::<String>()
        )),
    }
}

/// Reads `http://SERVICE:PORT/PATH`.
#[must_use]
pub fn forward_auth(url: &str) -> Option<ForwardAuth> {
    let rest = url.trim().strip_prefix("http://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (service, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    service.bytes().all(is_allowed).then_some(ForwardAuth {
        service: service.into(),
        port: port.parse().ok()?,
        path: format!("/{}", path.strip_prefix('/').unwrap_or(path)),
        headers: Vec::new(),
    })
}

/// Reads a rate such as `10/s` or `100/5m`. A client may send that number of requests at once.
#[must_use]
pub fn rate(text: &str) -> Option<RateLimit> {
    let (requests, period) = text.split_once('/')?;
    let (requests, period) = (requests.trim().parse().ok()?, period.trim());
    let (count, unit) = period.split_at(period.find(|c: char| !c.is_ascii_digit())?);
    let unit_ms: u32 = match unit {
        "s" => 1_000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        _ => return None,
    };
    let count = if count.is_empty() {
        1
    } else {
        count.parse().ok()?
    };
    Some(RateLimit {
        requests,
        period_ms: unit_ms.checked_mul(count)?,
        burst: requests,
    })
}

/// Returns a route in its short form, followed by its options with their Compose keys.
#[must_use]
pub fn describe(route: &Route) -> String {
    let target = match &route.redirect {
        Some(redirect) => redirect.to.clone(),
        None => route.port.to_string(),
    };
    let time = |ms: u32| match ms % 1000 {
        0 => format!("{}s", ms / 1000),
        _ => format!("{ms}ms"),
    };
    let flag = |is_set: bool| is_set.then(|| "true".to_owned());
    let [basic_auth, certificate, key, error_page] = [
        &route.basic_auth,
        &route.certificate,
        &route.key,
        &route.error_page,
    ]
    .map(|secret| secret.as_ref().map(|secret| secret.name.clone()));
    let headers = Vec::from_iter(
        route
            .headers
            .iter()
            .map(|(name, value)| format!("{name}={value:?}")),
    );
    let auth = route.forward_auth.as_ref().map(|it| {
        let copied = it.headers.iter().map(|name| format!(" {name}"));
        format!(
            "http://{}:{}{}{}",
            it.service,
            it.port,
            it.path,
            copied.collect::<String>()
        )
    });
    let rate = |it: RateLimit| format!("{}/{} burst {}", it.requests, time(it.period_ms), it.burst);
    let options = [
        (
            "permanent",
            flag(route.redirect.as_ref().is_some_and(|to| to.permanent)),
        ),
        ("strip_path", flag(route.strip_path)),
        ("sticky_cookie", route.sticky_cookie.clone()),
        (
            "allow",
            (!route.allow.is_empty()).then(|| route.allow.join(" ")),
        ),
        ("basic_auth", basic_auth),
        ("public", flag(route.public == Some(true))),
        (
            "max_body_size",
            route.body_bytes_max.map(|bytes| bytes.to_string()),
        ),
        ("wait_timeout", route.wait_ms.map(time)),
        ("response_timeout", route.response_ms.map(time)),
        ("idle_timeout", route.silence_ms.map(time)),
        ("certificate", certificate),
        ("key", key),
        ("headers", (!headers.is_empty()).then(|| headers.join(" "))),
        ("forward_auth", auth),
        ("rate_limit", route.rate_limit.map(rate)),
        ("error_page", error_page),
        ("compress", flag(route.compress)),
        ("task_https", flag(route.task_https)),
        ("health_path", route.health_path.clone()),
    ];
    let options = options.into_iter();
    let options = options.filter_map(|(key, value)| Some(format!(", {key}: {}", value?)));
    format!("{} -> {target}{}", route.url(), options.collect::<String>())
}
