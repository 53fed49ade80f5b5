//! The locations of redirects.

use super::{path, target::Target};
use http::{
    Response, Uri,
    header::{LOCATION, SET_COOKIE},
};

/// Returns the URL of a request with the scheme `https`.
pub fn to_https(target: &Target<'_>, port: u16) -> String {
    let (host, path) = (&target.host, target.sent_path);
    target.with_query(&match port {
        443 => format!("https://{host}{path}"),
        _ => format!("https://{host}:{port}{path}"),
    })
}

/// Returns `to` followed by the request's path behind the route's `depth` segments.
pub fn to_url(target: &Target<'_>, depth: usize, to: &str) -> String {
    match path::behind(&target.path, depth) {
        "" => target.with_query(to),
        "/" if depth == 0 => target.with_query(to),
        rest => target.with_query(&[to.trim_end_matches('/'), rest].concat()),
    }
}

/// Returns true if a response sends a browser to the HTTPS URL of its own request, and gives it nothing new.
pub fn is_loop<T>(target: &Target<'_>, response: &Response<T>) -> bool {
    let headers = response.headers();
    matches!(response.status().as_u16(), 301 | 302 | 307 | 308)
        && !headers.contains_key(SET_COOKIE)
        && (headers.get(LOCATION)).is_some_and(|to| *to == to_https(target, 443))
}

pub fn check_url(to: &str) -> Result<(), String> {
    let is_absolute = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    match to.parse().is_ok_and(is_absolute) && !to.contains(['?', '#']) {
        true => Ok(()),
        false => Err(format!(
            "invalid redirect to {to:?}; use a URL such as https://example.com/new, without a query"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_the_path_and_the_query_are_kept() {
        for (uri, depth, to, location) in [
            ("http://a/x?q", 0, "https://b", "https://b/x?q"),
            ("http://a//c.test", 0, "https://b/", "https://b/c.test"),
            ("http://a/", 0, "https://b/new", "https://b/new"),
            ("http://a/old", 1, "https://b/new/", "https://b/new/"),
            ("http://a/old/x/", 1, "https://b/new", "https://b/new/x/"),
        ] {
            let head = http::Request::get(uri).body(()).unwrap().into_parts().0;
            assert_eq!(to_url(&Target::read(&head).unwrap(), depth, to), location);
            assert_eq!(check_url(to), Ok(()));
        }
        for to in ["/new", "b.test", "ftp://b", "https://b/?q", "https://b/\n"] {
            assert!(check_url(to).is_err(), "{to}");
        }
    }
}
