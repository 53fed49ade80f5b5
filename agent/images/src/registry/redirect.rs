//! Decides where a redirect leads, and which parts of the request go there. Pure.
//!
//! The HTTP client's own handling compares each server with the previous one only, so a CDN that redirects to itself
//! would receive the registry's credentials.

use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Method, Request, StatusCode, Url};

/// Maximum number of redirects of one request.
pub(super) const REDIRECTS_MAX: usize = 10;

/// Destination of a request, at first or after a redirect.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Hop {
    pub method: Method,
    pub url: Url,
}

impl Hop {
    /// Returns the destination that a response names, or `None` if the response is final.
    pub fn next(&self, status: StatusCode, location: Option<&str>) -> Option<Self> {
        let method = match status.as_u16() {
            301 | 302 if self.method == Method::POST => Method::GET,
            303 if self.method != Method::HEAD => Method::GET,
            301..=303 | 307 | 308 => self.method.clone(),
            _ => return None,
        };
        let url = self.url.join(location?).ok()?;
        Some(Self { method, url })
    }

    /// Directs the original request here. Only its own origin receives its credentials.
    pub fn apply(&self, request: &mut Request) {
        if self.url.origin() != request.url().origin() {
            request.headers_mut().remove(AUTHORIZATION);
        }
        if self.method != request.method() {
            *request.body_mut() = None;
            request.headers_mut().remove(CONTENT_LENGTH);
            request.headers_mut().remove(CONTENT_TYPE);
        }
        *request.method_mut() = self.method.clone();
        *request.url_mut() = self.url.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hop(method: &str, url: &str) -> Hop {
        Hop {
            method: method.parse().unwrap(),
            url: url.parse().unwrap(),
        }
    }

    #[test]
    fn the_status_decides_the_method() {
        for (method, status, expected) in [
            ("GET", 302, Some("GET")),
            ("HEAD", 303, Some("HEAD")),
            ("POST", 301, Some("GET")),
            ("POST", 307, Some("POST")),
            ("PUT", 303, Some("GET")),
            ("PUT", 308, Some("PUT")),
            ("POST", 202, None),
            ("GET", 304, None),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(
                hop(method, "https://a.test/x/y").next(status, Some("z")),
                expected.map(|method| hop(method, "https://a.test/x/z")),
                "{method} {status}"
            );
        }
    }

    #[test]
    fn credentials_stay_with_scheme_host_and_port() {
        for (url, is_signed) in [
            ("https://a.test:443/other", true),
            ("http://a.test/", false),
            ("https://a.test:444/", false),
            ("https://cdn.a.test/", false),
        ] {
            let mut request = Request::new(Method::GET, "https://a.test/".parse().unwrap());
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, "Bearer x".parse().unwrap());
            hop("GET", url).apply(&mut request);
            let found = request.headers().contains_key(AUTHORIZATION);
            assert_eq!(found, is_signed, "{url}");
        }
    }
}
