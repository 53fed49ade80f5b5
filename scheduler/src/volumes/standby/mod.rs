//! Decisions about standby copies.
//!
//! - `reports` updates the stored standbys from the reports of nodes, and `assign` chooses their nodes.
//! - `work` lists the rounds and removals that the leader has to carry out.
//! - `promote` starts a promotion, which then is a move without a last round.
//!
//! The unit is the [`Set`]: volumes that services use together share their instants and nodes, and fail over together.

mod assign;
pub mod promote;
mod reports;
pub mod work;

pub(crate) use assign::assign;
pub(super) use reports::{can_replace, note_reports, note_switch};

use super::moves::{self, Group};
use super::{Observed, policies};
use api::message;
use api::model::{
    ClusterVolume, CopyId, CopyState, LEVEL_0_2, Message, Node, NodeId, NodeState, PathKind,
    Standby, StandbyPolicy, is_folder,
};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Volumes of one node that fail over together.
pub struct Set<'a> {
    /// The volumes and their services.
    pub group: Group<'a>,
    /// Node that has the volumes. It may have been removed.
    pub home: NodeId,
    /// Policies of the volumes, merged. Absent if none has one.
    pub policy: Option<StandbyPolicy>,
    /// Volumes that have a policy of their own.
    pub(super) guarded: BTreeSet<String>,
}

/// Returns false if no volume has or needs a standby. Cheap.
#[must_use]
pub fn is_used(state: &State) -> bool {
    state
        .all_policies()
        .any(|(_, policy)| policy.standby.is_some())
        || state
            .volumes()
            .values()
            .any(|volume| !volume.standbys.is_empty())
}

fn standby_policies(state: &State) -> BTreeMap<String, StandbyPolicy> {
    let all = policies(state).into_iter();
    all.filter_map(|(name, policy)| Some((name, policy.standby?)))
        .collect()
}

/// Returns the sets that have or need standbys, each once.
#[must_use]
pub fn sets<'a>(state: &'a State, observed: &Observed<'a>) -> Vec<Set<'a>> {
    let policies = standby_policies(state);
    let mut sets: Vec<Set<'a>> = Vec::new();
    for (name, volume) in &observed.volumes {
        if (policies.contains_key(name) || !volume.standbys.is_empty())
            && !sets.iter().any(|set| set.group.volumes.contains(name))
        {
            sets.extend(Set::with(state, observed, &policies, volume).ok());
        }
    }
    sets
}

impl<'a> Set<'a> {
    /// Returns the set of a volume.
    ///
    /// # Errors
    /// The reason why the volume can have no standby.
    pub fn of(
        state: &'a State,
        observed: &Observed<'a>,
        volume: &ClusterVolume,
    ) -> Result<Self, Message> {
        Self::with(state, observed, &standby_policies(state), volume)
    }

    fn with(
        state: &'a State,
        observed: &Observed<'a>,
        policies: &BTreeMap<String, StandbyPolicy>,
        volume: &ClusterVolume,
    ) -> Result<Self, Message> {
        let home = home(observed, volume)?;
        let mut group = moves::group(state, observed, &volume.name, home);
        if group.services.is_empty() {
            add_former_companions(observed, home, &mut group.volumes);
        }
        group.volumes.retain(|name| {
            let copy = observed.volumes.get(name).and_then(|own| own.copy_on(home));
            copy.is_some_and(|copy| copy.state.holds_data())
        });
        for (name, service) in &group.services {
            if service.spec.mode.replicas().is_none() {
                return Err(message!(
                    "the global service {name} has its own copy on each node"
                ));
            }
            if service.spec.template.placement.ignore_volumes {
                return Err(message!("service {name} has ignore_volumes"));
            }
        }
        let mut guarded = group.volumes.clone();
        guarded.retain(|name| policies.contains_key(name));
        // A volume that no task has created yet already protects the others of its service.
        let mounted = group
            .services
            .values()
            .flat_map(|service| service.spec.plain_volumes());
        let awaited = mounted.filter(|name| {
            observed
                .volumes
                .get(*name)
                .is_none_or(|own| own.copies.is_empty())
        });
        let own = guarded
            .iter()
            .map(String::as_str)
            .chain(awaited)
            .filter_map(|name| policies.get(name));
        let policy = own.copied().reduce(StandbyPolicy::merge);
        let set = Self {
            group,
            home,
            policy,
            guarded,
        };
        let known = state.nodes().get(&home).map(|node| &node.description);
        for volume in set.volumes(observed) {
            let name = &volume.name;
            if let Some(plugin) = known.and_then(|known| known.plugin_volumes.get(name)) {
                return Err(message!(
                    "the plugin {plugin} keeps the files of volume {name}"
                ));
            }
            if self::home(observed, volume)? != home {
                return Err(message!("volume {} is on another node", volume.name));
            }
        }
        match set.group.volumes.contains(&volume.name) {
            true => Ok(set),
            false => Err(message!("no node has the data of volume {}", volume.name)),
        }
    }

