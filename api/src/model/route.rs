//! Routes: URLs at which the nodes' proxies accept requests for a service.

mod check;
mod trial;

pub use check::{ROUTE_SUBNETS_MAX, RouteProblem};
use message::{Message, message, warning};
pub use trial::{START_TIME_MS, WARM_UP_MS};

use super::{Constraint, NodeId, PayloadId, PayloadKey, PayloadKind, TaskId};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// Maximum number of routes in a cluster.
pub const ROUTES_MAX: usize = 5_000;
/// Directory of Let's Encrypt, the default of [`RouteSettings::acme_directory`].
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Port of plain HTTP. Any route needs it, for redirects and for the challenges of ACME.
pub const HTTP_PORT: u16 = 80;
/// Port of HTTPS.
pub const HTTPS_PORT: u16 = 443;
/// Remark about routes whose certificates come from the cluster's own CA.
#[must_use]
pub fn route_ca_note() -> Message {
    message!(
        "Private names get certificates from the cluster's own CA";
        "save it for your browser, or for `curl --cacert ca.crt`: {command}" => route_ca()
    )
}

/// Remark about routes in a cluster where no node can serve them.
#[must_use]
pub fn no_route_node_note() -> Message {
    warning!("no node serves routes now"; "compare the route constraints in {command} with {command}" => cluster_inspect(), node_ls())
}

/// Domains for which no public CA issues certificates (RFC 2606, 6761, 6762, 8375, and ICANN's reservations).
pub const PRIVATE_DOMAINS: [&str; 10] = [
    "internal",
    "test",
    "localhost",
    "local",
    "example",
    "invalid",
    "home.arpa",
    "lan",
    "home",
    "corp",
];

/// A URL, and the handling of its requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct Route {
    /// False for `http://`.
    pub https: bool,
    /// Name in lower-case ASCII without a trailing dot, or an IP address. A leading `*.` stands for one label.
    pub host: String,
    /// Prefix of whole segments without a trailing slash; empty for all paths.
    pub path: String,
    /// Port in the container; 0 for a redirect.
    pub port: u16,
    /// Removes `path` from the requests to tasks.
    #[serde(skip_serializing_if = "Not::not")]
    pub strip_path: bool,
    /// Answers with a redirect, and uses no task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<RouteRedirect>,
    /// Name of a cookie that keeps a client with one task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky_cookie: Option<String>,
    /// Subnets of the allowed clients, IPv4 or IPv6, each with a prefix length. Empty for all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    /// Users of basic authentication, in the format of `htpasswd`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<RouteSecret>,
    /// Largest body of a request; absent for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_bytes_max: Option<u64>,
    /// Longest wait for a ready task; absent for the proxy's default, like the next two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u32>,
    /// Longest time from the end of a request to the head of its response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_ms: Option<u32>,
    /// Longest silence in a response or a WebSocket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silence_ms: Option<u32>,
    /// The user's own chain of certificates in PEM. It applies to all routes of the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<RouteSecret>,
    /// Key of `certificate`; absent if that secret contains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<RouteSecret>,
    /// Headers that are set in each response. An empty value removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Service that is asked about each request first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<ForwardAuth>,
    /// Limit for each client, at each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    /// Config with the HTML that browsers get when no task answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_page: Option<RouteSecret>,
    /// Compresses text in responses.
    #[serde(skip_serializing_if = "Not::not")]
    pub compress: bool,
    /// The tasks speak HTTPS on `port`.
    #[serde(skip_serializing_if = "Not::not")]
    pub task_https: bool,
    /// Path and query that a new task must answer before it is ready. Needs [`LEVEL_0_5`](super::LEVEL_0_5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_path: Option<String>,
    /// With `false`, a route for a path inherits the access rules of its site. The leader sets that value unless the user has chosen
    /// one, so it is absent only in a path route from before [`LEVEL_0_8`](super::LEVEL_0_8), which inherits nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<bool>,
}

/// A service that admits or refuses the requests of a route.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct ForwardAuth {
    /// Name of a service of the same stack, or a full name.
    pub service: String,
    pub port: u16,
    /// Path and query of the question.
    pub path: String,
    /// Headers of its answer that the route's tasks get.
    pub headers: Vec<String>,
}

/// A number of requests in a period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct RateLimit {
    pub requests: u32,
    pub period_ms: u32,
    /// Requests that a client may send at once.
    pub burst: u32,
}

