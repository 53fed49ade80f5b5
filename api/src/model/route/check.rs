//! Rules for routes. They are at least as strict as the proxy's, so that it can serve each deployed route.

use super::Route;
use crate::model::{NetworkMode, ServiceSpec};
use std::net::Ipv4Addr;

/// Maximum length of a host name, and of each of its labels (RFC 1035).
const HOST_MAX: usize = 253;
const LABEL_MAX: usize = 63;
/// Maximum length of a path, and of the target of a redirect.
const PATH_MAX: usize = 1024;
/// Maximum length of a cookie's name.
const COOKIE_MAX: usize = 64;
/// Maximum number of the headers that a route names, and the maximum length of a value.
const HEADERS_MAX: usize = 32;
const HEADER_BYTES_MAX: usize = 8 << 10;
/// Maximum number of a route's allowed subnets, and of trusted proxies.
pub const ROUTE_SUBNETS_MAX: usize = 1024;

/// A mistake in a route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {cure}")]
pub struct RouteProblem {
    /// Key of the setting in a Compose file.
    pub key: &'static str,
    /// The cause.
    pub problem: String,
    /// The cure.
    pub cure: String,
}

impl RouteProblem {
    pub(crate) fn new(
        key: &'static str,
        problem: impl Into<String>,
        cure: impl Into<String>,
    ) -> Self {
        Self {
            key,
            problem: problem.into(),
            cure: cure.into(),
        }
    }
}

impl Route {
    /// Returns the mistakes that show without the cluster's state.
    #[must_use]
    pub fn problems(&self) -> Vec<RouteProblem> {
        let mut problems = Vec::from_iter(self.url_problem());
        let mut check = |is_wrong: bool, key, problem: &str, cure: &str| {
            problems.extend(is_wrong.then(|| RouteProblem::new(key, problem, cure)));
        };
        match &self.redirect {
            None => check(
                self.port == 0,
                "port",
                "the port is missing",
                "add port: with the port in the container, or redirect: with a URL",
            ),
            Some(redirect) => {
                check(
                    !is_absolute_url(&redirect.to),
                    "redirect",
                    "the target of the redirect is not valid",
                    "use a URL in ASCII such as https://example.com/new, without a query",
                );
                check(
                    self.url() == redirect.to.trim_end_matches('/'),
                    "redirect",
                    "the route redirects to itself",
                    "choose another target",
                );
                for (is_set, key) in [
                    (self.port != 0, "port"),
                    (self.strip_path, "strip_path"),
                    (self.sticky_cookie.is_some(), "sticky_cookie"),
                    (self.forward_auth.is_some(), "forward_auth"),
                    (self.task_https, "task_https"),
                    (self.health_path.is_some(), "health_path"),
                ] {
                    let cure = format!("remove {key} or redirect");
                    check(is_set, key, "a redirect reaches no task", &cure);
                }
            }
        }
        check(
            self.sticky_cookie
                .as_deref()
                .is_some_and(|name| !is_cookie(name)),
            "sticky_cookie",
            "the name of the cookie is not valid",
            "use up to 64 letters, digits, `-`, `_` and `.`",
        );
        check(
            self.allow
                .iter()
                .any(|net| net.parse::<ipnet::IpNet>().is_err()),
            "allow",
            "an allowed subnet is not valid",
            "use subnets such as 192.0.2.0/24",
        );
        check(
            self.allow.len() > ROUTE_SUBNETS_MAX,
            "allow",
            "too many allowed subnets",
            &format!("use at most {ROUTE_SUBNETS_MAX}"),
        );
        check(
            self.public == Some(false) && self.path.is_empty() && !self.has_access_rules(),
            "public",
            "a route without a path inherits no access rules, so it would admit everyone",
            "add allow, basic_auth or forward_auth",
        );
        check(
            self.body_bytes_max == Some(0),
            "max_body_size",
            "a size of 0 refuses every body",
            "use a larger size, or remove max_body_size for no limit",
        );
        for (ms, key) in [
            (self.response_ms, "response_timeout"),
            (self.silence_ms, "idle_timeout"),
        ] {
            let problem = "a time limit of 0 fails every request";
            check(ms == Some(0), key, problem, "use a longer one, such as 24h");
        }
        check(
            self.certificate.is_some() && !self.https,
            "certificate",
            "an http:// route has no certificate",
            "use https://, or remove certificate",
        );
        check(
            self.key.is_some() && self.certificate.is_none(),
            "key",
            "the key has no certificate",
            "add certificate: with the name of a secret",
        );
        let copied = self.forward_auth.iter().flat_map(|auth| &auth.headers);
        for (key, names) in [
            ("headers", Vec::from_iter(self.headers.keys())),
            ("forward_auth", copied.collect()),
        ] {
            let cure = format!("use at most {HEADERS_MAX}");
            check(names.len() > HEADERS_MAX, key, "too many headers", &cure);
            for name in names {
                let problem = format!("the header {name:?} can't be set");
                let cure = "use a name of letters, digits and `-` that doesn't describe the connection or the length";
                check(!is_free_header(name), key, &problem, cure);
            }
        }
        let is_text = |value: &String| {
            value.len() <= HEADER_BYTES_MAX && value.bytes().all(|b| matches!(b, b' '..=b'~'))
        };
        check(
            !self.headers.values().all(is_text),
            "headers",
            "the value of a header is not valid",
            &format!("use one line of up to {HEADER_BYTES_MAX} characters in ASCII"),
        );
        let is_resource = |path: &str| {
            let is_allowed =
                |b: u8| b.is_ascii_alphanumeric() || b"/-._~!$&'()*+,;=:@%?".contains(&b);
            path.starts_with('/') && path.len() <= PATH_MAX && path.bytes().all(is_allowed)
        };
        check(
            self.health_path
                .as_deref()
                .is_some_and(|path| !is_resource(path)),
            "health_path",
            "the path is not valid",
            &format!(
                "use a path such as /up, of up to {PATH_MAX} characters, with escapes such as %20"
            ),
        );
        check(
            (self.forward_auth.as_ref())
                .is_some_and(|it| it.service.is_empty() || it.port == 0 || !is_resource(&it.path)),
            "forward_auth",
            "the URL of the checking service is not valid",
            "write http://SERVICE:PORT/PATH",
        );
        check(
            (self.rate_limit).is_some_and(|it| [it.requests, it.period_ms, it.burst].contains(&0)),
            "rate_limit",
            "a rate or a burst of 0 refuses every request",
            "use a rate such as 10/s",
        );
        problems
    }