    /// Returns the name that stands for the set in messages: the first with a policy, or else the first.
    #[must_use]
    pub fn name(&self) -> &str {
        let first = self.guarded.first().or(self.group.volumes.first());
        first.map_or("", String::as_str)
    }

    /// Returns the volumes, sorted by name.
    pub fn volumes<'o>(
        &self,
        observed: &'o Observed<'_>,
    ) -> impl Iterator<Item = &'o ClusterVolume> {
        let names = self.group.volumes.iter();
        names.filter_map(|name| observed.volumes.get(name))
    }

    /// Returns true while a move, a promotion or a restore changes one of the volumes.
    #[must_use]
    pub fn is_changing(&self, observed: &Observed<'_>) -> bool {
        let mut volumes = self.volumes(observed);
        volumes.any(|volume| volume.moving().is_some() || volume.restoring().is_some())
    }

    /// Returns true if the set's node runs a release that can't send instants.
    #[must_use]
    pub fn is_on_earlier_release(&self, state: &State) -> bool {
        let home = state.nodes().get(&self.home);
        home.is_some_and(|home| home.description.feature_level() < LEVEL_0_2)
    }

    /// Returns true if one of the services should have a task.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        let mut services = self.group.services.values();
        services.any(|service| service.spec.mode.replicas().is_some() && !service.is_off())
    }

    /// Returns the identity of a volume on the set's node.
    #[must_use]
    pub fn id(&self, volume: &ClusterVolume) -> Option<CopyId> {
        volume.copy_on(self.home)?.id
    }

    /// Returns true if the set's node is ready, and reports all volumes.
    #[must_use]
    pub fn is_intact(&self, state: &State, observed: &Observed<'_>) -> bool {
        is_intact(state, self.home, self.volumes(observed))
    }

    /// Returns the reason why the services can't reach the volumes, such as `node node1 is down`.
    #[must_use]
    pub fn loss(&self, state: &State, observed: &Observed<'_>) -> Option<String> {
        self.volumes(observed).find_map(|volume| {
            let copy = volume.copy_on(self.home)?;
            let clause = match state.nodes().get(&self.home).map(|node| node.status.state) {
                None => "was removed".into(),
                Some(NodeState::Down) => "is down".into(),
                Some(NodeState::Ready) if copy.state == CopyState::Missing => {
                    format!("has lost the files of volume {}", volume.name)
                }
                Some(_) => return None,
            };
            Some(format!("node {} {clause}", copy.hostname))
        })
    }

    /// Returns the standbys on a node, each with the identity of its volume on the set's node.
    pub fn standbys_on<'o>(
        &self,
        observed: &'o Observed<'_>,
        node: NodeId,
    ) -> impl Iterator<Item = (&'o Standby, Option<CopyId>)> {
        let volumes = self.volumes(observed);
        volumes.filter_map(move |volume| Some((volume.standby_on(node)?, self.id(volume))))
    }

    /// Returns true if a node has data that the set's volumes must not overwrite unasked.
    #[must_use]
    pub fn is_held_on(&self, observed: &Observed<'_>, node: NodeId) -> bool {
        let mut standbys = self.standbys_on(observed, node);
        standbys.any(|(standby, id)| standby.is_held(id))
    }

    /// Returns the nodes with a standby of any of the volumes.
    #[must_use]
    pub fn nodes(&self, observed: &Observed<'_>) -> BTreeSet<NodeId> {
        let standbys = self.volumes(observed).flat_map(|volume| &volume.standbys);
        standbys.map(|standby| standby.node).collect()
    }

    /// Returns a folder that holds the services to the set's node. No standby has it.
    #[must_use]
    pub fn written_folder(&self, state: &State, observed: &Observed<'_>) -> Option<&str> {
        let home = state.nodes().get(&self.home);
        let found = self.group.paths.iter().find(|path| {
            let folder = observed.volumes.get(*path);
            let copy = folder.and_then(|folder| folder.copy_on(self.home));
            let kind = home.and_then(|home| home.description.paths.get(*path));
            copy.is_some_and(|copy| copy.state.holds_data()) && kind != Some(&PathKind::Shared)
        });
        found.map(String::as_str)
    }

    /// Returns a read-only path of the services that the set's node has, and this one lacks.
    fn missing_path(&self, state: &State, observed: &Observed<'_>, node: &Node) -> Option<&str> {
        let home = state.nodes().get(&self.home)?;
        let has = |node: &Node, path: &str| {
            let kind = node.description.paths.get(path);
            kind.is_some_and(|kind| kind.has_content())
        };
        let mut paths = self.group.paths.iter().map(String::as_str);
        paths.find(|path| {
            !observed.volumes.contains_key(*path) && has(home, path) && !has(node, path)
        })
    }

    /// Returns why a node couldn't run the services, as a clause about it such as `is drained`.
    #[must_use]
    pub fn obstacle(&self, state: &State, observed: &Observed<'_>, node: &Node) -> Option<String> {
        let view = crate::view::ClusterView::new(state);
        assign::Obstacles::new(&view).of(self, observed, node)
    }
}

