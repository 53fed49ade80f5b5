//! Findings about routes of a node that overlap the subnets of containers.

use super::{Observation, Survey, few, subject};
use api::model::{Finding, FindingKind, Node, Severity};
use ipnet::Ipv4Net;

/// Returns at most one finding for the networks, and one for the link between the node and its tasks.
pub(super) fn of_node(survey: &Survey, node: &Node, seen: &Observation) -> Vec<Finding> {
    let routes: Vec<Ipv4Net> = match seen.facts() {
        Some(facts) => facts
            .routes
            .iter()
            .flat_map(|route| route.parse())
            .collect(),
        None => node.description.routes.clone(),
    };
    let gateway = seen
        .facts()
        .and_then(|facts| facts.gateway_subnet.parse().ok());
    let overlaps = [
        networks(survey, &routes).or_else(|| address_pool(survey, &routes)),
        gateway.and_then(|subnet| gateway_link(subnet, &routes)),
    ];
    let finding = |(cause, cure)| {
        subject(node).finding(Severity::Warning, FindingKind::RouteOverlap, cause, cure)
    };
    overlaps.into_iter().flatten().map(finding).collect()
}

fn networks(survey: &Survey, routes: &[Ipv4Net]) -> Option<(String, &'static str)> {
    let overlapping = survey.state.networks().values().filter_map(|network| {
        let (name, subnet) = (&network.spec.name, network.subnet);
        let overlaps = |route: &&Ipv4Net| route.contains(&subnet) || subnet.contains(*route);
        let route = routes.iter().find(overlaps)?;
        Some(format!(
            "network {name} ({subnet}) overlaps its route {route}"
        ))
    });
    let mut overlapping: Vec<String> = overlapping.collect();
    overlapping.sort();
    (!overlapping.is_empty()).then(|| {
        (
            format!(
                "{}, so containers can't reach the machines that have addresses of their network",
                few(&overlapping)
            ),
            "remove the network and create it with another --subnet, or remove the route",
        )
    })
}

/// Returns the texts for a route that leaves no subnet for new networks.
fn address_pool(survey: &Survey, routes: &[Ipv4Net]) -> Option<(String, &'static str)> {
    let pool = survey.state.cluster()?.spec.address_pool;
    let route = routes.iter().find(|route| route.contains(&pool))?;
    Some((
        format!(
            "its route {route} covers the cluster's address pool {pool}, so new networks overlap it"
        ),
        "give each network a --subnet outside the route, or create the cluster with another --address-pool",
    ))
}

/// Returns the texts for a route inside the subnet. Users may choose a part of a wider route on purpose.
fn gateway_link(subnet: Ipv4Net, routes: &[Ipv4Net]) -> Option<(String, &'static str)> {
    let route = routes.iter().find(|route| subnet.contains(*route))?;
    Some((
        format!(
            "its route {route} lies in {subnet}, the subnet between the node and its tasks, so containers can't reach it"
        ),
        "remove the route, or let the node leave the cluster and join again with another --gateway-pool",
    ))
}
