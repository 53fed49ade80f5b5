//! Finds the route of a request, in a time that doesn't depend on the number of routes.

use super::{
    host::{HostMap, Pattern},
    path,
};
use crate::{Failure, Scheme};
use std::collections::HashMap;

const PATH_BYTES_MAX: usize = 1024;

/// The host name and path of a route.
#[derive(Debug)]
pub struct Place {
    host: Pattern,
    /// In normal form and without a trailing slash, so empty for the root.
    pub path: String,
}

impl Place {
    pub fn parse(host: &str, path: &str) -> Result<Self, String> {
        let host = Pattern::parse(host)?;
        let trimmed = path.strip_suffix('/').unwrap_or(path);
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"/-._~!$&'()+,=:@%".contains(&b);
        let has_one_reading = |segment: &str| {
            let name = path::decode(segment).to_ascii_lowercase();
            !name.is_empty() && !name.contains(&b'%') && *path::lenient_name(segment) == *name
        };
        let is_valid = trimmed.len() <= PATH_BYTES_MAX
            && trimmed.bytes().all(is_allowed)
            && path::normalise(trimmed).as_deref() == Some(trimmed)
            && trimmed.split('/').skip(1).all(has_one_reading);
        if !trimmed.is_empty() && !is_valid {
            return Err(format!(
                "invalid path {path:?}; use a prefix such as /api/v1, without wildcards, dot segments or a query"
            ));
        }
        let path = trimmed.to_owned();
        Ok(Self { host, path })
    }

    /// Returns the number of segments.
    pub fn depth(&self) -> usize {
        self.path.matches('/').count()
    }
}

/// A tree of path segments for each host name.
#[derive(Debug)]
pub struct Router<T>(HostMap<Node<T>>);

#[derive(Debug)]
struct Node<T> {
    /// The decoded segment.
    name: Vec<u8>,
    /// By their names in lower case.
    children: HashMap<Vec<u8>, Node<T>>,
    http: Option<T>,
    https: Option<T>,
}

impl<T> Default for Router<T> {
    fn default() -> Self {
        Self(HostMap::default())
    }
}

impl<T> Router<T> {
    pub fn insert(&mut self, place: &Place, scheme: Scheme, value: T) -> Result<(), String> {
        let mut node = self.0.get_or_insert_with(&place.host, || Node::new(&[]));
        for segment in place.path.split('/').skip(1) {
            let name = path::decode(segment);
            let child = node.children.entry(name.to_ascii_lowercase());
            node = child.or_insert_with(|| Node::new(&name));
            if node.name != *name {
                return Err(format!(
                    "another route spells {segment:?} in another case; use one spelling"
                ));
            }
        }
        let slot = match scheme {
            Scheme::Http => &mut node.http,
            Scheme::Https => &mut node.https,
        };
        if slot.is_some() {
            return Err("another route has the same URL; remove one".into());
        }
        *slot = Some(value);
        Ok(())
    }

    /// Returns the route with the longest path for a host name and path in normal form. Routes of the name itself come
    /// before those of its wildcard. The scheme only selects among routes with the same path.
    pub fn find(&self, host: &str, path: &str, scheme: Scheme) -> Result<Found<'_, T>, Failure> {
        let mut read = 0;
        for root in self.0.matches(host) {
            if let Some((route, depth)) = root.find(path, scheme, &mut read)? {
                return Ok(Found { route, depth, read });
            }
        }
        Err(Failure::NoRoute)
    }

    /// Returns the path for the back end: the one that the client has sent if all servers read it as one of this route, and
    /// else its normal form. With `has_own_rules`, paths within the route differ in their rights too.
    pub fn path_for<'p>(
        &self,
        host: &str,
        found: &Found<'_, T>,
        [sent, normal]: [&'p str; 2],
        has_own_rules: bool,
    ) -> Result<&'p str, Failure> {
        let start = |path: &'p str, depth| &path[..path.len() - path::behind(path, depth).len()];
        let stays = |path: &'p str, may_climb: bool| {
            if !path::has_parent(path) {
                return path == normal || start(path, found.read) == start(normal, found.read);
            }
            let rest = path::behind(path, found.depth);
            let pieces = path::pieces(rest);
            !has_own_rules
                && start(path, found.depth) == start(normal, found.depth)
                && (may_climb || !path::climbs(rest))
                && !self.0.matches(host).any(|root| root.has_below(&pieces))
        };
        if stays(sent, false) {
            return Ok(sent);
        }
        // No other route is above the root.
        stays(normal, found.depth == 0)
            .then_some(normal)
            .ok_or(Failure::AmbiguousPath)
    }

    pub fn has_host(&self, host: &str) -> bool {
        self.0.matches(host).next().is_some()
    }

    /// Returns the route under which a refused request is recorded.
    pub fn nearest(&self, host: &str, path: &str, scheme: Scheme) -> Option<&T> {
        let starts = path.rmatch_indices('/').map(|(at, _)| &path[..at]);
        let mut starts = starts.skip_while(|start| start.len() > PATH_BYTES_MAX);
        Some(
            starts
                .find_map(|start| self.find(host, start, scheme).ok())?
                .route,
        )
    }
}

