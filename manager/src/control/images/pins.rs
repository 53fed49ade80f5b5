//! Chooses the build that a deployed service runs. Pure.

use super::inventory::Inventory;
use api::model::{
    ContainerSpec, PinnedImage, PullPolicy, RegistryAuth, ServiceSpec, StackSpec, Timestamp,
    registry_of,
};
use api::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Meanings of the tags of a deploy.
#[derive(Default)]
pub struct Pins {
    pub(super) on_nodes: Arc<Inventory>,
    pub(super) in_registries: BTreeMap<String, PinnedImage>,
    /// Reasons why registries gave no image, by name.
    pub(super) errors: BTreeMap<String, String>,
}

/// Image of a service before the deploy.
#[derive(Clone, Copy)]
enum Before<'a> {
    /// No task is worth keeping.
    Nothing,
    Pinned(&'a PinnedImage),
    /// Tasks run whatever the tag meant on their nodes, the oldest one since this time.
    Unpinned {
        since_ms: u64,
    },
}

/// Returns the stored container of a service if the deploy keeps the name of its image.
pub fn with_same_image<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a ContainerSpec> {
    let stored = &state.service_by_name(&spec.name)?.spec.template.container;
    (stored.image == spec.template.container.image).then_some(stored)
}

/// Returns true if the request asks for the current meaning of a tag.
pub fn needs_lookup(state: &State, spec: &ServiceSpec) -> bool {
    let container = &spec.template.container;
    let keeps = container.pinned_image.is_some() && with_same_image(state, spec).is_some();
    !keeps && !container.image.contains('@')
}

/// Returns the credentials of the request, or else the stored ones if they are for the same registry. Empty
/// credentials stand for none.
pub fn credentials(state: &State, spec: &ServiceSpec) -> Option<RegistryAuth> {
    spec.registry_auth
        .clone()
        .or_else(|| {
            let stored = &state.service_by_name(&spec.name)?.spec;
            let [old, new] = [stored, spec].map(|spec| registry_of(&spec.template.container.image));
            stored.registry_auth.clone().filter(|_| old == new)
        })
        .filter(|auth| *auth != RegistryAuth::default())
}

impl Pins {
    /// Returns the reason why an image's registry was asked in vain.
    pub fn registry_error(&self, image: &str) -> Option<&str> {
        self.errors.get(image).map(String::as_str)
    }

    /// Returns a requested stack with the builds and credentials of its services.
    pub fn applied_to(&self, state: &State, stack: &StackSpec) -> StackSpec {
        let mut stack = stack.clone();
        for service in stack.services.values_mut() {
            self.apply(state, &mut service.spec);
        }
        stack
    }

    /// Sets the build and the credentials of a requested service.
    pub fn apply(&self, state: &State, spec: &mut ServiceSpec) {
        spec.registry_auth = credentials(state, spec);
        spec.template.container.pinned_image = match needs_lookup(state, spec) {
            true => self
                .choose(&spec.template.container, before(state, spec))
                .cloned(),
            false => with_same_image(state, spec).and_then(|stored| stored.pinned_image.clone()),
        };
    }

    fn choose<'a>(
        &'a self,
        container: &ContainerSpec,
        before: Before<'a>,
    ) -> Option<&'a PinnedImage> {
        let on_nodes = self.on_nodes.newest(&container.image, None);
        let in_registry = self.in_registries.get(&container.image);
        let demanded = in_registry.filter(|_| container.pull_policy == PullPolicy::Always);
        let found = demanded.or(on_nodes).or(in_registry);
        match before {
            // Nodes can't exchange the images that an earlier release has stored.
            Before::Nothing => found.filter(|found| found.tagged_ms > 0),
            Before::Pinned(old) => {
                // An older image stays out, also while the node with the newest one is down.
                let replaces = |new: &&PinnedImage| {
                    !new.is_same(old)
                        && (demanded.is_some()
                            || new.tagged_ms > old.tagged_ms
                            || self.on_nodes.has_lost(old))
                };
                found.filter(replaces).or(Some(old))
            }
            Before::Unpinned { since_ms } => {
                let newest = on_nodes?;
                found.filter(|found| newest.tagged_ms > since_ms || !found.is_same(newest))
            }
        }
    }
}

