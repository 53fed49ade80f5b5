//! Finds the volumes to which the policies of stacks apply.

use super::demand::slot_numbers;
use super::mounts::SlotRef;
use api::model::{MountSource, Stack, VolumePolicy};
use api::state::State;
use api::template::is_template;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the policies by the name of the cluster's volume: without placeholders, and the path if it is a bind.
#[must_use]
pub fn policies(state: &State) -> BTreeMap<String, &VolumePolicy> {
    let stacks = state.stacks().values();
    stacks.flat_map(|stack| of_stack(state, stack)).collect()
}

/// Returns the [`policies`] of one stack.
#[must_use]
pub fn of_stack<'a>(state: &State, stack: &'a Stack) -> BTreeMap<String, &'a VolumePolicy> {
    let mut found = BTreeMap::new();
    if stack.policies.is_empty() {
        return found;
    }
    let mut mounted = BTreeSet::new();
    for service in state.services_of_stack(&stack.name) {
        for number in slot_numbers(state, service) {
            let slot = SlotRef::new(service, number);
            let nodes = state.nodes().values();
            let by_node = nodes.flat_map(|node| slot.expanded(Some(node)));
            for data in slot.sources().chain(by_node) {
                if let MountSource::Volume(written) = &data.mount.source
                    && let Some(policy) = stack.policies.get(written)
                {
                    mounted.insert(written);
                    found.insert(data.name, policy);
                }
            }
        }
    }
    let others = stack
        .policies
        .iter()
        .filter(|(name, _)| !mounted.contains(name) && !is_template(name));
    found.extend(others.map(|(name, policy)| (name.clone(), policy)));
    found
}
