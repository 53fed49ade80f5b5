//! Images of a deploy: the lookups that `--pull` asks for, and remarks about images that are missing, may be old or can't run.

use super::{Control, images};
use api::model::{Message, Platform, PullPolicy, ServiceSpec, StackService, StackSpec, go_arch};
use api::proto::DeployStackReply;
use api::state::State;
use api::{message, warning};
use planner::images::changes;
use planner::refusal::Refusal;
use planner::sources::limits;

/// Maximum number of images that a remark names.
const NAMES_MAX: usize = 3;

/// A stack, and the meanings of its tags.
pub struct Resolved<'a> {
    stack: &'a StackSpec,
    /// The stack with `pull_policy: always` for the services of `--pull`.
    pulling: StackSpec,
    pins: planner::images::pins::Pins,
    /// Services of `--pull`, which also get an image that has failed.
    pull: Vec<String>,
}

impl<'a> Resolved<'a> {
    /// Looks up the tags. Those of the services in `pull` are looked up in their registries, unless their policy forbids it.
    /// Images of the services in `built` are looked up only on the nodes.
    ///
    /// # Errors
    /// If a registry doesn't give an image that `pull` or a `pull_policy` asks for.
    pub async fn new(
        control: &Control,
        stack: &'a StackSpec,
        pull: &[String],
        built: &[String],
    ) -> Result<Self, Refusal> {
        let resolved = Self::look_up(control, stack, pull, built).await;
        control.read_own(|state| resolved.require_pulls(state, pull))?;
        Ok(resolved)
    }

    async fn look_up(
        control: &Control,
        stack: &'a StackSpec,
        pull: &[String],
        built: &[String],
    ) -> Self {
        let mut pulling = stack.clone();
        for (name, service) in &mut pulling.services {
            let policy = &mut service.spec.template.container.pull_policy;
            if built.contains(name) {
                *policy = PullPolicy::Never;
            } else if *policy == PullPolicy::Missing && pull.contains(name) {
                *policy = PullPolicy::Always;
            }
        }
        let pins = images::resolve(control, pulling.deployed_specs().collect()).await;
        Self {
            stack,
            pulling,
            pins,
            pull: pull.to_vec(),
        }
    }

    /// Does the same for a commit. A name that it wasn't given must lead to an image that the registry gives to its source:
    /// nodes know their images by any name with the right digest, and have those of other stacks.
    pub async fn of_commit(
        control: &Control,
        stack: &'a StackSpec,
        pull: &[String],
    ) -> Result<Self, Refusal> {
        let state = control.local.handle.read(State::clone);
        let source = planner::sources::admission::find(&state, &stack.name)?;
        let ungiven = limits::with_ungiven_images(&state, stack, source);
        let resolved = Self::look_up(control, stack, &[pull, &ungiven].concat(), &[]).await;
        let pinned = resolved.pinned(&state);
        for spec in ungiven.iter().map(|name| &pinned.services[name].spec) {
            let container = &spec.template.container;
            let image = &container.image;
            let confirmed = match (&container.pinned_image, resolved.pins.in_registry(image)) {
                _ if image.contains('@') => images::confirm(control, spec).await,
                // Its tasks pull it with the source's login.
                (None, _) if !resolved.pins.is_on_nodes(image) => Ok(()),
                (Some(pin), Some(found)) if pin.id == found.id => Ok(()),
                _ => Err(resolved
                    .pins
                    .registry_error(image)
                    .cloned()
                    .unwrap_or_else(|| "pull_policy doesn't let it be asked".into())),
            };
            confirmed.map_err(|reason| {
                planner::refusal::denied(limits::ungiven_image(&stack.name, source, image, &reason))
            })?;
        }
        resolved.require_pulls(&state, pull)?;
        Ok(resolved)
    }

    /// Refuses the deploy if a service would miss the registry's image, although `pull` or its policy asks for that.
    fn require_pulls(&self, state: &State, pull: &[String]) -> Result<(), Refusal> {
        for (name, service) in &self.stack.services {
            let spec = &service.spec;
            let is_pulled = match spec.template.container.pull_policy {
                PullPolicy::Always => true,
                PullPolicy::Missing => pull.contains(name),
                PullPolicy::Never => false,
            };
            if is_pulled && self.stack.deploys(&spec.name) && !self.has_own_build(state, service) {
                self.pins.require_pull(state, spec)?;
            }
        }
        Ok(())
    }