/// Adds the volumes with standbys that the same slots have used on a node, and that no service mounts now, as after `stack rm`.
fn add_former_companions(observed: &Observed<'_>, home: NodeId, names: &mut BTreeSet<String>) {
    loop {
        let volumes = names.iter().filter_map(|name| observed.volumes.get(name));
        let slots: BTreeSet<&str> = volumes.flat_map(|volume| volume.slots_on(home)).collect();
        let found = observed.volumes.values().find(|volume| {
            !volume.standbys.is_empty()
                && !names.contains(&volume.name)
                && observed.demand.services(&volume.name).is_empty()
                && volume.slots_on(home).any(|slot| slots.contains(slot))
        });
        let Some(found) = found else {
            return;
        };
        names.insert(found.name.clone());
    }
}

/// Returns false for a slot whose service is gone or no longer mounts the volume. Its copy must not keep others from their standby.
fn is_user(observed: &Observed<'_>, volume: &ClusterVolume, slot: &str) -> bool {
    let mut services = observed.demand.services(&volume.name).iter();
    services.any(|service| service.spec.name == api::model::split_slot(slot).0)
}

/// Returns the only node with the data of a volume.
fn home(observed: &Observed<'_>, volume: &ClusterVolume) -> Result<NodeId, Message> {
    let name = &volume.name;
    if is_folder(name) {
        return Err(message!("{name} is a folder, and no named volume"));
    }
    let exists = |slot| is_user(observed, volume, slot);
    let has_user = volume.homes().any(|(slot, _)| exists(slot));
    let homes = volume.homes().filter(|(slot, _)| exists(slot) || !has_user);
    let mut nodes: BTreeSet<NodeId> = homes.map(|(_, node)| node).collect();
    if nodes.is_empty() {
        let copies = volume.copies.iter().filter(|copy| copy.state.holds_data());
        nodes.extend(copies.map(|copy| copy.node));
    }
    match nodes.pop_first() {
        None => Err(message!("no node has the data of volume {name}")),
        Some(node) if nodes.is_empty() => Ok(node),
        Some(_) => Err(message!(
            "volume {name} is on several nodes, each with its own files";
            "run one replica, or add {{{{.Task.Slot}}}} to its name"
        )),
    }
}

fn is_ready(state: &State, node: NodeId) -> bool {
    let node = state.nodes().get(&node);
    node.is_some_and(|node| node.status.state == NodeState::Ready)
}

fn is_intact<'v>(
    state: &State,
    node: NodeId,
    mut volumes: impl Iterator<Item = &'v ClusterVolume>,
) -> bool {
    is_ready(state, node)
        && volumes.all(|volume| {
            let copy = volume.copy_on(node);
            copy.is_some_and(|copy| copy.state == CopyState::Present && copy.id.is_some())
        })
}
