//! Checks that keep other web sites from using the dashboard through a user's browser.

use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method};
use rpc::auth::Principal;

/// Allows only the dashboard's own files: no inline script or style, and no frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Way by which a connection has arrived.
pub(crate) enum Entrance {
    /// From `clusterctl dashboard`, which has checked the browser's cookie.
    Local(Principal),
    /// From the proxy, for this host name.
    Published(String),
}

impl Entrance {
    pub fn published(url: &str) -> Self {
        let host = url.trim_start_matches("https://").trim_end_matches('/');
        Self::Published(host.to_owned())
    }

    /// Returns the reason to refuse a request, if there is one.
    ///
    /// The port is free, because `ssh -L` or a router may change it. `Origin` has to name the same port as `Host`.
    pub fn refusal(&self, method: &Method, headers: &HeaderMap) -> Option<&'static str> {
        let text = |name| {
            headers
                .get(name)
                .and_then(|value: &HeaderValue| value.to_str().ok())
        };
        let host = text(HOST).unwrap_or_default();
        let authority = host
            .parse::<Authority>()
            .ok()
            .filter(|_| !host.contains('@'));
        let name = authority.as_ref().map_or("", Authority::host);
        let (scheme, is_own) = match self {
            Self::Local(_) => ("http", matches!(name, "127.0.0.1" | "localhost" | "[::1]")),
            Self::Published(own) => ("https", name.eq_ignore_ascii_case(own)),
        };
        if !is_own {
            return Some("The dashboard has another host name.");
        }
        let is_own_origin = match text(ORIGIN) {
            Some(origin) => origin.eq_ignore_ascii_case(&format!("{scheme}://{host}")),
            None => method == Method::GET && !headers.contains_key(ORIGIN),
        };
        (!is_own_origin).then_some("The request doesn't come from a page of the dashboard.")
    }
}

/// Adds the headers that each response has.
pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
        // With `no-referrer`, forms would send `Origin: null`.
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(entrance: &Entrance, method: Method, host: &str, origin: Option<&str>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        headers.extend(origin.map(|origin| (ORIGIN, origin.parse::<HeaderValue>().unwrap())));
        entrance.refusal(&method, &headers).is_none()
    }

    #[test]
    fn only_the_own_host_name_is_served() {
        let local = Entrance::Local(Principal::of_uid(0));
        for host in ["127.0.0.1:4000", "localhost:1", "[::1]:80"] {
            assert!(admits(&local, Method::GET, host, None), "{host}");
        }
        for host in [
            "",
            "other.test",
            "127.0.0.1.other.test",
            "other.test@localhost",
        ] {
            assert!(!admits(&local, Method::GET, host, None), "{host}");
        }
        let published = Entrance::published("https://dash.test");
        assert!(admits(&published, Method::GET, "DASH.test:8443", None));
        assert!(!admits(&published, Method::GET, "localhost", None));
    }

    #[test]
    fn a_post_needs_the_exact_origin() {
        let local = Entrance::Local(Principal::of_uid(0));
        let host = "127.0.0.1:4000";
        assert!(admits(
            &local,
            Method::POST,
            host,
            Some("http://127.0.0.1:4000")
        ));
        assert!(!admits(&local, Method::POST, host, None));
        for origin in ["null", "http://127.0.0.1:4001", "https://127.0.0.1:4000"] {
            assert!(
                !admits(&local, Method::POST, host, Some(origin)),
                "{origin}"
            );
            assert!(!admits(&local, Method::GET, host, Some(origin)), "{origin}");
        }
        let published = Entrance::published("https://dash.test");
        assert!(admits(
            &published,
            Method::POST,
            "dash.test",
            Some("https://dash.test")
        ));
        assert!(!admits(
            &published,
            Method::POST,
            "dash.test",
            Some("http://dash.test")
        ));
    }
}
