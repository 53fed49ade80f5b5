//! Settings that open or close the cluster's network: published ports, and subnets that containers may not reach. Pure.

use crate::refusal::{OLD_MANAGER, Refusal};
use api::model::{Feature, ServiceSpec};
use api::state::State;
use ipnet::Ipv4Net;
use std::collections::BTreeSet;

const SUBNETS_MAX: usize = 64;

/// Returns the reason why a service can't have its `x-allow`.
pub fn problem(state: &State, spec: &ServiceSpec) -> Option<String> {
    let name = &spec.name;
    spec.port_access.first()?;
    for allow in spec.port_access.iter().map(|it| &it.allow) {
        let is_valid = |text: &String| api::syntax::route::subnet(text).as_ref() == Ok(text);
        if !(1..=SUBNETS_MAX).contains(&allow.len()) || !allow.iter().all(is_valid) {
            return Some(format!(
                "service {name}: x-allow needs 1 to {SUBNETS_MAX} subnets, such as 192.0.2.0/24"
            ));
        }
    }
    let mut nodes = state.nodes().values().map(|it| &it.description);
    let old = nodes
        .find(|node| !node.version.is_empty() && Feature::PORT_ACCESS.is_missing_at(node.level))?;
    Some(format!(
        "service {name}: node {} would ignore x-allow and admit everyone; upgrade clusterd there first",
        old.hostname
    ))
}

/// Reads the subnets that containers may not reach.
pub fn closed_subnets(state: &State, texts: &[String]) -> Result<Vec<Ipv4Net>, Refusal> {
    let invalid = |text| Refusal::invalid(format!("--closed-subnet: {text}"));
    if Feature::CLOSED_SUBNETS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("--closed-subnet: {OLD_MANAGER}")));
    }
    if texts.len() > SUBNETS_MAX {
        return Err(invalid(format!("give at most {SUBNETS_MAX}")));
    }
    let read = |text: &String| {
        let subnet = api::syntax::route::subnet(text)?;
        subnet.parse().map_err(|_| {
            format!("containers reach no IPv6 address such as {subnet} anyway; leave it out")
        })
    };
    let subnets: Result<BTreeSet<Ipv4Net>, String> = texts.iter().map(read).collect();
    subnets.map(Vec::from_iter).map_err(invalid)
}