impl Route {
    /// Returns the URL that identifies the route, such as `https://shop.example.com/api`.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.https { "https" } else { "http" };
        format!("{scheme}://{}{}", self.host, self.path)
    }

    /// Returns true if the requests for another route would come to this one, if that didn't exist. Ignores the scheme.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let domain = other.host.split_once('.').map(|(_, domain)| domain);
        let rest = other.path.strip_prefix(&self.path);
        (self.host == other.host || (domain.is_some() && self.host.strip_prefix("*.") == domain))
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns true if the route gets each of `allow`, `basic_auth` and `forward_auth` that it doesn't set from its site.
    #[must_use]
    pub fn inherits(&self) -> bool {
        self.public == Some(false) && !self.path.is_empty()
    }

    /// Returns true if the route itself sets `allow`, `basic_auth` or `forward_auth`.
    #[must_use]
    pub fn has_access_rules(&self) -> bool {
        !self.allow.is_empty() || self.basic_auth.is_some() || self.forward_auth.is_some()
    }

    /// Returns true if both routes have the same host and path.
    #[must_use]
    pub fn is_at(&self, other: &Self) -> bool {
        (&self.host, &self.path) == (&other.host, &other.path)
    }

    /// Returns the ports that the route needs on the nodes.
    #[must_use]
    pub fn node_ports(&self) -> &'static [u16] {
        match self.https {
            true => &[HTTP_PORT, HTTPS_PORT],
            false => &[HTTP_PORT],
        }
    }

    /// Returns the key of the first option that needs [`LEVEL_0_3`](super::LEVEL_0_3).
    #[must_use]
    pub fn option_of_0_3(&self) -> Option<&'static str> {
        [
            (!self.headers.is_empty(), "headers"),
            (self.forward_auth.is_some(), "forward_auth"),
            (self.rate_limit.is_some(), "rate_limit"),
            (self.error_page.is_some(), "error_page"),
            (self.compress, "compress"),
            (self.task_https, "task_https"),
        ]
        .into_iter()
        .find_map(|(is_set, key)| is_set.then_some(key))
    }

    /// Returns the secrets and configs that the route uses.
    pub fn secrets(&self) -> impl Iterator<Item = &RouteSecret> {
        let all = [
            &self.basic_auth,
            &self.certificate,
            &self.key,
            &self.error_page,
        ];
        all.into_iter().flatten()
    }

    /// Like [`Self::secrets`], for changes.
    pub fn secrets_mut(&mut self) -> impl Iterator<Item = &mut RouteSecret> {
        let all = [
            &mut self.basic_auth,
            &mut self.certificate,
            &mut self.key,
            &mut self.error_page,
        ];
        all.into_iter().flatten()
    }
}

/// A route whose requests keep failing at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct FailingRoute {
    /// URL of the route.
    pub url: String,
    /// Failure of the latest request.
    #[proto(with = lenient)]
    pub failure: RouteFailure,
}

/// The way in which tasks fail a request.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "snake_case")]
pub enum RouteFailure {
    /// No task accepts a connection.
    NoConnection,
    /// The response is missing, late or invalid.
    #[default]
    NoResponse,
    /// The response has a status from 500 on.
    ServerError,
    /// A proxy in front passes requests for HTTPS on in plain HTTP, and gets a redirect to HTTPS.
    PlainRelay,
    /// The tasks redirect a URL to itself.
    SelfRedirect,
}

/// Returns true for a host whose certificate comes from the cluster's own CA: a reserved domain, a name without a dot, or
/// an IP address.
#[must_use]
pub fn is_private_host(host: &str) -> bool {
    !host.contains('.')
        || host.parse::<std::net::Ipv4Addr>().is_ok()
        || PRIVATE_DOMAINS
            .iter()
            .any(|domain| super::is_in_zone(host, domain))
}

/// Returns the id of the endpoints of a node's proxy.
#[must_use]
pub fn proxy_endpoint(node: NodeId) -> TaskId {
    TaskId(!node.0)
}

/// Target of a route that redirects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct RouteRedirect {
    /// Absolute URL. The request's path behind the route's, and its query, are appended.
    pub to: String,
    /// Selects the status 308, which browsers store, in place of 307.
    pub permanent: bool,
}

/// A secret or config that a route uses. Only the proxies receive it, not the service's tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct RouteSecret {
    /// Full name of the secret.
    pub name: String,
    /// Version that the name had at the last change of the service. Set by the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<PayloadId>,
    /// True for a config.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_config: bool,
}

impl RouteSecret {
    /// Returns the kind and the name.
    #[must_use]
    pub fn key(&self) -> PayloadKey {
        PayloadKey {
            kind: match self.is_config {
                true => PayloadKind::Config,
                false => PayloadKind::Secret,
            },
            name: self.name.clone(),
        }
    }
}

/// Settings of all routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct RouteSettings {
    /// Contact of the account at the CA. While it is empty, the cluster orders no certificate.
    pub acme_email: String,
    /// URL of the CA's directory; empty for [`LETS_ENCRYPT`].
    pub acme_directory: String,
    /// Certificates in PEM that replace the system's roots for the directory; empty for none.
    pub acme_ca_pem: String,
    /// Constraints that the nodes meet which serve routes and hold their keys.
    pub constraints: Vec<Constraint>,
    /// Subnets whose `X-Forwarded-For` and `-Proto` count, each with a prefix length.
    pub trusted_proxies: Vec<String>,
    /// Route of the dashboard. Only managers serve it.
    pub dashboard: Option<Route>,
    /// Subnets whose connections begin with a header of the PROXY protocol.
    #[serde(default)]
    pub proxy_protocol: Vec<String>,
}

impl RouteSettings {
    /// Returns the URL of the CA's directory.
    #[must_use]
    pub fn directory(&self) -> &str {
        match self.acme_directory.as_str() {
            "" => LETS_ENCRYPT,
            own => own,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_no_public_ca_serves_are_private() {
        for host in [
            "shop.test",
            "*.a.internal",
            "nas",
            "10.0.0.1",
            "x.home.arpa",
        ] {
            assert!(is_private_host(host), "{host}");
        }
        for host in ["shop.example.com", "a.latest", "test.io", "a.in-addr.arpa"] {
            assert!(!is_private_host(host), "{host}");
        }
    }
}
