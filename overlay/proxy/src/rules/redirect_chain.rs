//! Decides where a probe goes after a redirect.
//!
//! A probe has connections to one back end only. So it follows a redirect only if the proxy would send a browser's next
//! request to the same route. A `Location` names a URL as browsers see it, because the proxy never rewrites that header.

use super::{
    path,
    router::{Place, Router},
};
use crate::{Probe, ProbeResponse, Scheme};
use url::{Position, Url};

/// Largest number of redirects that a probe follows.
const HOPS_MAX: usize = 10;

/// The part of a host that a route serves.
#[derive(Debug, Clone, Copy)]
pub struct RouteScope<'a> {
    /// Path prefix of the route; may be empty.
    pub path: &'a str,
    /// The back end receives paths without that prefix.
    pub strips_path: bool,
    /// Longer prefixes of other routes on the same host.
    pub other_paths: &'a [String],
}

impl<'a> RouteScope<'a> {
    /// Returns the prefix that the proxy removes from requests, without a trailing slash. It may be empty.
    #[must_use]
    pub fn stripped_prefix(&self) -> &'a str {
        if self.strips_path {
            self.path.trim_end_matches('/')
        } else {
            ""
        }
    }

    /// Returns true if the proxy chooses this route for a path in normal form.
    fn contains(&self, host: &str, normal_path: &str) -> bool {
        let mut router = Router::default();
        let others = self.other_paths.iter().map(String::as_str);
        for prefix in std::iter::once(self.path).chain(others) {
            // The proxy also leaves out a route that is invalid or in conflict with another.
            if let Ok(place) = Place::parse(host, prefix) {
                let _ = router.insert(&place, Scheme::Http, prefix);
            }
        }
        router
            .find(host, normal_path, Scheme::Http)
            .is_ok_and(|found| *found.route == self.path)
    }
}

/// The step that follows a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeStep {
    /// Request this path and query from the back end.
    Follow(String),
    /// The status of the response is the result.
    Stop,
    /// A browser would never reach a page.
    Loop,
}

/// The pages that one probe has requested.
#[derive(Debug)]
pub struct RedirectChain<'a> {
    scope: RouteScope<'a>,
    /// URLs as a browser sees them, in the order of the requests. Empty if the first request has no valid URL.
    visited: Vec<Url>,
    has_cookie: bool,
}

impl<'a> RedirectChain<'a> {
    /// Starts a chain at the first request of a probe.
    #[must_use]
    pub fn new(first: Probe<'_>, scope: RouteScope<'a>) -> Self {
        let scheme = if first.is_https { "https" } else { "http" };
        let prefix = scope.stripped_prefix();
        let url = format!("{scheme}://{}{prefix}{}", first.host, first.path);
        Self {
            scope,
            visited: Url::parse(&url).into_iter().collect(),
            has_cookie: false,
        }
    }

    /// Returns the step that follows the response to the latest request.
    pub fn advance(&mut self, response: &ProbeResponse) -> ProbeStep {
        self.has_cookie |= response.sets_cookie;
        let Some(target) = self.target(response) else {
            return ProbeStep::Stop;
        };
        let Some(request) = self.request_for(&target) else {
            return ProbeStep::Stop;
        };
        if self.visited.contains(&target) || self.visited.len() > HOPS_MAX {
            // A browser would send the cookie, and could then get another response than the probe.
            return if self.has_cookie {
                ProbeStep::Stop
            } else {
                ProbeStep::Loop
            };
        }
        self.visited.push(target);
        ProbeStep::Follow(request)
    }

    /// Returns the path of the latest request as a browser sees it, if a redirect has led there.
    #[must_use]
    pub fn redirected_to(&self) -> Option<&str> {
        self.visited.get(1..)?.last().map(Url::path)
    }

    /// Returns the target of a redirect that keeps the scheme, the host name and the port.
    fn target(&self, response: &ProbeResponse) -> Option<Url> {
        if !matches!(response.status, 301 | 302 | 303 | 307 | 308) {
            return None;
        }
        let current = self.visited.last()?;
        let mut target = current.join(response.location.as_deref()?).ok()?;
        target.set_fragment(None);
        (target.origin() == current.origin()).then_some(target)
    }

