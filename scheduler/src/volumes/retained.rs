//! Lists the volumes and images that each node must keep.

use super::{observe, policies, reported_plugin, standby};
use api::model::{
    ClusterVolume, ContainerSpec, CopyState, NodeId, REPORTED_PATHS_MAX, REPORTED_VOLUMES_MAX,
    Retained, RetainedVolume, Service, ServiceSpec, StandbyState, VolumeCopy, is_folder,
};
use api::state::State;
use std::collections::BTreeMap;

/// Returns the id of a container's image, or its name if the deploy has chosen no build.
#[must_use]
pub fn image_key(container: &ContainerSpec) -> &str {
    container
        .pinned_image
        .as_ref()
        .map_or(&container.image, |pinned| &pinned.id)
}

/// Returns the name with the registry's digest, by which nodes of another architecture than the build's find their image.
#[must_use]
pub fn variant_key(container: &ContainerSpec) -> Option<String> {
    let digest = container.pinned_image.as_ref()?.digest.as_ref()?;
    Some(format!("{}@{digest}", container.image))
}

/// Returns the configurations that a service's next task may get, also after a rollback.
pub fn startable_specs<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a ServiceSpec> {
    let proven = state.fallback(service).map(|proven| &proven.spec);
    service.specs().chain(proven)
}

/// Returns the lists of these nodes.
pub fn retained(state: &State, nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, Retained> {
    let observed = observe(state);
    let demand = &observed.demand;
    let names = |services: &[&Service]| {
        services
            .iter()
            .map(|service| format!("service {}", service.spec.name))
            .collect()
    };
    let services = || {
        let all = state.services().values();
        all.filter(|service| state.removed_stack(service).is_none())
    };
    let plugin = |name: &str| reported_plugin(state, name).unwrap_or_default().to_owned();
    let mut common = Retained {
        volumes: BTreeMap::new(),
        restores: Default::default(),
        elsewhere: BTreeMap::new(),
        repositories: BTreeMap::new(),
        for_rollback: demand.for_rollback.clone(),
        needs_plugins: services()
            .any(|service| service.spec.template.plugin_mounts().next().is_some()),
        scheduled_jobs: services()
            .filter(|service| service.spec.schedule.is_some() || service.is_stopped())
            .map(|service| service.id)
            .collect(),
        images: services()
            .flat_map(|service| startable_specs(state, service))
            .chain(state.released_specs())
            .map(|spec| &spec.template.container)
            .flat_map(|container| [Some(image_key(container).into()), variant_key(container)])
            .flatten()
            .collect(),
        removed_images: (state.removed_specs())
            .map(|spec| &spec.template.container)
            .filter(|container| variant_key(container).is_none())
            .map(|container| image_key(container).into())
            .collect(),
        paths: demand
            .paths
            .iter()
            .take(REPORTED_PATHS_MAX)
            .cloned()
            .collect(),
    };
    // A node may create a copy and lose its managers before they have stored that.
    for (name, services) in demand.services.iter().filter(|(name, _)| !is_folder(name)) {
        let kept = RetainedVolume {
            users: names(services),
            plugin: plugin(name),
            ..RetainedVolume::default()
        };
        common.needs_plugins |= !kept.plugin.is_empty();
        common.volumes.insert(name.clone(), kept);
    }
    let mut lists: BTreeMap<NodeId, Retained> = nodes.map(|node| (node, common.clone())).collect();
    for repository in state.repositories().values() {
        if let Some(list) = repository.node.and_then(|node| lists.get_mut(&node)) {
            list.repositories
                .insert(repository.name.clone(), repository.location.clone());
        }
    }
    let sets = match standby::is_used(state) {
        true => standby::sets(state, &observed),
        false => Vec::new(),
    };
    let policies = policies(state);
    for (name, volume) in &observed.volumes {
        let mut services = demand.services(name).iter();
        let is_everywhere = services.any(|service| service.spec.mode.replicas().is_none());
        let mut copies = volume.copies.iter();
        let holder = copies.find(|copy| copy.state.holds_data() && !volume.is_stale(copy.node));
        if let Some(holder) =
            holder.filter(|_| !is_folder(name) && !is_everywhere && plugin(name).is_empty())
        {
            for (node, list) in &mut lists {
                if volume.copy_on(*node).is_none() && list.elsewhere.len() < REPORTED_VOLUMES_MAX {
                    list.elsewhere.insert(name.clone(), holder.hostname.clone());
                }
            }
        }
        let is_backed_up = policies.get(name).is_some_and(|it| it.backup.is_some());
        let is_archived = policies
            .get(name)
            .is_some_and(|policy| policy.is_archived());
        let set = sets.iter().find(|set| set.group.volumes.contains(name));
        for copy in &volume.copies {
            let set = set.filter(|set| set.home == copy.node);
            let Some(list) = lists.get_mut(&copy.node) else {
                continue;
            };
            let kept = RetainedVolume {
                users: names(&demand.users(volume, copy)),
                id: copy.id,
                must_exist: copy.state != CopyState::Expected
                    && !demand.waiting(volume, copy).is_empty(),
                moves_to: volume
                    .moving()
                    .filter(|moving| moving.from == copy.node && moving.promotion.is_none())
                    .map(|moving| moving.to),
                standby_nodes: standby_nodes(volume, copy),
                standby_policy: set.and_then(|set| set.policy),
                is_guarded: is_backed_up || set.is_some_and(|set| set.guarded.contains(name)),
                is_closed: volume.is_closed_on(copy.node),
                archived_line: volume
                    .line(copy)
                    .start
                    .line
                    .filter(|_| is_archived && copy.state.holds_data()),
                plugin: plugin(name),
            };
            let is_read = kept.moves_to.is_some() || !kept.standby_nodes.is_empty();
            match kept.users.is_empty() && !is_read && !kept.is_closed {
                true => list.volumes.remove(name),
                false => list.volumes.insert(name.clone(), kept),
            };
        }
        if let Some(restore) = volume.restoring()
            && let Some(list) = lists.get_mut(&restore.to)
        {
            list.restores.insert(restore.copy);
            if volume.is_closed_on(restore.to) {
                list.volumes.entry(name.clone()).or_default().is_closed = true;
            }
        }
    }
    lists
}

/// Returns the nodes that may read instants of a copy.
fn standby_nodes(volume: &ClusterVolume, copy: &VolumeCopy) -> Vec<NodeId> {
    let is_source = copy.state == CopyState::Present && !volume.is_stale(copy.node);
    let standbys = volume.standbys.iter();
    standbys
        .filter(|standby| is_source && standby.state == StandbyState::Active)
        .map(|standby| standby.node)
        .collect()
}
