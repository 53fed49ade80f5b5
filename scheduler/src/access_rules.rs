//! Keeps the access rules of a failed version when the cluster returns from it. A bad image must not bring a revoked password back.

mod sites;

pub use sites::Sites;

use api::model::{PortAccess, Route, ServiceSpec};
use ipnet::IpNet;

/// Gives the `earlier` configurations each limit, login and certificate that the `failed` ones have for the same URLs and ports.
pub fn keep(earlier: &mut [ServiceSpec], failed: &[&ServiceSpec]) {
    for spec in earlier.iter_mut() {
        keep_port_limits(spec, failed);
    }
    let mut routes: Vec<&Route> = failed.iter().flat_map(|spec| &spec.routes).collect();
    let sites: Sites<'_> = routes.iter().copied().collect();
    // A site comes first, so that the paths which inherit its rules need no copies of them.
    routes.sort_by_key(|route| (!route.host.starts_with('*'), route.path.len()));
    for route in routes {
        keep_inheritance(earlier, route);
        keep_route(earlier, &sites.in_force(route));
    }
}

fn keep_port_limits(earlier: &mut ServiceSpec, failed: &[&ServiceSpec]) {
    let mut limits = Vec::new();
    for (old, old_clients) in earlier.published() {
        for spec in failed {
            for (new, new_clients) in spec.published() {
                let is_same = new.protocol == old.protocol
                    && (new.published == old.published
                        || (spec.name == earlier.name && new.target == old.target));
                if is_same && let Some(new_clients) = new_clients {
                    limits.push(PortAccess {
                        protocol: old.protocol,
                        target: old.target,
                        allow: narrowed(old_clients.unwrap_or_default(), new_clients),
                    });
                }
            }
        }
    }
    // A port that the failed version has opened or dropped gets its former limit back.
    limits.append(&mut earlier.port_access);
    limits.sort_by_key(|limit| (limit.protocol, limit.target));
    limits.dedup_by_key(|limit| (limit.protocol, limit.target));
    earlier.port_access = limits;
}

/// Lets a path that the failed version has put under the rules of its site stay there.
fn keep_inheritance(earlier: &mut [ServiceSpec], failed: &Route) {
    let routes = earlier.iter_mut().flat_map(|spec| &mut spec.routes);
    for route in routes.filter(|route| failed.inherits() && route.is_at(failed)) {
        route.public = failed.public;
    }
}

/// Guards the route that serves the URL of a `failed` one after the return.
fn keep_route(earlier: &mut [ServiceSpec], failed: &Route) {
    let routes = earlier.iter().flat_map(|spec| &spec.routes);
    let serving = routes
        .clone()
        .filter(|route| route.covers(failed))
        .max_by_key(|route| (route.host == failed.host, route.path.len()));
    let Some(serving) = serving.cloned() else {
        return;
    };
    let mut in_force = serving.clone();
    if serving.inherits() {
        let sites: Sites<'_> = routes.collect();
        in_force = sites.in_force(&serving).into_owned();
    }
    let guarded = with_guards(&in_force, failed);
    if guarded == in_force {
        return;
    }
    for spec in earlier {
        match spec.routes.iter().position(|route| *route == serving) {
            Some(index) if serving.is_at(failed) => spec.routes[index] = guarded.clone(),
            // The failed version has put a part of the site, such as /admin, behind a login.
            Some(_) => spec.routes.push(Route {
                host: failed.host.clone(),
                path: failed.path.clone(),
                public: failed.public,
                ..guarded.clone()
            }),
            None => {}
        }
    }
}

fn with_guards(earlier: &Route, failed: &Route) -> Route {
    let mut route = earlier.clone();
    route.allow = narrowed(&earlier.allow, &failed.allow);
    if failed.basic_auth.is_some() {
        route.basic_auth.clone_from(&failed.basic_auth);
    }
    if route.redirect.is_none() && failed.forward_auth.is_some() {
        route.forward_auth.clone_from(&failed.forward_auth);
    }
    if route.https && failed.https && route.is_at(failed) {
        route.certificate.clone_from(&failed.certificate);
        route.key.clone_from(&failed.key);
    }
    route
}

/// Returns the clients that both lists admit, or `fallback` if they have none in common. An empty list admits all.
#[must_use]
pub fn narrowed(list: &[String], fallback: &[String]) -> Vec<String> {
    let mut both = within(list, fallback);
    for subnet in within(fallback, list) {
        if !both.contains(&subnet) {
            both.push(subnet);
        }
    }
    if both.is_empty() {
        fallback.to_vec()
    } else {
        both
    }
}

/// Returns the subnets of a list that `outer` admits as a whole.
fn within(list: &[String], outer: &[String]) -> Vec<String> {
    if outer.is_empty() {
        return list.to_vec();
    }
    let admitted = IpNet::aggregate(&outer.iter().filter_map(|text| text.parse().ok()).collect());
    let inner = list.iter().filter(|text| {
        text.parse()
            .is_ok_and(|subnet: IpNet| admitted.iter().any(|wider| wider.contains(&subnet)))
    });
    inner.cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(routes: &[(&str, &[&str])]) -> ServiceSpec {
        let routes = routes.iter().map(|(path, allow)| Route {
            host: "shop.test".into(),
            path: (*path).into(),
            allow: allow.iter().copied().map(String::from).collect(),
            ..Route::default()
        });
        ServiceSpec {
            routes: routes.collect(),
            ..ServiceSpec::default()
        }
    }

    #[test]
    fn a_return_keeps_tightened_rules_and_drops_loosened_ones() {
        let mut earlier = [site(&[("", &[]), ("/staff", &["10.1.0.0/16"])])];
        let failed = site(&[
            ("", &[]),
            ("/staff", &["10.0.0.0/8"]),
            ("/admin", &["10.2.0.0/16"]),
            ("/new", &[]),
        ]);
        keep(&mut earlier, &[&failed]);
        let expected = site(&[
            ("", &[]),
            ("/staff", &["10.1.0.0/16"]),
            ("/admin", &["10.2.0.0/16"]),
        ]);
        assert_eq!(earlier, [expected]);
    }

    #[test]
    fn a_return_compares_the_rules_that_paths_inherit() {
        let inheriting = |mut spec: ServiceSpec| {
            for route in &mut spec.routes[1..] {
                route.public = Some(false);
            }
            spec
        };
        let office: &[&str] = &["10.1.0.0/16"];
        let company: &[&str] = &["10.0.0.0/8"];
        for (earlier, failed, expected) in [
            (&[][..], company, &[][..]),
            (company, &[][..], office),
            (&[][..], &[][..], &[][..]),
        ] {
            let mut earlier = [inheriting(site(&[("", office), ("/a", earlier)]))];
            let failed = inheriting(site(&[("", office), ("/a", failed)]));
            keep(&mut earlier, &[&failed]);
            let expected = inheriting(site(&[("", office), ("/a", expected)]));
            assert_eq!(earlier, [expected]);
        }

        let mut earlier = [site(&[("", office), ("/a", &[])])];
        let failed = inheriting(earlier[0].clone());
        keep(&mut earlier, &[&failed]);
        assert_eq!(earlier, [failed]);
    }
}
