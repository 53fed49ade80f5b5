//! Tests of the pure parts, on states that are built by the same functions as the leader's.

mod limits;
mod own;
mod planning;
mod private_ca;
mod reachability;

use crate::testing::{apply, service, state_of};
use api::model::{
    Certificate, Issuer, LEVEL, OrderOutcome, Route, RouteSettings, ServiceId, Severity, Timestamp,
};
use api::state::{Op, State};
use planner::certificates::backoff::{Kind, Setback};
use planner::certificates::pem::Leaf;
use planner::certificates::plan::Job;
use planner::certificates::report::{findings, row};
use planner::certificates::retry::retry;
use planner::certificates::{DAY_MS, HOUR_MS, MINUTE_MS, Problem, backoff, plan, renewal};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const SHOP: &str = "shop.example.com";
const OTHER_CA: &str = "https://ca.example.com/directory";

fn route(host: &str) -> Route {
    Route {
        https: true,
        host: host.into(),
        port: 80,
        ..Route::default()
    }
}

/// Replaces all routes.
fn set_routes(state: &mut State, routes: Vec<Route>) {
    if state.services().contains_key(&ServiceId(1)) {
        apply(state, vec![Op::RemoveService(ServiceId(1))]);
    }
    let mut web = service(1, "web");
    web.spec.routes = routes;
    apply(state, vec![Op::CreateService(Box::new(web))]);
}

fn routed(hosts: &[&str]) -> State {
    let mut state = state_of(vec![Op::RaiseLevel(LEVEL)]);
    set_routes(&mut state, hosts.iter().map(|host| route(host)).collect());
    state
}

fn edit_settings(state: &mut State, edit: impl FnOnce(&mut RouteSettings)) {
    let mut settings = state.route_settings().clone();
    edit(&mut settings);
    let op = state.put_record("", settings);
    apply(state, vec![op]);
}

fn edit_account(state: &mut State, edit: impl FnOnce(&State, &mut Issuer)) {
    let mut account = plan::account(state).cloned().unwrap_or_default();
    edit(state, &mut account);
    let op = state.put_record(state.route_settings().directory(), account);
    apply(state, vec![op]);
}

fn register(state: &mut State) {
    edit_account(state, |state, account| {
        account.account_url = "https://ca.example.com/account/1".into();
        account.email = state.route_settings().acme_email.clone();
    });
}

/// Returns a state with routes, and an account at the default CA.
fn registered(hosts: &[&str]) -> State {
    let mut state = routed(hosts);
    edit_settings(&mut state, |it| it.acme_email = "a@example.com".into());
    register(&mut state);
    state
}

fn edit(state: &mut State, host: &str, edit: impl FnOnce(&State, &mut Certificate)) {
    let mut certificate = plan::certificate(state, host).clone();
    edit(state, &mut certificate);
    let op = state.put_record(host, certificate);
    apply(state, vec![op]);
}

fn issue(state: &mut State, host: &str, at: Timestamp, lifetime_ms: u64) {
    let leaf = Leaf {
        not_before: at,
        not_after: at.plus_ms(lifetime_ms),
        names: Vec::new(),
    };
    edit(state, host, |state, certificate| {
        let directory = state.route_settings().directory().to_owned();
        *certificate = Certificate {
            directory: directory.clone(),
            outcomes: certificate.outcomes.clone(),
            ..renewal::received((host.into(), Default::default()), &leaf, at)
        };
        let outcome = OrderOutcome {
            directory,
            at,
            is_issued: true,
        };
        planner::certificates::limits::note_outcome(&mut certificate.outcomes, outcome);
    });
}

fn setback(kind: Kind) -> Setback {
    Setback {
        kind,
        problem: Problem::new("the cause", "the cure"),
    }
}

fn fail(state: &mut State, host: &str, kind: Kind, at: Timestamp) {
    edit(state, host, |state, certificate| {
        backoff::note(state, certificate, &setback(kind), at)
    });
}

fn jobs(state: &State, at: Timestamp) -> Vec<Job> {
    plan::plan(state, at).jobs
}

fn order(host: &str) -> Job {
    Job::Order(host.into())
}

fn order_at(state: &State, host: &str, now: Timestamp) -> Timestamp {
    plan::outlook(state, host, now).order_at.unwrap()
}

fn severities(state: &State, at: Timestamp) -> Vec<Severity> {
    findings(state, at).iter().map(|it| it.severity).collect()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}
