//! Warnings about tasks that a deploy can't start as its file says. Pure.

use api::state::State;
use scheduler::forecast::{Obstacle, obstacles};
use std::collections::BTreeSet;

/// Returns the warnings for the state after a deploy. `changed` are objects as a reply lists them: `service shop_web`.
pub(super) fn of(after: &State, changed: &[String]) -> Vec<String> {
    let names = changed
        .iter()
        .filter_map(|text| text.strip_prefix("service ")?.split(' ').next());
    let names: BTreeSet<&str> = names.collect();
    if names.is_empty() {
        return Vec::new();
    }
    let found = obstacles(after, |service| names.contains(service.spec.name.as_str()));
    let mut warnings: Vec<String> = found
        .into_iter()
        .map(|(service, obstacle)| {
            let name = &service.spec.name;
            match obstacle {
                Obstacle::NoNode(reason) => format!("Warning: service {name} can't start now: {reason}"),
                Obstacle::NoSuccessor(reason) => {
                    format!("Warning: service {name} keeps its current tasks until a node can run the new ones: {reason}")
                }
                Obstacle::NoRoomBeside(reason) => format!(
                    "Warning: service {name} stops each old task first, since the new one can't run beside it: {reason}"
                ),
            }
        })
        .collect();
    warnings.sort();
    warnings
}
