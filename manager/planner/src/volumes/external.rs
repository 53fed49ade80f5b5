//! Finds the `external` volumes of a file that the cluster lacks. Pure.
//!
//! A file declares a volume as external so that no service starts without its data. A node would create an empty one.

use super::bin;
use crate::clone::close::slots;
use crate::lookup;
use crate::refusal::Refusal;
use api::model::{ClusterVolume, Message, MountSource, ServiceId, ServiceSpec, StackSpec};
use api::state::State;
use api::{advice, message};
use scheduler::volumes::{SlotRef, observe};
use std::collections::BTreeSet;

/// Returns the external volumes of the deployed services of which the state has no record. A node may still have one: it doesn't
/// report a volume that is a bind or a tmpfs.
#[must_use]
pub fn unknown(state: &State, stack: &StackSpec) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = stack
        .deployed_specs()
        .flat_map(|spec| external_names(stack, spec))
        .collect();
    if !names.is_empty() {
        let known = known_names(state);
        names.retain(|name| !known.contains(name) && !has_other_owner(state, stack, name));
    }
    names
}

/// Returns the external volumes of all slots. Leaves out a name that depends on a node or an id, which only its task knows.
fn external_names(stack: &StackSpec, spec: &ServiceSpec) -> Vec<String> {
    slots(spec)
        .flat_map(|slot| SlotRef::of_spec(ServiceId(0), spec, slot).sources())
        .filter(|data| match &data.mount.source {
            MountSource::Volume(name) => {
                let has_id = data.is_template && name.contains(".ID");
                !stack.volumes.contains_key(name) && !has_id
            }
            _ => false,
        })
        .map(|data| data.name)
        .collect()
}

fn known_names(state: &State) -> BTreeSet<String> {
    let volumes = observe(state).volumes.into_values();
    let mut names: BTreeSet<String> = volumes.filter(has_data).map(|volume| volume.name).collect();
    for node in state.nodes().values() {
        let reported = &node.description;
        names.extend(reported.volumes.iter().cloned());
        names.extend(reported.shares.iter().cloned());
        names.extend(reported.plugin_volumes.keys().cloned());
    }
    names
}

/// Returns true if a task finds the data of a volume, or waits for it.
fn has_data(volume: &ClusterVolume) -> bool {
    volume.copies.iter().any(|copy| copy.state.holds_data())
        || volume.awaited_copies().next().is_some()
        || volume.restoring().is_some()
}

/// Returns true if another stack creates a volume. Its first task may not have started yet.
fn has_other_owner(state: &State, file: &StackSpec, name: &str) -> bool {
    state.stacks().values().any(|stack| {
        stack.name != file.name
            && stack.volumes.iter().any(|volume| volume == name)
            && is_mounted_by(state, &stack.name, name)
    })
}

/// Returns true if a service of a stack mounts a volume now.
#[must_use]
pub fn is_mounted_by(state: &State, stack: &str, name: &str) -> bool {
    state.services_of_stack(stack).any(|service| {
        let mut mounts = service.spec.template.container.mounts.iter();
        mounts.any(|mount| mount.policy_name() == Some(name))
    })
}

/// Returns the refusal of a deploy whose external volumes are `missing`.
#[must_use]
pub fn refusal(state: &State, missing: &BTreeSet<String>) -> Refusal {
    let known = known_names(state);
    let problems = missing.iter().map(|name| {
        let problem = message!("volume {name} is external and does not exist");
        if let Some(removed) = bin::remark(state, name) {
            return problem.and(removed);
        }
        problem.and(match lookup::nearest(name, known.iter().map(String::as_str)) {
            Some(similar) => advice!("did you mean {similar}?"),
            None => advice!(
                "bring its data with {command}, or start empty with {command}" => any_volume_import(), volume_create_here(name)
            ),
        })
    });
    Refusal::first(Message::list(problems))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, deploy, web_stack};
    use api::state::Op;

    #[test]
    fn only_an_external_volume_that_nothing_provides_is_unknown() {
        let mut node = testing::node(1, "node1");
        node.description.volumes = vec!["orders".into(), "part-1".into()];
        node.description.shares = vec!["media".into()];
        let mut state = testing::state_of(vec![Op::CreateNode(Box::new(node))]);
        let blog = web_stack("blog", "volumes: ['data:/d']", "volumes: {data: }");
        deploy(&mut state, &blog, "");

        for (declared, expected) in [
            ("{external: true, name: ordres}", vec!["ordres"]),
            (
                "{external: true, name: 'part-{{.Task.Slot}}'}",
                vec!["part-2"],
            ),
            ("{external: true, name: orders}", vec![]),
            ("{external: true, name: media}", vec![]),
            ("{external: true, name: blog_data}", vec![]),
            ("{name: new}", vec![]),
        ] {
            let volumes = format!("volumes: {{data: {declared}, unused: {{external: true}}}}");
            let shop = web_stack("shop", "scale: 2, volumes: ['data:/d:ro']", &volumes);
            assert!(unknown(&state, &shop).iter().eq(expected), "{declared}");
        }

        let text = refusal(&state, &["ordres".into()].into()).text.to_string();
        assert!(text.ends_with("did you mean orders?"), "{text}");
    }
}
