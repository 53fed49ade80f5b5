//! `deploy --only`: the services that a deploy changes.

use crate::{output, screen};
use anyhow::{Result, bail};
use api::model::{DependencyCondition, StackSpec};
use std::collections::BTreeSet;

/// Returns the full names of the chosen services, and of the jobs that they wait for, also through other services.
/// New code must not start without its migration.
pub fn services(stack: &StackSpec, chosen: &[String]) -> Result<Vec<String>> {
    let mut names = chosen
        .iter()
        .map(|name| full_name(stack, name))
        .collect::<Result<Vec<_>>>()?;
    let mut unvisited = names.clone();
    let mut seen: BTreeSet<String> = names.iter().cloned().collect();
    while let Some(name) = unvisited.pop() {
        let dependencies = stack
            .services
            .get(&name)
            .into_iter()
            .flat_map(|service| &service.spec.depends_on);
        for on in dependencies {
            if on.condition == DependencyCondition::Completed && !names.contains(&on.service) {
                screen::remark(format!(
                    "Job {} is deployed too, because {name} waits for it.",
                    on.service
                ));
                names.push(on.service.clone());
            }
            if seen.insert(on.service.clone()) {
                unvisited.push(on.service.clone());
            }
        }
    }
    Ok(names)
}

fn full_name(stack: &StackSpec, name: &str) -> Result<String> {
    let prefix = format!("{}_", stack.name);
    for candidate in [format!("{prefix}{name}"), name.to_owned()] {
        if stack.services.contains_key(&candidate) {
            return Ok(candidate);
        }
    }
    let known = stack
        .services
        .keys()
        .map(|full| full.strip_prefix(&prefix).unwrap_or(full));
    bail!(
        "--only: the Compose file has no service {name:?}; its services are {}",
        output::join(known)
    )
}
