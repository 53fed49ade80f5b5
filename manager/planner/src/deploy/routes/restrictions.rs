//! Decides whether the routes for paths inherit the access rules of their sites. Pure.
//!
//! A route without `public` inherits, and is stored with `public: false`. Routes that were stored before they could inherit have no
//! value. If such a route lacks a rule of its site, it is *undecided*: it may be a webhook that is open on purpose, or a mistake. It
//! stays open, and the next deploy has to say which is meant.

use crate::refusal::OLD_MANAGER;
use api::model::{Feature, Message, Route, ServiceSpec};
use api::state::State;
use api::{message, warning};
use scheduler::access_rules::Sites;

fn sites(state: &State) -> Sites<'_> {
    state.routes().map(|(route, _)| route).collect()
}

/// Returns true if a route has no value for `public`, and lacks a rule of its site.
fn is_undecided(sites: &Sites<'_>, route: &Route) -> bool {
    route.public.is_none() && !sites.keys_from_site(route).is_empty()
}

/// Returns true if the stored route with the host and the path of `route` is undecided.
fn was_undecided(before: &Sites<'_>, route: &Route) -> bool {
    let stored = before.same_as(route);
    stored.is_some_and(|stored| is_undecided(before, stored))
}

/// Lets each route for a path inherit, unless it has `public` or remains undecided.
pub(in crate::deploy) fn inherit_by_default<'a>(
    before: &State,
    specs: impl Iterator<Item = &'a mut ServiceSpec>,
) {
    if Feature::INHERITED_ACCESS.is_missing_at(before.level()) {
        return;
    }
    let sites = sites(before);
    for route in specs.flat_map(|spec| &mut spec.routes) {
        let remains_undecided = was_undecided(&sites, route) && is_undecided(&sites, route);
        if !route.path.is_empty() && !remains_undecided {
            route.public.get_or_insert(false);
        }
    }
}

/// Refuses each of the `written` routes that a change leaves undecided.
pub(in crate::deploy) fn problems<'a>(
    before: &State,
    after: &State,
    written: impl Iterator<Item = &'a Route>,
) -> Vec<Message> {
    let can_inherit = !Feature::INHERITED_ACCESS.is_missing_at(before.level());
    let before = sites(before);
    let after = sites(after);
    let mut problems = Vec::new();
    for route in written.filter(|route| is_undecided(&after, route)) {
        let url = route.url();
        let rules = rules_of_site(&after, route);
        if can_inherit {
            problems.push(message!(
                "route {url} has so far been served without {rules}, which it would now inherit";
                "add `public: false` to the route to inherit, or `public: true` to keep it as it is"
            ));
        } else if !was_undecided(&before, route) {
            problems.push(message!(
                "route {url} can't inherit {rules}: {OLD_MANAGER}";
                "or repeat those keys in the route"
            ));
        }
    }
    problems
}

/// Names the rules that the `deployed` routes inherit, and the undecided routes below them.
pub(super) fn remarks(state: &State, deployed: &[&Route]) -> Vec<Message> {
    let sites = sites(state);
    let mut remarks = Vec::new();
    for route in deployed {
        if route.inherits() && !sites.keys_from_site(route).is_empty() {
            let rules = rules_of_site(&sites, route);
            remarks.push(message!("{} inherits {rules}", route.url()));
        }
    }
    for (route, _) in state.routes() {
        let site = sites.site_of(route);
        if is_undecided(&sites, route) && site.is_some_and(|site| deployed.contains(&site)) {
            remarks.push(warning!(
                "{} is served without {}", route.url(), rules_of_site(&sites, route);
                "deploy that route with `public: false` to inherit, or with `public: true`"
            ));
        }
    }
    remarks
}

/// Returns a text such as `the allow and basic_auth of https://shop.test`.
fn rules_of_site(sites: &Sites<'_>, route: &Route) -> String {
    let keys = sites.keys_from_site(route).join(" and ");
    let site = sites.site_of(route).map_or_default(Route::url);
    format!("the {keys} of {site}")
}

#[cfg(test)]
mod tests;