fn before<'a>(state: &'a State, spec: &ServiceSpec) -> Before<'a> {
    let Some((service, stored)) = state
        .service_by_name(&spec.name)
        .zip(with_same_image(state, spec))
    else {
        return Before::Nothing;
    };
    if let Some(pinned) = &stored.pinned_image {
        return Before::Pinned(pinned);
    }
    if *stored != spec.template.container || spec.template.force > service.spec.template.force {
        return Before::Nothing;
    }
    let running = state
        .tasks_of_service(service.id)
        .filter(|task| task.is_running());
    // A job that has completed has no running task.
    let last = || {
        state
            .tasks_of_service(service.id)
            .map(|task| task.status.at)
            .max()
    };
    let since = running.map(|task| task.status.at).min().or_else(last);
    Before::Unpinned {
        since_ms: since
            .unwrap_or(service.meta.updated_at)
            .since_ms(Timestamp(0)),
    }
}

#[cfg(test)]
mod tests {
    use super::Before::{Nothing, Pinned, Unpinned};
    use super::PullPolicy::{Always, Missing};
    use super::*;

    fn image((id, tagged_ms): (&str, u64)) -> PinnedImage {
        PinnedImage {
            id: id.into(),
            tagged_ms,
            ..PinnedImage::default()
        }
    }

    /// Returns the id of the chosen image. Some node has the image `held`.
    fn chosen(
        before: Before<'_>,
        pull_policy: PullPolicy,
        on_nodes: &[(&str, u64)],
        in_registry: Option<&str>,
    ) -> String {
        let images = [
            ("app".into(), on_nodes.iter().copied().map(image).collect()),
            ("held".into(), vec![image(("held", 0))]),
        ];
        let pins = Pins {
            on_nodes: Arc::new(Inventory {
                images: images.into(),
                ..Inventory::default()
            }),
            in_registries: in_registry
                .iter()
                .map(|id| ("app".into(), image((id, 99))))
                .collect(),
            ..Pins::default()
        };
        let container = ContainerSpec {
            image: "app".into(),
            pull_policy,
            ..ContainerSpec::default()
        };
        pins.choose(&container, before)
            .map_or("none".into(), |image| image.id.clone())
    }

    #[test]
    fn the_policy_decides_between_nodes_and_registry() {
        let nodes = [("a", 2), ("b", 1)];
        assert_eq!(chosen(Nothing, Missing, &nodes, Some("r")), "a");
        assert_eq!(chosen(Nothing, Missing, &[], Some("r")), "r");
        assert_eq!(chosen(Nothing, Always, &nodes, Some("r")), "r");
        assert_eq!(chosen(Nothing, Always, &nodes, None), "a");
        assert_eq!(chosen(Nothing, Always, &[], None), "none");
    }

    #[test]
    fn an_older_image_replaces_only_a_lost_one() {
        let (held, lost) = (image(("held", 5)), image(("lost", 5)));
        assert_eq!(chosen(Pinned(&held), Missing, &[("a", 6)], None), "a");
        assert_eq!(chosen(Pinned(&held), Missing, &[("a", 4)], None), "held");
        assert_eq!(chosen(Pinned(&held), Always, &[], None), "held");
        assert_eq!(chosen(Pinned(&lost), Missing, &[("a", 4)], None), "a");
    }

    #[test]
    fn a_service_of_an_earlier_release_restarts_only_for_a_newer_image() {
        let old = Unpinned { since_ms: 5 };
        assert_eq!(chosen(old, Missing, &[("a", 0)], None), "none");
        assert_eq!(chosen(old, Missing, &[], Some("r")), "none");
        assert_eq!(chosen(old, Always, &[("a", 0)], Some("a")), "none");
        assert_eq!(chosen(old, Always, &[("a", 0)], Some("r")), "r");
        assert_eq!(chosen(old, Missing, &[("a", 0), ("b", 6)], None), "b");
    }
}