    /// Returns the path and query that the back end receives for a URL, or `None` if the route doesn't serve the URL.
    fn request_for(&self, url: &Url) -> Option<String> {
        let normal_path = path::normalise(url.path())?;
        if !self.scope.contains(url.host_str()?, &normal_path) {
            return None;
        }
        let query = &url[Position::AfterPath..Position::AfterQuery];
        let depth = self.scope.stripped_prefix().matches('/').count();
        if depth == 0 {
            return Some(format!("{}{query}", url.path()));
        }
        match path::behind(&normal_path, depth) {
            "" => Some(format!("/{query}")),
            rest => Some(format!("{rest}{query}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ProbeStep::{Loop, Stop};
    use super::*;

    const WHOLE_HOST: RouteScope<'_> = RouteScope {
        path: "",
        strips_path: false,
        other_paths: &[],
    };

    fn probe(path: &str) -> Probe<'_> {
        Probe {
            path,
            host: "a.test",
            stripped_prefix: "",
            is_https: true,
            has_tls: false,
        }
    }

    fn redirect(location: &str) -> ProbeResponse {
        ProbeResponse {
            status: 302,
            location: Some(location.into()),
            sets_cookie: false,
        }
    }

    fn follow(request: &str) -> ProbeStep {
        ProbeStep::Follow(request.into())
    }

    #[test]
    fn a_redirect_is_followed_within_the_scheme_host_and_port() {
        for (location, expected) in [
            ("/login?next=/", follow("/login?next=/")),
            ("login", follow("/a/login")),
            ("../login#top", follow("/login")),
            ("?page=2", follow("/a/b?page=2")),
            ("/ä b", follow("/%C3%A4%20b")),
            ("//a.test/login", follow("/login")),
            ("HTTPS://A.Test", follow("/")),
            ("https://a.test:443/login", follow("/login")),
            ("https://a.test:8443/login", Stop),
            ("http://a.test/login", Stop),
            ("https://b.test/login", Stop),
            ("//b.test/login", Stop),
            ("https://a.test@b.test/", Stop),
            ("mailto:a@a.test", Stop),
            ("https://", Stop),
            ("/%zz", Stop),
            ("https://a.test/a/b", Loop),
            ("#top", Loop),
        ] {
            let mut chain = RedirectChain::new(probe("/a/b"), WHOLE_HOST);
            assert_eq!(chain.advance(&redirect(location)), expected, "{location}");
        }
    }

    #[test]
    fn a_route_with_http_is_not_followed_to_https() {
        let first = Probe {
            is_https: false,
            ..probe("/")
        };
        let mut chain = RedirectChain::new(first, WHOLE_HOST);
        assert_eq!(chain.advance(&redirect("https://a.test/")), Stop);
        assert_eq!(chain.advance(&redirect("http://a.test/x")), follow("/x"));
    }

    #[test]
    fn a_redirect_is_followed_within_the_paths_of_the_route() {
        let other_paths = ["/app/api".to_owned()];
        for (path, strips_path, first, location, expected) in [
            ("", false, "/", "/app", follow("/app")),
            ("", true, "/", "/app/apis", follow("/app/apis")),
            ("", false, "/", "/app/api", Stop),
            ("", false, "/", "/app//%61pi/x", Stop),
            ("/app", false, "/app", "/app/", follow("/app/")),
            ("/app", false, "/app", "/apple", Stop),
            ("/app", false, "/app", "/app/../x", Stop),
            ("/app", false, "/app", "/app/api/x", Stop),
            ("/app", true, "/", "/app/login?a", follow("/login?a")),
            ("/app/", true, "/", "login", follow("/login")),
            ("/app", true, "/up", "/app?a", follow("/?a")),
            ("/app", true, "/", "/login", Stop),
            ("/app", true, "/", "api", Stop),
            ("/app", true, "/", "/app/", Loop),
        ] {
            let scope = RouteScope {
                path,
                strips_path,
                other_paths: &other_paths,
            };
            let step = RedirectChain::new(probe(first), scope).advance(&redirect(location));
            assert_eq!(step, expected, "{scope:?} {location}");
        }
    }

    #[test]
    fn only_a_redirect_with_a_location_is_followed() {
        for (status, location, expected) in [
            (301, Some("/x"), follow("/x")),
            (303, Some("/x"), follow("/x")),
            (307, Some("/x"), follow("/x")),
            (308, Some("/x"), follow("/x")),
            (201, Some("/x"), Stop),
            (304, Some("/x"), Stop),
            (302, None, Stop),
        ] {
            let response = ProbeResponse {
                status,
                location: location.map(String::from),
                sets_cookie: false,
            };
            let step = RedirectChain::new(probe("/"), WHOLE_HOST).advance(&response);
            assert_eq!(step, expected, "{status}");
        }
    }

    #[test]
    fn a_repeated_url_is_a_loop_unless_a_response_has_set_a_cookie() {
        for (sets_cookie, expected) in [(false, Loop), (true, Stop)] {
            let mut chain = RedirectChain::new(probe("/"), WHOLE_HOST);
            assert_eq!(chain.redirected_to(), None);
            let first = ProbeResponse {
                sets_cookie,
                ..redirect("/login?token=1")
            };
            assert_eq!(chain.advance(&first), follow("/login?token=1"));
            assert_eq!(chain.advance(&redirect("/")), expected);
            assert_eq!(chain.redirected_to(), Some("/login"));
        }
    }

    #[test]
    fn more_than_ten_redirects_are_a_loop() {
        let mut chain = RedirectChain::new(probe("/"), WHOLE_HOST);
        for hop in 1..=10 {
            let location = format!("/?hop={hop}");
            assert_eq!(chain.advance(&redirect(&location)), follow(&location));
        }
        assert_eq!(chain.advance(&redirect("/?hop=11")), Loop);
    }
}