    /// Returns true if the file builds a service's image, and the service gets a build that no registry has. With `--no-build`,
    /// `--pull` names such a service too, and Compose ignores that its pull fails.
    fn has_own_build(&self, state: &State, service: &StackService) -> bool {
        let build = self.pins.build(state, &service.spec);
        service.is_built && build.is_some_and(|build| build.digest.is_none())
    }

    /// Returns the stack with the builds that its services run.
    pub fn pinned(&self, state: &State) -> StackSpec {
        let mut pinned = self.pins.applied_to(state, &self.pulling);
        changes::keep_unasked_out(state, &mut pinned, &self.pull);
        for (service, own) in pinned
            .services
            .values_mut()
            .zip(self.stack.services.values())
        {
            service.spec.template.container.pull_policy = own.spec.template.container.pull_policy;
        }
        pinned
    }

    /// Adds the remarks about images to the reply to the deploy of `pinned`.
    pub fn annotate(&self, state: &State, pinned: &StackSpec, reply: &mut DeployStackReply) {
        let mut chosen = self.pins.applied_to(state, &self.pulling);
        let kept_out = changes::keep_unasked_out(state, &mut chosen, &self.pull);
        let has_objection = !kept_out.is_empty();
        reply.add_remarks(kept_out);
        reply.add_remarks(changes::remarks(state, pinned));

        let is_idle = reply.created.is_empty() && reply.updated.is_empty();
        let mut unchecked = Vec::new();
        for (service, asked) in pinned.services.values().zip(self.pulling.services.values()) {
            let (spec, policy) = (&service.spec, asked.spec.template.container.pull_policy);
            if !pinned.deploys(&spec.name) {
                continue;
            }
            let container = &spec.template.container;
            let image = container.image.as_str();
            let is_pulled = container
                .pinned_image
                .as_ref()
                .is_some_and(|pin| pin.digest.is_some());
            reply.add_remarks(other_processor(state, spec));
            if let Some(reason) = self.pins.registry_error(image) {
                reply.add_remark(unreachable(state, spec, reason));
            } else if policy == PullPolicy::Missing
                && is_pulled
                && (is_idle || is_latest(image))
                && !image.contains('@')
                && reply.unchanged.contains(&format!("service {}", spec.name))
                && !unchecked.contains(&image)
            {
                unchecked.push(image);
            }
        }
        // The advice would bring a failed image back, and a stack that updates itself doesn't need it.
        if !unchecked.is_empty() && !has_objection && self.stack.auto_update.is_none() {
            let more = if unchecked.len() > NAMES_MAX {
                " and others"
            } else {
                ""
            };
            unchecked.truncate(NAMES_MAX);
            reply.add_remark(message!(
                "No registry was asked for a newer {}{more}", unchecked.join(", ");
                "use {command}, or set `pull_policy: always`" => deploy_pull()
            ));
        }
    }
}

/// Returns the warning for a service whose registry gave no image.
fn unreachable(state: &State, spec: &ServiceSpec, reason: &Message) -> Message {
    let (name, container) = (&spec.name, &spec.template.container);
    let image = &container.image;
    let stored = state.service_by_name(name);
    let runs = stored.is_some_and(|service| {
        state
            .tasks_of_service(service.id)
            .any(|task| task.is_ready())
    });
    let effect = match (&container.pinned_image, runs) {
        (Some(_), _) => {
            warning!("service {name} uses the cluster's copy of {image}, which may be old")
        }
        (None, true) => warning!(
            "service {name} keeps its current tasks until a node has {image}, and the cluster keeps trying to get it"
        ),
        (None, false) => warning!("service {name} can't start until a node has {image}"),
    };
    effect.joined(": ", reason)
}

