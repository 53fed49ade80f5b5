//! The access rules that a route for a path inherits.
//!
//! The *site* of such a route is the route that would get its requests without it, in any service or stack. Inherited rules are not
//! stored, but looked up whenever they are needed. So a new password of the site applies to all its paths at once.

use api::model::Route;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Routes by their hosts and paths. Two routes may differ only in their schemes.
#[derive(Default)]
pub struct Sites<'a>(BTreeMap<&'a str, BTreeMap<&'a str, Vec<&'a Route>>>);

impl<'a> FromIterator<&'a Route> for Sites<'a> {
    fn from_iter<T: IntoIterator<Item = &'a Route>>(routes: T) -> Self {
        let mut sites = Self::default();
        for route in routes {
            let paths = sites.0.entry(&route.host).or_default();
            paths.entry(&route.path).or_default().push(route);
        }
        sites
    }
}

impl<'a> Sites<'a> {
    /// Returns the route that has the host and the path of another one.
    #[must_use]
    pub fn same_as(&self, route: &Route) -> Option<&'a Route> {
        self.at(&route.host, &route.path, route.https)
    }

    /// Returns the site of a route. As in the proxy, the routes of its own host come before those of the wildcard.
    #[must_use]
    pub fn site_of(&self, route: &Route) -> Option<&'a Route> {
        let path = route.path.as_str();
        let shorter = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
        let mut own = shorter.clone();
        if let Some(site) = own.find_map(|prefix| self.at(&route.host, prefix, route.https)) {
            return Some(site);
        }
        let (label, domain) = route.host.split_once('.')?;
        if label == "*" || path.is_empty() {
            return None;
        }
        let wildcard = format!("*.{domain}");
        let mut prefixes = std::iter::once(path).chain(shorter);
        prefixes.find_map(|prefix| self.at(&wildcard, prefix, route.https))
    }

    /// Returns a route with the rules that the proxies apply to it.
    #[must_use]
    pub fn in_force<'r>(&self, route: &'r Route) -> Cow<'r, Route> {
        if route.inherits() {
            Cow::Owned(self.with_rules_of_site(route))
        } else {
            Cow::Borrowed(route)
        }
    }

    /// Returns the keys of the rules that a route gets from its site, or would get if it inherited.
    #[must_use]
    pub fn keys_from_site(&self, route: &Route) -> Vec<&'static str> {
        let guarded = self.with_rules_of_site(route);
        [
            ("allow", guarded.allow != route.allow),
            ("basic_auth", guarded.basic_auth != route.basic_auth),
            ("forward_auth", guarded.forward_auth != route.forward_auth),
        ]
        .into_iter()
        .filter_map(|(key, differs)| differs.then_some(key))
        .collect()
    }

    fn with_rules_of_site(&self, route: &Route) -> Route {
        let mut guarded = route.clone();
        let mut next = self.site_of(route);
        while let Some(site) = next {
            if guarded.allow.is_empty() {
                guarded.allow.clone_from(&site.allow);
            }
            if guarded.basic_auth.is_none() {
                guarded.basic_auth.clone_from(&site.basic_auth);
            }
            // A redirect reaches no task, and can't have this key.
            if guarded.forward_auth.is_none() && route.redirect.is_none() {
                guarded.forward_auth.clone_from(&site.forward_auth);
            }
            next = if site.inherits() {
                self.site_of(site)
            } else {
                None
            };
        }
        guarded
    }

    /// Of two routes that differ in their schemes, prefers one that is no redirect, and then the one with this scheme. A redirect
    /// from HTTP usually lacks the rules of its target.
    fn at(&self, host: &str, path: &str, https: bool) -> Option<&'a Route> {
        let twins = self.0.get(host)?.get(path)?.iter().copied();
        twins.max_by_key(|twin| (twin.redirect.is_none(), twin.https == https))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::{RouteRedirect, RouteSecret};

    fn route(url: &str) -> Route {
        Route {
            public: Some(false),
            ..api::syntax::route::url(url).unwrap()
        }
    }

    fn limited(url: &str, allow: &str) -> Route {
        Route {
            allow: vec![allow.into()],
            ..route(url)
        }
    }

    #[test]
    fn a_path_gets_each_rule_from_the_nearest_route_that_sets_it() {
        let routes = [
            Route {
                basic_auth: Some(RouteSecret::default()),
                ..limited("https://a.test", "site")
            },
            Route {
                redirect: Some(RouteRedirect::default()),
                ..route("http://a.test")
            },
            limited("https://a.test/admin", "admin"),
            Route {
                public: Some(true),
                ..route("https://a.test/hooks")
            },
            limited("https://*.b.test", "wildcard"),
            route("https://open.b.test"),
        ];
        let sites: Sites<'_> = routes.iter().collect();
        for (url, allow, has_login) in [
            ("https://a.test/export", "site", true),
            ("http://a.test/export", "site", true),
            ("https://a.test/admin", "site", true),
            ("https://a.test/admin/users/7", "admin", true),
            ("https://a.test/admins", "site", true),
            ("https://a.test/hooks/git", "", false),
            ("https://x.b.test/api", "wildcard", false),
            ("https://x.b.test", "", false),
            ("https://open.b.test/api", "", false),
            ("https://c.test/api", "", false),
        ] {
            let guarded = sites.in_force(&route(url)).into_owned();
            assert_eq!(guarded.allow.concat(), allow, "{url}");
            assert_eq!(guarded.basic_auth.is_some(), has_login, "{url}");
        }
    }
}