    /// Returns the mistake in the host or the path.
    #[must_use]
    pub fn url_problem(&self) -> Option<RouteProblem> {
        let is_address = self.host.parse::<Ipv4Addr>().is_ok();
        let name = self.host.strip_prefix("*.").unwrap_or(&self.host);
        let (problem, cure) = if self.host.is_empty() {
            (
                "the host name is missing",
                "write a URL such as https://shop.example.com",
            )
        } else if !name.is_ascii() {
            (
                "the host name is not in ASCII",
                "use its Punycode, such as xn--bcher-kva.example for bücher.example",
            )
        } else if name.contains('*') {
            (
                "`*` can only stand for the first label of a host name",
                "write a name such as *.example.com",
            )
        } else if is_address && self.https {
            (
                "HTTPS needs a host name, by which clients ask for the certificate",
                "use a name, or http://",
            )
        } else if !is_address && (self.host.len() > HOST_MAX || !is_host_name(name)) {
            (
                "the host name is not valid",
                "use a name such as shop.example.com",
            )
        } else if self.path.contains('*') {
            (
                "a path has no wildcards",
                "write only the prefix: /api also covers all paths below it",
            )
        } else if !is_path(&self.path) {
            (
                "the path is not valid",
                "use a prefix such as /api/v1, of letters, digits and -._~@+:,=! and without empty or dot segments",
            )
        } else {
            return None;
        };
        Some(RouteProblem::new("url", problem, cure))
    }
}

impl ServiceSpec {
    /// Returns the reason why the service can't have its routes.
    #[must_use]
    pub fn routes_problem(&self) -> Option<RouteProblem> {
        let (problem, cure) = match &self.template.network_mode {
            _ if self.routes.is_empty() => return None,
            _ if self.job || self.schedule.is_some() => (
                "the tasks of a job end, so it can't have routes",
                "give the routes to a service that keeps running",
            ),
            NetworkMode::Networks => return None,
            NetworkMode::Host | NetworkMode::None => (
                "routes reach tasks over a network of the cluster, which this network mode leaves out",
                "remove the network mode or the routes",
            ),
            NetworkMode::Service(_) => (
                "a service that uses another one's network can't have routes",
                "give the routes to the other service",
            ),
        };
        Some(RouteProblem::new("x-routes", problem, cure))
    }
}

/// Returns true for a name in lower case.
fn is_host_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-_".contains(&b);
    let is_label = |label: &str| {
        (1..=LABEL_MAX).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    // Clients read a name that ends with a number as an address.
    let last = name.rsplit('.').next().unwrap_or(name);
    name.len() <= HOST_MAX
        && name.split('.').all(is_label)
        && !last.bytes().all(|b| b.is_ascii_digit())
}

/// Returns true for a prefix that all servers read in the same way. Only bytes outside ASCII are escaped.
fn is_path(path: &str) -> bool {
    let is_escape = |rest: &str| {
        matches!(
            rest.as_bytes(),
            [b'8' | b'9' | b'A'..=b'F', b'0'..=b'9' | b'A'..=b'F', ..]
        )
    };
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-._~@+:,=!%".contains(&b);
    let is_segment = |segment: &str| {
        !segment.is_empty()
            && !segment.ends_with('.')
            && segment.bytes().all(is_allowed)
            && segment.split('%').skip(1).all(is_escape)
    };
    match path.strip_prefix('/') {
        Some(rest) => path.len() <= PATH_MAX && rest.split('/').all(is_segment),
        None => path.is_empty(),
    }
}

fn is_absolute_url(url: &str) -> bool {
    let Some(("http" | "https", rest)) = url.split_once("://") else {
        return false;
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "1"));
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"/-._~!$&'()*+,;=:@%".contains(&b);
    url.len() <= PATH_MAX
        && (is_host_name(&host.to_ascii_lowercase()) || host.parse::<Ipv4Addr>().is_ok())
        && port.bytes().all(|b| b.is_ascii_digit())
        && port.parse::<u16>().is_ok()
        && path.bytes().all(is_allowed)
}

fn is_cookie(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    (1..=COOKIE_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns true for the name of a header that doesn't frame a message.
fn is_free_header(name: &str) -> bool {
    const FRAMING: [&str; 9] = [
        "connection",
        "content-encoding",
        "content-length",
        "host",
        "keep-alive",
        "proxy-connection",
        "te",
        "transfer-encoding",
        "upgrade",
    ];
    is_cookie(name) && !FRAMING.contains(&&*name.to_ascii_lowercase())
}