/// Returns the warning for a service whose image is for a processor that no node has. With `platform`, the user has chosen one.
fn other_processor(state: &State, spec: &ServiceSpec) -> Option<Message> {
    let container = &spec.template.container;
    let built = Platform {
        os: "linux".into(),
        arch: container.pinned_image.as_ref()?.architecture.clone(),
    };
    let fitting = [Some(built.clone()), built.wider()];
    let nodes = || state.nodes().values().map(|node| &node.description);
    let own = go_arch(&nodes().find(|node| !node.arch.is_empty())?.arch);
    let fits = nodes().any(|node| fitting.iter().flatten().any(|it| it.is_of(node)));
    (!fits && container.platform.is_none()).then(|| {
        warning!(
            "image {} of service {} is for {}, and no node has that processor, so it starts only under emulation",
            container.image, spec.name, api::text::inert(&built.to_string());
            "build it for linux/{own}"
        )
    })
}

/// Returns true for an image with the tag `latest`, or without a tag.
fn is_latest(image: &str) -> bool {
    let last = image.rsplit('/').next().unwrap_or(image);
    last.split_once(':').is_none_or(|(_, tag)| tag == "latest")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, service, state_of};
    use api::model::PinnedImage;
    use api::state::Op;
    use planner::images::inventory::{Answer, Inventory};
    use planner::images::pins::Pins;

    #[test]
    fn a_failed_pull_refuses_the_deploy_that_has_asked_for_it() {
        let state = state_of(vec![Op::CreateNode(Box::new(node(1, "node1")))]);
        let refusal = |image: &str, policy, pull: &[String], is_built| {
            let mut spec = service(1, "web").spec;
            spec.template.container.image = image.into();
            spec.template.container.pull_policy = policy;
            let mut pins = Pins::default();
            pins.errors.insert(image.into(), "it is down".into());
            let loaded = PinnedImage {
                tagged_ms: 2_000_000_000_000,
                ..PinnedImage::default()
            };
            let mut on_nodes = Inventory::default();
            let answer = Answer::new(&node(1, "node1"), image, loaded);
            on_nodes.images.insert(image.into(), vec![answer]);
            pins.on_nodes = on_nodes.into();
            let web = StackService {
                spec,
                is_built,
                ..StackService::default()
            };
            let mut stack = StackSpec::default();
            stack.services.insert("web".into(), web);
            let resolved = Resolved {
                stack: &stack,
                pulling: stack.clone(),
                pins,
                pull: pull.to_vec(),
            };
            resolved.require_pulls(&state, pull).err()
        };
        let web = ["web".to_owned()];
        let text = refusal("app", PullPolicy::Missing, &web, false)
            .unwrap()
            .text;
        assert!(
            text.contains("it is down") && text.contains("pull_policy: never"),
            "{text}"
        );
        assert!(refusal("app", PullPolicy::Always, &[], false).is_some());
        assert_eq!(refusal("app", PullPolicy::Missing, &[], false), None);
        assert_eq!(refusal("app", PullPolicy::Never, &web, false), None);
        assert_eq!(refusal("app", PullPolicy::Missing, &web, true), None);
        assert_eq!(
            refusal("app@sha256:1", PullPolicy::Always, &web, false),
            None
        );
    }

    #[test]
    fn an_image_for_a_processor_that_no_node_has_is_named() {
        let mut node = node(1, "node1");
        (node.description.os, node.description.arch) = ("linux".into(), "x86_64".into());
        let state = state_of(vec![Op::CreateNode(Box::new(node))]);
        let warning = |architecture: &str, platform: Option<&str>| {
            let mut spec = service(1, "web").spec;
            spec.template.container.platform = platform.map(Into::into);
            spec.template.container.pinned_image = Some(PinnedImage {
                architecture: architecture.into(),
                ..PinnedImage::default()
            });
            other_processor(&state, &spec)
        };
        for fitting in ["amd64", "386", ""] {
            assert_eq!(warning(fitting, None), None, "{fitting}");
        }
        assert_eq!(warning("arm64", Some("linux/arm64")), None);
        let text = warning("arm64", None).unwrap();
        assert!(text.contains("web is for linux/arm64") && text.ends_with("for linux/amd64"));
    }
}