/// The route of a request.
#[derive(Debug)]
pub struct Found<'a, T> {
    pub route: &'a T,
    /// Number of segments in the route's path.
    depth: usize,
    /// Number of the request's segments that have decided.
    read: usize,
}

impl<T> Node<T> {
    fn new(name: &[u8]) -> Self {
        Self {
            name: name.to_vec(),
            children: HashMap::new(),
            http: None,
            https: None,
        }
    }

    fn route(&self, scheme: Scheme) -> Option<&T> {
        match scheme {
            Scheme::Http => self.http.as_ref().or(self.https.as_ref()),
            Scheme::Https => self.https.as_ref().or(self.http.as_ref()),
        }
    }

    /// Returns true if one of the pieces begins with the name of a node below this one.
    fn has_below(&self, pieces: &[Vec<u8>]) -> bool {
        let is_named = |name: &[u8]| pieces.iter().any(|piece| piece.starts_with(name));
        (self.children.iter()).any(|(name, child)| is_named(name) || child.has_below(pieces))
    }

    /// Follows the path, and fails where a lenient server could follow it further. Returns the route with its depth, and
    /// raises `read` to the number of segments that were read.
    fn find(
        &self,
        path: &str,
        scheme: Scheme,
        read: &mut usize,
    ) -> Result<Option<(&T, usize)>, Failure> {
        let (mut node, mut found) = (self, self.route(scheme).map(|route| (route, 0)));
        let mut segments = path.split('/').zip(0..).skip(1);
        while !node.children.is_empty()
            && let Some((segment, depth)) = segments.next()
        {
            *read = depth.max(*read);
            let name = path::lenient_name(segment);
            match node.children.get(&*name) {
                Some(child) if child.name == *path::decode(segment) => node = child,
                Some(_) => return Err(Failure::AmbiguousPath),
                // A server that drops this segment reads the next one in its place.
                None if name.is_empty()
                    && (path::hides_slash(segment) || segments.next().is_some()) =>
                {
                    return Err(Failure::AmbiguousPath);
                }
                None if path::hides_control(segment)
                    && node.children.keys().any(|it| name.starts_with(it)) =>
                {
                    return Err(Failure::AmbiguousPath);
                }
                None => break,
            }
            found = node.route(scheme).map(|route| (route, depth)).or(found);
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn router(urls: &[&'static str]) -> Router<&'static str> {
        let mut router = Router::default();
        for url in urls {
            let (scheme, rest) = match url.strip_prefix("http://") {
                Some(rest) => (Scheme::Http, rest),
                None => (Scheme::Https, *url),
            };
            let (host, path) = rest.split_at(rest.find('/').unwrap());
            let place = Place::parse(host, path).unwrap();
            router.insert(&place, scheme, *url).unwrap();
        }
        router
    }

    #[test]
    fn the_longest_path_of_whole_segments_wins() {
        let router = router(&["a.t/", "a.t/api", "a.t/api/v1/x/", "b.t/%C3%A4", "*.t/w"]);
        for (host, path, expected) in [
            ("a.t", "/", Ok("a.t/")),
            ("a.t", "/apix", Ok("a.t/")),
            ("a.t", "/api", Ok("a.t/api")),
            ("a.t", "/api/", Ok("a.t/api")),
            ("a.t", "/api/v1", Ok("a.t/api")),
            ("a.t", "/api/v1/x/y", Ok("a.t/api/v1/x/")),
            ("a.t", "/api/a%2Fb", Ok("a.t/api")),
            ("a.t", "/;jsessionid=1", Ok("a.t/")),
            ("a.t", "/w", Ok("a.t/")),
            ("b.t", "/%c3%a4", Ok("b.t/%C3%A4")),
            ("b.t", "/w", Ok("*.t/w")),
            ("b.t", "/", Err(Failure::NoRoute)),
            ("t", "/w", Err(Failure::NoRoute)),
        ] {
            let found = router.find(host, path, Scheme::Https).map(|it| *it.route);
            assert_eq!(found, expected, "{host}{path}");
        }
    }

    #[test]
    fn the_other_scheme_is_no_way_past_a_route() {
        let router = router(&["http://a/", "a/", "a/secure", "http://a/plain"]);
        let find = |path, scheme| *router.find("a", path, scheme).unwrap().route;
        assert_eq!(find("/", Scheme::Http), "http://a/");
        assert_eq!(find("/", Scheme::Https), "a/");
        assert_eq!(find("/secure", Scheme::Http), "a/secure");
        assert_eq!(find("/plain", Scheme::Https), "http://a/plain");
    }

    #[test]
    fn other_spellings_of_a_route_are_refused() {
        let router = router(&["a/", "a/admin"]);
        let paths = r"/ADMIN /admin%2Fx /admin;x /admin\x /%2Fadmin /;x/admin /admin. /admin%20
            /%2561dmin /admin%3Fx /.%2Fadmin /ad%09min /admin%0Ax";
        for path in paths.split_whitespace() {
            let found = router.find("a", path, Scheme::Https);
            assert_eq!(found.err(), Some(Failure::AmbiguousPath), "{path}");
        }
    }

    #[test]
    fn invalid_and_conflicting_routes_are_refused() {
        for path in "api /api/* /a//b /a// /a/../b /a?b /a;b /a%2Fb /a%25 /a. /%61".split(' ') {
            assert!(Place::parse("a", path).is_err(), "{path}");
        }
        let mut router = router(&["a/api"]);
        for path in ["/api/", "/API/x"] {
            let place = Place::parse("A.", path).unwrap();
            assert!(router.insert(&place, Scheme::Https, "").is_err(), "{path}");
        }
    }

    /// Returns the route and the path for its back end.
    fn forward(routes: &[&'static str], sent: &str) -> Option<(&'static str, String)> {
        let (router, normal) = (router(routes), path::normalise(sent)?);
        let found = router.find("h", &normal, Scheme::Https).ok()?;
        let path = router.path_for("h", &found, [sent, &normal], false).ok()?;
        Some((found.route, path.into()))
    }

    #[test]
    fn a_path_changes_or_is_refused_only_where_it_could_reach_another_route() {
        let (one, two) = (&["h/"][..], &["h/", "h/admin"][..]);
        let odd = "/x/https://a/b /up%2010%2515.xlsx /Icon%0D /x/%0A/%09 /x/%61/./b/../c /x/y/..;/z /x//admin";
        for (routes, sent) in odd.split(' ').flat_map(|sent| [(one, sent), (two, sent)]) {
            assert_eq!(forward(routes, sent), Some(("h/", sent.into())));
        }
        for (routes, sent, expected) in [
            (one, "//x", Some("//x")),
            (one, "/../x", Some("/x")),
            (one, "/x/..%2F..%2Fy", Some("/x/..%2F..%2Fy")),
            (two, "/admin//x/../y", Some("/admin//x/../y")),
            (two, "/admin/../x", Some("/x")),
            (two, "//%61dmin//x", Some("/admin/x")),
            (two, "/admin/..;/x", None),
            (two, "/x/..%2Fadmin", None),
        ] {
            assert_eq!(
                forward(routes, sent).map(|it| it.1).as_deref(),
                expected,
                "{sent}"
            );
        }
    }

    /// Applies one habit of servers to a path.
    fn reread(path: &str, habit: u8) -> String {
        let each = |f: fn(&str) -> &str| path.split('/').map(f).collect::<Vec<_>>().join("/");
        match habit {
            0 => String::from_utf8_lossy(&path::decode(path)).into_owned(),
            1 => path.replace('\\', "/"),
            2 => path.to_ascii_lowercase(),
            5 => path.replace('\t', ""),
            3 => each(|segment| segment.split(';').next().unwrap()),
            4 => each(|segment| match segment {
                ".." => segment,
                _ => segment.trim_end_matches(['.', ' ']),
            }),
            _ => {
                let mut kept = Vec::new();
                for segment in path.split('/') {
                    match segment {
                        "" | "." => {}
                        ".." => drop(kept.pop()),
                        _ => kept.push(segment),
                    }
                }
                format!("/{}", kept.join("/"))
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]
        #[test]
        fn no_server_reads_a_forwarded_path_as_another_route(
            path in r"(/(a|b|c|x|A|%61|%2562|\.|\.\.|%2e|%252e|%2F|%5c|\\|;|%3B|%20|%09){0,3}){1,5}",
            habits in prop::collection::vec(0..7u8, 0..8),
        ) {
            let routes = ["h/b/c/", "h/a/", "h/b/", "h/"];
            if let Some((found, sent)) = forward(&routes, &path) {
                let read = habits.iter().fold(sent, |path, &habit| reread(&path, habit));
                let url = format!("h{read}/");
                prop_assert_eq!(routes.iter().find(|route| url.starts_with(**route)), Some(&found));
            }
        }
    }
}
