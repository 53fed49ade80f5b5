//! Findings about routes. Pure.

use crate::proxies::serving_nodes;
use api::model::{
    Finding, FindingKind, LEVEL_0_2, Message, Node, NodeState, RouteFailure, Severity, Subject,
    SubjectKind,
};
use api::state::State;
use api::{advice, message};
use scheduler::routes::{is_manager, networks};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns at most one finding for the cluster, one for each node, and one for each route.
pub fn findings(state: &State) -> Vec<Finding> {
    if state.routes().next().is_none() {
        return Vec::new();
    }
    let serving = serving_nodes(state);
    let routed = networks(state);
    let of_nodes = serving.iter().filter(|node| is_ready(node)).filter_map(|node| {
        let name = &node.description.hostname;
        let subject = Subject::node(node.id, name);
        let fault = |problem: Message| {
            let problem = problem.after(format_args!("node {name} doesn't serve all routes: "));
            subject.finding_of(Severity::Fault, FindingKind::Route, &problem, "correct the route, and deploy again")
        };
        if let Some(problem) = node.description.route_problems.first() {
            return Some(fault(problem.clone()));
        }
        let mut routed = routed.iter().filter_map(|id| state.networks().get(id));
        let lacking = routed.find(|network| network.proxies.iter().all(|proxy| proxy.node != node.id))?;
        Some(fault(message!(
            "its proxy has no address on network {}", lacking.spec.name;
            "if that lasts, the subnet is full: use a larger one, or let fewer nodes serve routes: {command}" => set_route_constraint()
        )))
    });
    let old = state.nodes().values().filter(|node| {
        is_ready(node)
            && node.description.feature_level() < LEVEL_0_2
            && state.route_settings().constraints.is_empty()
    });
    let old = old.map(|node| {
        let name = &node.description.hostname;
        Subject::node(node.id, name).finding(
            Severity::Warning,
            FindingKind::Route,
            format!("node {name} serves no routes, because it runs an earlier version"),
            "upgrade clusterd there",
        )
    });
    of_cluster(state, &serving)
        .into_iter()
        .chain(of_nodes)
        .chain(old)
        .chain(failing(state, &serving))
        .collect()
}

/// Returns the findings about the routes whose requests keep failing at some node.
fn failing(state: &State, serving: &[Arc<Node>]) -> Vec<Finding> {
    let mut by_url: BTreeMap<&str, (RouteFailure, Vec<String>)> = BTreeMap::new();
    for node in serving.iter().filter(|node| is_ready(node)) {
        for route in &node.description.failing_routes {
            let (_, nodes) = by_url
                .entry(&route.url)
                .or_insert((route.failure, Vec::new()));
            nodes.push(Subject::node(node.id, &node.description.hostname).name);
        }
    }
    let finding = |(url, (failure, mut peers)): (&str, (RouteFailure, Vec<String>))| {
        let spec = &state.route_holder(url)?.spec;
        let (name, port) = (
            &spec.name,
            spec.routes.iter().find(|route| route.url() == url)?.port,
        );
        let logs = advice!(
            "to find the reason, read its output: {command}" => service_logs(&name);
            "to see the requests: {command}" => route_logs(&name)
        );
        let (symptom, cure) = match failure {
            RouteFailure::NoConnection => (
                format!("accepts no connection on port {port}"),
                advice!(
                    "give the route the port on which the program listens at 0.0.0.0";
                    "if the port is right, check the network: {command}" => doctor()
                ),
            ),
            RouteFailure::NoResponse => (format!("sends no valid HTTP response in time on port {port}"), logs),
            RouteFailure::ServerError => ("answers with a status of 5xx".into(), logs),
            RouteFailure::PlainRelay => (
                "is behind a CDN or balancer that passes HTTPS on as plain HTTP, so browsers are redirected in a loop".into(),
                advice!("let that connect by HTTPS (Cloudflare's mode Full), or name its addresses: {command}" => set_trusted_proxy()),
            ),
            RouteFailure::SelfRedirect => (
                "redirects HTTPS requests to their own URL, in a loop".into(),
                "turn off the program's own redirect to HTTPS, or let it trust the header X-Forwarded-Proto".into(),
            ),
        };
        peers.sort();
        let nodes = api::text::few(peers.iter().map(String::as_str));
        let cause = format!("requests for {url} keep failing on {nodes}: service {name} {symptom}");
        let object = Subject::named(SubjectKind::Route, url, spec.stack.as_deref());
        let found = object.finding(Severity::Fault, FindingKind::Route, cause, cure);
        Some(Finding { peers, ..found })
    };
    by_url.into_iter().filter_map(finding).collect()
}

fn is_ready(node: &Node) -> bool {
    node.status.state != NodeState::Down
}

fn of_cluster(state: &State, serving: &[Arc<Node>]) -> Option<Finding> {
    let mut ready = serving.iter().filter(|node| is_ready(node)).peekable();
    let cause = match ready.peek().copied() {
        None => "no ready node serves the routes",
        Some(_)
            if state.route_settings().dashboard.is_some()
                && !ready.any(|node| is_manager(node)) =>
        {
            "no ready manager serves the dashboard's route"
        }
        Some(_) => return None,
    };
    let cure = advice!(
        "start a node that meets the constraints for routes. To see them: {command}" => cluster_inspect();
        "to change them: {command}" => set_route_constraint()
    );
    Some(Subject::cluster().finding(Severity::Fault, FindingKind::Route, cause, cure))
}
