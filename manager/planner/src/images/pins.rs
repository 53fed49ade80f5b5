//! Chooses the build that a deployed service runs. Pure.

use super::inventory::Inventory;
use super::origin::{Trust, are_workers_trusted, is_from_worker, tagged_after, tagged_at};
use crate::powers::Powers;
use crate::refusal::Refusal;
use api::model::{
    ContainerSpec, LEVEL_0_5, LEVEL_0_7, Message, PinnedImage, PullPolicy, RegistryAuth, Role,
    ServiceSpec, StackSpec, Timestamp, image_version, registry_of,
};
use api::state::State;
use api::{advice, message};
use scheduler::volumes::protection::may_have_data;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limit for the stored paths of an image's volumes together.
const VOLUMES_BYTES_MAX: usize = 4_096;

/// Meanings of the tags of a deploy.
#[derive(Default)]
pub struct Pins {
    pub on_nodes: Arc<Inventory>,
    pub in_registries: BTreeMap<String, PinnedImage>,
    /// Reasons why registries gave no image, by name.
    pub errors: BTreeMap<String, Message>,
    pub powers: Powers,
    pub now: Timestamp,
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

/// Returns the stored build of a service if the deploy keeps the name of its image.
pub fn stored_pin<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a PinnedImage> {
    with_same_image(state, spec)?.pinned_image.as_ref()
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
    pub fn registry_error(&self, image: &str) -> Option<&Message> {
        self.errors.get(image)
    }

    /// Refuses a service that has to run the registry's image, if the registry was asked in vain. A name with a digest can't
    /// mean an old image.
    pub fn require_pull(&self, state: &State, spec: &ServiceSpec) -> Result<(), Refusal> {
        let image = &spec.template.container.image;
        let Some(reason) = self.registry_error(image) else {
            return Ok(());
        };
        if image.contains('@') {
            return Ok(());
        }
        let cause = message!(
            "can't pull {image} for service {}, so nothing was changed",
            spec.name
        );
        let mut text = cause.joined(": ", reason);
        if self
            .build(state, spec)
            .is_some_and(|build| build.digest.is_none())
        {
            text = text.and(advice!(
                "if the image is only built or loaded here, set `pull_policy: never`"
            ));
        }
        Err(Refusal::first(text))
    }

    /// Returns the image that a name has in its registry, if that was asked.
    pub fn in_registry(&self, image: &str) -> Option<&PinnedImage> {
        self.in_registries.get(image)
    }

    /// Returns true if a node has an image with this name, or hasn't answered.
    pub fn is_on_nodes(&self, image: &str) -> bool {
        self.on_nodes.is_partial || self.on_nodes.newest(image, None, Trust::All).is_some()
    }

    /// Returns the nodes that may choose a service's image.
    pub fn trust(&self, state: &State, spec: &ServiceSpec) -> Trust {
        match self.powers.of(&spec.name, &spec.template) {
            Some(_) => Trust::for_power(state, &spec.template),
            None => Trust::for_name(state, &spec.template.container.image),
        }
    }

    /// Returns true if a worker has chosen the stored build of a service that is getting power over other nodes.
    pub fn loses_pin(&self, state: &State, spec: &ServiceSpec) -> bool {
        let Some(old) = stored_pin(state, spec).filter(|old| is_from_worker(old)) else {
            return false;
        };
        if self.powers.of(&spec.name, &spec.template).is_none() {
            return false;
        }
        let Trust::ManagersAnd(worker) = self.trust(state, spec) else {
            return true;
        };
        // The service's only node may have chosen the build itself.
        let was_confined = state
            .service_by_name(&spec.name)
            .is_some_and(|stored| self.trust(state, &stored.spec) == Trust::ManagersAnd(worker));
        let answers = self.on_nodes.images.get(&spec.template.container.image);
        let mut answers = answers.into_iter().flatten();
        !was_confined && !answers.any(|a| a.node == worker && a.is_own && a.image.id == old.id)
    }

    /// Returns true if a service's image is known only from workers that may not choose it.
    pub fn has_only_workers_image(&self, state: &State, spec: &ServiceSpec) -> bool {
        let newest = |trust| {
            self.on_nodes
                .newest(&spec.template.container.image, None, trust)
        };
        (newest(Trust::All).is_some() || self.loses_pin(state, spec))
            && newest(self.trust(state, spec)).is_none()
    }

    /// Returns true if the deploy needs the current meaning of a service's image.
    pub fn needs_lookup(&self, state: &State, spec: &ServiceSpec) -> bool {
        let container = &spec.template.container;
        if container.image.contains('@') {
            // Nodes believe workers about the image of a digest, so a task with power gets the id from the registry.
            let stored = with_same_image(state, spec);
            // The guard needs the volumes of a new image.
            let service = state.service_by_name(&spec.name);
            if stored.is_none() && service.is_some_and(|service| may_have_data(state, service)) {
                return true;
            }
            let has_workers = state.nodes().values().any(|n| n.cert.role == Role::Worker);
            return has_workers
                && are_workers_trusted(state)
                && self.powers.of(&spec.name, &spec.template).is_some()
                && stored
                    .is_none_or(|stored| stored.pinned_image.is_none() && stored != container);
        }
        let keeps = container.pinned_image.is_some() && with_same_image(state, spec).is_some();
        !keeps || self.loses_pin(state, spec)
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
        let fits = |paths: &Vec<String>| {
            state.level() >= LEVEL_0_5
                && paths.iter().map(|path| path.len() + 1).sum::<usize>() <= VOLUMES_BYTES_MAX
        };
        spec.template.container.pinned_image = self.build(state, spec).map(|image| PinnedImage {
            volumes: image.volumes.filter(fits),
            version: if state.level() >= LEVEL_0_7 {
                image_version(&image.version)
            } else {
                String::new()
            },
            ..image
        });
    }

    /// Returns the build of a requested service.
    pub fn build(&self, state: &State, spec: &ServiceSpec) -> Option<PinnedImage> {
        let container = &spec.template.container;
        if !self.needs_lookup(state, spec) {
            return stored_pin(state, spec).cloned();
        }
        if container.image.contains('@') {
            // The name has the digest already.
            let image = self.in_registries.get(&container.image)?.clone();
            return Some(PinnedImage {
                digest: None,
                ..image
            });
        }
        let before = match self.loses_pin(state, spec) {
            true => Before::Nothing,
            false => before(state, spec),
        };
        let chosen = self.choose(container, before, self.trust(state, spec))?;
        match before {
            Before::Pinned(old) if self.is_ahead(old) => {
                let new = Some(chosen).filter(|chosen| !chosen.is_same(old));
                let new = new.or_else(|| self.named_since_deploy(state, spec));
                let new = new.filter(|new| !new.is_same(old));
                Some(new.map_or_else(|| chosen.clone(), |new| tagged_after(new, old)))
            }
            _ => Some(chosen.clone()),
        }
    }

    /// Returns true if the name of an image is dated by a clock that was ahead.
    fn is_ahead(&self, image: &PinnedImage) -> bool {
        Timestamp(0)
            .plus_ms(tagged_at(image))
            .is_far_after(self.now)
    }

    /// Returns the last image that has got a service's name, by a clock that is right, since the service got its build.
    fn named_since_deploy(&self, state: &State, spec: &ServiceSpec) -> Option<&PinnedImage> {
        let service = state.service_by_name(&spec.name)?;
        let created = state
            .tasks_of_service(service.id)
            .map(|task| task.meta.created_at);
        let updated_at = service.update.as_ref().map(|update| update.started_at);
        let since_ms = updated_at.or_else(|| created.min())?.since_ms(Timestamp(0));
        self.on_nodes
            .named(&spec.template.container.image, self.trust(state, spec))
            .filter(|image| tagged_at(image) > since_ms && !self.is_ahead(image))
            .max_by_key(|image| tagged_at(image))
    }

    fn choose<'a>(
        &'a self,
        container: &ContainerSpec,
        before: Before<'a>,
        trust: Trust,
    ) -> Option<&'a PinnedImage> {
        let on_nodes = self.on_nodes.newest(&container.image, None, trust);
        let in_registry = self.in_registries.get(&container.image);
        let demanded = in_registry.filter(|_| container.pull_policy == PullPolicy::Always);
        let found = demanded.or(on_nodes).or(in_registry);
        match before {
            // Nodes can't exchange the images that an earlier release has stored.
            Before::Nothing => found.filter(|found| tagged_at(found) > 0),
            Before::Pinned(old) => {
                // An older image stays out, also while the node with the newest one is down.
                let replaces = |new: &&PinnedImage| {
                    !new.is_same(old)
                        && (demanded.is_some()
                            || tagged_at(new) > tagged_at(old)
                            || self.on_nodes.has_lost(old))
                };
                found.filter(replaces).or(Some(old))
            }
            Before::Unpinned { since_ms } => {
                let newest = on_nodes?;
                found.filter(|found| tagged_at(newest) > since_ms || !found.is_same(newest))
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
    use super::*;
    use api::model::PullPolicy::{Always, Missing};

    use crate::images::inventory::Answer;
    use crate::testing::{node, service, state_of};
    use api::state::Op;

    /// Time that those of the tests count from.
    const BASE_MS: u64 = 1_800_000_000_000;

    /// Returns an image that was tagged after this number of seconds, or at an unknown time for 0.
    fn image((id, seconds): (&str, u64)) -> PinnedImage {
        PinnedImage {
            id: id.into(),
            tagged_ms: seconds.min(1) * (BASE_MS + seconds * 1_000),
            ..PinnedImage::default()
        }
    }

    /// Returns the answer of node 1, the manager, or of a worker.
    fn answer(id: u128, image: PinnedImage) -> Answer {
        let mut node = node(id, "");
        node.cert.role = if id == 1 { Role::Manager } else { Role::Worker };
        Answer::new(&node, "busybox", image)
    }

    fn pins_of(answers: Vec<Answer>) -> Pins {
        Pins {
            on_nodes: Arc::new(Inventory {
                images: [("busybox".into(), answers)].into(),
                ..Inventory::default()
            }),
            ..Pins::default()
        }
    }

    fn cluster_with(services: Vec<api::model::Service>) -> State {
        let workers = [node(2, "node2"), node(3, "node3")];
        let nodes = workers.map(|node| Op::CreateNode(Box::new(node)));
        let services = services.into_iter().map(|s| Op::CreateService(Box::new(s)));
        state_of(nodes.into_iter().chain(services).collect())
    }

    #[test]
    fn a_worker_chooses_the_image_of_a_task_with_power_only_for_itself() {
        let state = cluster_with(vec![]);
        let of_worker = answer(2, image(("worker's", 2)));
        let copied = |node| answer(node, of_worker.image.clone());
        let pins = pins_of(vec![
            answer(1, image(("manager's", 1))),
            of_worker.clone(),
            copied(3),
        ]);
        let mut spec = service(1, "web").spec;
        assert_eq!(pins.build(&state, &spec).unwrap().id, "worker's");
        spec.template.container.privileged = true;
        assert_eq!(pins.build(&state, &spec).unwrap().id, "manager's");
        assert_eq!(pins_of(vec![copied(1)]).build(&state, &spec), None);
        for (node, id) in [("node2", "worker's"), ("node3", "manager's")] {
            let constraint = format!("node.hostname=={node}").parse().unwrap();
            spec.template.placement.constraints = vec![constraint];
            assert_eq!(pins.build(&state, &spec).unwrap().id, id);
        }
    }

    #[test]
    fn a_service_that_gets_power_loses_the_build_of_a_worker() {
        let of_worker = answer(2, image(("worker's", 2)));
        let mut web = service(1, "web");
        web.spec.template.container.pinned_image = Some(of_worker.image.clone());
        let mut spec = web.spec.clone();
        let state = cluster_with(vec![web]);
        let pins = pins_of(vec![answer(1, image(("manager's", 1))), of_worker]);
        assert_eq!(pins.build(&state, &spec).unwrap().id, "worker's");
        spec.template.container.cap_add = vec!["SYS_ADMIN".into()];
        assert_eq!(pins.build(&state, &spec).unwrap().id, "manager's");
    }

    #[test]
    fn a_digest_of_a_task_with_power_gets_its_id_from_the_registry() {
        let state = cluster_with(vec![]);
        let mut spec = service(1, "web").spec;
        spec.template.container.image = "busybox@sha256:1".into();
        let pins = Pins {
            in_registries: [("busybox@sha256:1".into(), image(("real", 1)))].into(),
            ..Pins::default()
        };
        assert_eq!(pins.build(&state, &spec), None);
        spec.template.container.privileged = true;
        assert_eq!(pins.build(&state, &spec).unwrap().id, "real");
    }

    /// Returns the id of the chosen image. Some node has the image `held`.
    fn chosen(
        before: Before<'_>,
        pull_policy: PullPolicy,
        on_nodes: &[(&str, u64)],
        in_registry: Option<&str>,
    ) -> String {
        let images = [
            (
                "app".into(),
                on_nodes.iter().map(|one| answer(1, image(*one))).collect(),
            ),
            ("held".into(), vec![answer(1, image(("held", 0)))]),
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
        pins.choose(&container, before, Trust::All)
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
    fn a_build_that_is_dated_in_the_future_gives_way_to_a_later_one() {
        let at = |seconds: u64| Timestamp(0).plus_ms(BASE_MS + seconds * 1_000);
        let ahead = image(("ahead", 9_000_000));
        let built = |old: &PinnedImage, other: Answer| {
            let mut stored = service(1, "web");
            let spec = stored.spec.clone();
            stored.spec.template.container.pinned_image = Some(old.clone());
            stored.update = Some(api::model::UpdateStatus {
                started_at: at(50),
                ..Default::default()
            });
            let mut pins = pins_of(vec![answer(1, ahead.clone()), other.clone()]);
            pins.now = at(100);
            let on_nodes = Arc::get_mut(&mut pins.on_nodes).unwrap();
            on_nodes.images.insert(other.image.id.clone(), vec![other]);
            pins.build(&cluster_with(vec![stored]), &spec).unwrap()
        };
        assert_eq!(built(&ahead, answer(1, image(("earlier", 40)))), ahead);
        for node in [1, 2] {
            let later = answer(node, image(("later", 60)));
            let new = built(&ahead, later.clone());
            assert_eq!((&*new.id, is_from_worker(&new)), ("later", node == 2));
            assert_eq!(built(&new, later), new, "the next deploy goes back");
        }
    }

    #[test]
    fn a_service_of_an_earlier_release_restarts_only_for_a_newer_image() {
        let old = Unpinned {
            since_ms: BASE_MS + 5_000,
        };
        assert_eq!(chosen(old, Missing, &[("a", 0)], None), "none");
        assert_eq!(chosen(old, Missing, &[], Some("r")), "none");
        assert_eq!(chosen(old, Always, &[("a", 0)], Some("a")), "none");
        assert_eq!(chosen(old, Always, &[("a", 0)], Some("r")), "r");
        assert_eq!(chosen(old, Missing, &[("a", 0), ("b", 6)], None), "b");
    }
}
