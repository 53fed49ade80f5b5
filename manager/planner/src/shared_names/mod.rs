//! Gives each port and each volume one owner, in the state that any change leads to. Pure.
//!
//! Only new conflicts count, so one that an earlier version has admitted blocks nothing. These rules are no part of
//! [`State::apply`], because managers of all versions must accept the same transactions.

mod aliases;
pub mod hosts;
pub mod ports;
#[cfg(test)]
mod tests;
pub(crate) mod uncovered;
pub mod volumes;
pub(crate) mod writers;

use crate::refusal::Refusal;
use api::model::{Message, ServiceSpec, Timestamp};
use api::state::{Op, State, Transaction};
use std::collections::BTreeSet;

/// Returns the warnings about the names that a transaction shares with other stacks.
///
/// # Errors
/// If it takes a name that has another owner, or the state refuses it.
pub fn judge(before: &State, ops: &[Op], at: Timestamp) -> Result<Vec<Message>, Refusal> {
    let mut specs: Vec<&ServiceSpec> = ops
        .iter()
        .filter_map(|op| match op {
            Op::CreateService(service) => Some(&service.spec),
            Op::UpdateService { spec, .. } => Some(&**spec),
            _ => None,
        })
        .collect();
    let mut warnings = Vec::from_iter(
        specs
            .iter()
            .filter_map(|spec| aliases::warning(before, spec)),
    );
    warnings.extend(uncovered::warnings(before, ops));
    specs.retain(|spec| {
        spec.published().next().is_some()
            || !spec.routes.is_empty()
            || volumes::mounted(spec).next().is_some()
    });
    if specs.is_empty() {
        return Ok(warnings);
    }
    let (mut after, ops) = (before.clone(), ops.to_vec());
    after.apply(before.revision() + 1, Transaction { at, ops })?;

    let mut problems = Vec::new();
    let names: BTreeSet<_> = specs.iter().map(|spec| &spec.name).collect();
    for service in names
        .into_iter()
        .filter_map(|name| after.service_by_name(name))
    {
        problems.extend(ports::problem(before, &after, service));
        for volume in volumes::newly_claimed(before, &after, service) {
            problems.extend(volumes::problem(&after, &service.spec, volume));
            warnings.extend(volumes::warning(&after, &service.spec, volume));
        }
        warnings.extend(hosts::warning(before, &service.spec));
    }
    match problems.is_empty() {
        true => Ok(warnings),
        false => Err(Refusal::first(Message::list(problems))),
    }
}
