//! Origin of an image's name: a manager or a registry, or else a worker. Pure.
//!
//! The node that gives a name to an image chooses the code that services run. A node that copies an image stores its name
//! with the time from the leader, and reports both later. So a worker's name would come back as a manager's. To prevent
//! that, the leader marks the time of each name from a worker, by turning it into one before 2001. Nodes of all releases
//! keep this mark, and a marked name replaces none that a node has given itself.

use api::model::{ConstraintKey, NodeId, PinnedImage, Role, TaskTemplate};
use api::state::State;

/// Times below this one, in September 2001, are marked.
const MARKED_BELOW_MS: u64 = 1_000_000_000_000;
/// Unit of marked times in milliseconds. They reach the year 2286.
const MARKED_UNIT_MS: u64 = 10;

/// Returns whether a worker has given the image its name.
pub fn is_from_worker(image: &PinnedImage) -> bool {
    (1..MARKED_BELOW_MS).contains(&image.tagged_ms)
}

/// Returns the image with the mark of a worker.
pub fn marked(image: PinnedImage) -> PinnedImage {
    let units = tagged_at(&image) / MARKED_UNIT_MS;
    PinnedImage {
        tagged_ms: (units + 1).min(MARKED_BELOW_MS - 1),
        ..image
    }
}

/// Returns an image with a time after that of another one. A worker's mark stays.
pub fn tagged_after(image: &PinnedImage, other: &PinnedImage) -> PinnedImage {
    let later = PinnedImage {
        tagged_ms: tagged_at(image).max(tagged_at(other).saturating_add(MARKED_UNIT_MS)),
        ..image.clone()
    };
    if is_from_worker(image) {
        marked(later)
    } else {
        later
    }
}

/// Returns the time at which the image got its name, in milliseconds since 1970. 0 if unknown.
pub fn tagged_at(image: &PinnedImage) -> u64 {
    match is_from_worker(image) {
        true => (image.tagged_ms - 1) * MARKED_UNIT_MS,
        false => image.tagged_ms,
    }
}

/// Returns the same text for all spellings of an image's name. A digest stands for the whole name.
pub fn key(name: &str) -> String {
    if let Some((_, digest)) = name.split_once('@') {
        return digest.to_owned();
    }
    let prefixes = ["index.docker.io/", "docker.io/", "library/"];
    let name = prefixes.iter().fold(name, |name, prefix| {
        name.strip_prefix(prefix).unwrap_or(name)
    });
    name.strip_suffix(":latest").unwrap_or(name).to_owned()
}

/// Nodes whose word on a name counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    All,
    Managers,
    /// The managers, and the only worker on which the service can run.
    ManagersAnd(NodeId),
}

impl Trust {
    /// Returns the trust for a service or container without power over its node.
    pub fn for_name(state: &State, name: &str) -> Self {
        match are_workers_trusted(state) && !is_reserved(state, name) {
            true => Self::All,
            false => Self::Managers,
        }
    }

    /// Returns the trust for a service with power over its node.
    pub fn for_power(state: &State, template: &TaskTemplate) -> Self {
        match only_worker(state, template).filter(|_| are_workers_trusted(state)) {
            Some(worker) => Self::ManagersAnd(worker),
            None => Self::Managers,
        }
    }
}

/// Returns whether workers may choose the images of tasks on other nodes. That is the same right as entering them.
pub fn are_workers_trusted(state: &State) -> bool {
    let cluster = state.cluster();
    cluster.is_some_and(|cluster| cluster.spec.worker_exec && !cluster.spec.strict_workers)
}

/// Returns whether a task with power may look up this name on its node, so that no worker's image may get there under it.
fn is_reserved(state: &State, name: &str) -> bool {
    let mut architectures = state.nodes().values().map(|node| &node.description.arch);
    let first = architectures.next();
    let is_mixed = architectures.any(|other| Some(other) != first);
    let name = key(name);
    let services = state.services_with_power();
    let mut templates = services.flat_map(|service| service.templates());
    templates.any(|template| {
        let container = &template.container;
        (container.pinned_image.is_none() || is_mixed)
            && template.power().is_some()
            && key(&container.image) == name
    })
}

/// Returns the worker to which a constraint on the id or the host name confines a service.
pub fn only_worker(state: &State, template: &TaskTemplate) -> Option<NodeId> {
    let constraints = template.placement.constraints.iter();
    constraints.filter(|c| c.equal).find_map(|constraint| {
        let mut matching = state.nodes().values().filter(|node| {
            let value = match constraint.key {
                ConstraintKey::NodeId => node.id.to_string(),
                ConstraintKey::Hostname => node.description.hostname.clone(),
                _ => return false,
            };
            value.eq_ignore_ascii_case(&constraint.value)
        });
        let only = matching.next().filter(|_| matching.next().is_none())?;
        (only.cert.role == Role::Worker).then_some(only.id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, service, state_of};
    use api::state::Op;

    #[test]
    fn a_mark_stays_and_keeps_the_time() {
        for (tagged_ms, kept) in [(0, 0), (1_800_000_000_017, 1_800_000_000_010)] {
            let image = PinnedImage {
                tagged_ms,
                ..PinnedImage::default()
            };
            assert!(!is_from_worker(&image));
            let once = marked(image);
            assert!(is_from_worker(&once));
            assert_eq!(tagged_at(&once), kept);
            assert_eq!(marked(once.clone()), once);
        }
        let forged = PinnedImage {
            tagged_ms: u64::MAX,
            ..PinnedImage::default()
        };
        assert!(is_from_worker(&marked(forged)));
    }

    #[test]
    fn the_name_of_an_unpinned_service_with_power_is_reserved_in_each_spelling() {
        let mut agent = service(1, "agent");
        agent.spec.template.container.privileged = true;
        let state = state_of(vec![Op::CreateService(Box::new(agent))]);
        for name in [
            "busybox",
            "busybox:latest",
            "docker.io/library/busybox:latest",
        ] {
            assert_eq!(Trust::for_name(&state, name), Trust::Managers, "{name}");
        }
        assert_eq!(Trust::for_name(&state, "busybox:1"), Trust::All);
    }

    #[test]
    fn a_host_name_that_two_nodes_claim_confines_to_neither() {
        let names = [(1, "one"), (2, "twin"), (3, "twin")];
        let nodes = names.map(|(id, name)| Op::CreateNode(Box::new(node(id, name))));
        let state = state_of(nodes.into());
        for (constraint, only) in [
            ("node.hostname==one", Some(NodeId(1))),
            ("node.hostname!=one", None),
            ("node.hostname==twin", None),
            ("node.labels.name==one", None),
        ] {
            let mut template = TaskTemplate::default();
            template.placement.constraints = vec![constraint.parse().unwrap()];
            assert_eq!(only_worker(&state, &template), only, "{constraint}");
        }
    }
}
