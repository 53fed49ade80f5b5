//! The volume that a restore fills, and the copy of it that is replaced.

use super::placement;
use crate::refusal::Refusal;
use crate::{lookup, validate, volumes};
use api::message;
use api::model::{
    ClusterVolume, CopyId, CopyState, Message, Node, NodeId, NodeState, RestoreData, RestoreOwner,
    VolumeCopy, data_title, is_folder,
};
use api::state::State;
use scheduler::volumes::Observed;
use scheduler::volumes::backups::{current_copies, writers};
use std::collections::BTreeMap;

/// The volumes that are restored together, each with its new data.
pub type Parts = BTreeMap<String, RestoreData>;

/// The place to which a restore writes.
pub struct Target<'a> {
    pub state: &'a State,
    pub observed: &'a Observed<'a>,
    /// Volume that gets the data.
    pub name: &'a str,
    /// Volume that had the data. It differs from `name` with `--as`.
    pub origin: &'a str,
    /// Slot or host name of the copy that the user has named; empty for none.
    pub copy: &'a str,
    /// Node on which the restored copy has to be.
    pub node: Option<NodeId>,
    /// The copies on other nodes stay as they are.
    pub is_beside: bool,
    pub owner: RestoreOwner<'a>,
}

/// A copy of a volume that is in use.
#[derive(Clone)]
pub struct NamedCopy<'a> {
    /// Slot or host name; empty for a volume that can have only one copy.
    pub name: String,
    pub copy: &'a VolumeCopy,
}

/// The copy that a restore replaces.
pub struct Replaced {
    /// Name of the copy whose snapshots fit.
    pub copy: String,
    /// Absent if the volume has no copy.
    pub node: Option<NodeId>,
}

impl<'a> Target<'a> {
    /// Returns the target of a restore into the volume itself, on any node.
    pub fn new(state: &'a State, observed: &'a Observed<'a>, name: &'a str) -> Self {
        Self {
            state,
            observed,
            name,
            origin: name,
            copy: "",
            node: None,
            is_beside: false,
            owner: RestoreOwner::Itself,
        }
    }

    /// Refuses an invalid name. If the volume `is_new`, also refuses a name that exists.
    pub fn check_name(&self, is_new: bool) -> Result<(), Refusal> {
        let name = self.name;
        let mut problems = Vec::new();
        if is_new || !is_folder(name) {
            validate::object("volume", name, &mut problems);
        }
        if !problems.is_empty() {
            return Err(Refusal::invalid(problems.join("\n")));
        }
        let volume = self.observed.volumes.get(name);
        if is_new && volume.is_some_and(|volume| !volume.copies.is_empty()) {
            return Err(Refusal::taken(format!(
                "volume {name} exists already; give --as another name, or remove that volume first"
            )));
        }
        Ok(())
    }

    /// Returns the copies of a volume that this restore could replace.
    pub fn copies(&self, name: &str) -> Vec<NamedCopy<'a>> {
        let Some(volume) = self.observed.volumes.get(name) else {
            return Vec::new();
        };
        current_copies(self.observed, volume)
            .into_iter()
            .filter(|(_, copy)| !self.is_beside || Some(copy.node) == self.node)
            .map(|(name, copy)| NamedCopy { name, copy })
            .collect()
    }

    /// Returns the one of [`Self::copies`] that is on a node.
    pub fn copy_on(&self, name: &str, node: NodeId) -> Option<NamedCopy<'a>> {
        self.copies(name)
            .into_iter()
            .find(|named| named.copy.node == node)
    }

    pub fn is_down(&self, node: NodeId) -> bool {
        let node = self.state.nodes().get(&node);
        node.is_none_or(|node| node.status.state == NodeState::Down)
    }

    pub fn is_lost(&self, copy: &VolumeCopy) -> bool {
        copy.state == CopyState::Missing || self.is_down(copy.node)
    }

    /// Returns true if one service that isn't a job writes both volumes. Their files then fit together only at one instant.
    pub fn is_tied_to(&self, other: &str) -> bool {
        let demand = &self.observed.demand;
        if demand.services(self.origin).is_empty() && demand.services(other).is_empty() {
            // On a new cluster, nothing is replaced. After `stack rm`, only the slots are known.
            let is_absent = !is_folder(other) && self.copies(other).is_empty();
            return is_absent || self.shares_slot_with(other);
        }
        let other_writers = writers(self.observed, other);
        writers(self.observed, self.origin)
            .into_iter()
            .filter(|service| !service.spec.job)
            .any(|service| other_writers.iter().any(|writer| writer.id == service.id))
    }

    fn shares_slot_with(&self, other: &str) -> bool {
        let volumes = &self.observed.volumes;
        let both = volumes.get(self.origin).zip(volumes.get(other));
        both.is_some_and(|(own, other)| own.users.keys().any(|slot| other.users.contains_key(slot)))
    }

    /// Returns the copy that is replaced. `saved_copy` is the name of the copy in the snapshot, if one is chosen.
    pub fn replaced(&self, saved_copy: Option<&str>) -> Result<Replaced, Refusal> {
        let copies = self.copies(self.name);
        if copies.is_empty() {
            return Ok(Replaced {
                copy: self.copy.to_owned(),
                node: None,
            });
        }
        let on_node = copies
            .iter()
            .find(|named| Some(named.copy.node) == self.node);
        let meant = match &copies[..] {
            [only] if only.name.is_empty() || self.copy.is_empty() => Some(only),
            _ if !self.copy.is_empty() => find_copy(&copies, self.copy).or(on_node),
            _ => on_node
                .or_else(|| find_copy(&copies, saved_copy?))
                .or_else(|| self.only_lost(&copies)),
        };
        let Some(meant) = meant else {
            let names: Vec<&str> = copies.iter().map(|named| named.name.as_str()).collect();
            return Err(Refusal::first(format!(
                "{} has a copy with its own files for each of {}; choose one with --copy or --node",
                data_title(self.origin),
                names.join(", ")
            )));
        };

        if let Some(other) = on_node {
            self.check_separate(self.origin, meant, other)?;
        }
        let copy = if self.copy.is_empty() {
            &meant.name
        } else {
            self.copy
        };
        Ok(Replaced {
            copy: copy.to_owned(),
            node: Some(on_node.unwrap_or(meant).copy.node),
        })
    }

    fn only_lost<'c>(&self, copies: &'c [NamedCopy<'a>]) -> Option<&'c NamedCopy<'a>> {
        let mut lost = copies.iter().filter(|named| self.is_lost(named.copy));
        let first = lost.next()?;
        lost.next().is_none().then_some(first)
    }

    /// Returns the volumes of `parts` with their new restore, which replaces the copy on the node `from`.
    pub fn begin(
        &self,
        parts: &Parts,
        from: Option<NodeId>,
        notes: &mut Vec<Message>,
        ids: &mut dyn FnMut() -> u128,
    ) -> Result<Vec<ClusterVolume>, Refusal> {
        let to = placement::node(self, parts, from, notes)?;
        let id = CopyId(ids());
        let mut volumes = Vec::new();
        for (name, data) in parts {
            let mut volume = self.idle_volume(name, &to)?;
            let mut restore = data.begin(id, CopyId(ids()), to.id, self.owner);
            restore.from = self.replaced_node(name, from, to.id)?;
            volume.last_restore = Some(restore);
            volumes.push(volume);
        }
        Ok(volumes)
    }

    /// Returns the node on which one of the restored volumes loses its copy.
    fn replaced_node(
        &self,
        name: &str,
        from: Option<NodeId>,
        to: NodeId,
    ) -> Result<Option<NodeId>, Refusal> {
        if let [only] = &self.copies(name)[..] {
            return Ok(Some(only.copy.node));
        }
        let on_source = from.and_then(|from| self.copy_on(name, from));
        let on_target = self.copy_on(name, to);
        if let Some((meant, other)) = on_source.as_ref().zip(on_target.as_ref()) {
            self.check_separate(name, meant, other)?;
        }
        Ok(on_target.or(on_source).map(|named| named.copy.node))
    }

    /// Refuses to restore the copy `meant` of a volume on the node of an `other` one: its slots must not take over that copy.
    fn check_separate(
        &self,
        name: &str,
        meant: &NamedCopy<'_>,
        other: &NamedCopy<'_>,
    ) -> Result<(), Refusal> {
        let volume = self.observed.volumes.get(name);
        let has_slots =
            volume.is_some_and(|volume| volume.slots_on(meant.copy.node).next().is_some());
        if other.name == meant.name || !has_slots {
            return Ok(());
        }
        let part = if name == self.origin {
            String::new()
        } else {
            format!("{} is restored too, but ", data_title(name))
        };
        Err(Refusal::first(format!(
            "{part}node {} has the copy of {}, and can't have that of {} too; choose another node",
            other.copy.hostname, other.name, meant.name
        )))
    }

    /// Returns a volume that nothing else is changing.
    fn idle_volume(&self, name: &str, to: &Node) -> Result<ClusterVolume, Refusal> {
        volumes::refuse_plugin(self.state, name)?;
        let Some(volume) = self.observed.volumes.get(name) else {
            return Ok(ClusterVolume {
                name: name.to_owned(),
                ..ClusterVolume::default()
            });
        };
        let there = volume.copy_on(to.id);
        let problem = if volume.moving().is_some() {
            message!("is moving"; "{command} ends that" => volume_move_cancel(&name))
        } else if volume.restoring().is_some() {
            message!("is being restored"; "{command} ends that" => volume_restore_cancel(&name))
        } else if there.is_some_and(|copy| copy.state.is_transient()) {
            let node = lookup::name(to);
            message!("has an earlier copy on node {node}, which is being cleared away"; "try again")
        } else {
            return Ok(volume.clone());
        };
        Err(Refusal::first(
            problem.after(format_args!("{} ", data_title(name))),
        ))
    }
}

fn find_copy<'c, 'a>(copies: &'c [NamedCopy<'a>], name: &str) -> Option<&'c NamedCopy<'a>> {
    copies.iter().find(|named| named.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::model::{MountSource, ServiceMode};
    use api::state::Op;
    use scheduler::volumes::observe;

    #[test]
    fn a_volume_that_comes_along_does_not_replace_the_copy_of_another_replica() {
        let mut service = testing::service(1, "db");
        service.spec.mode = ServiceMode::Replicated { replicas: 2 };
        let mount = testing::mount(MountSource::Volume("logs".into()));
        service.spec.template.container.mounts.push(mount);
        let mut state = testing::two_nodes();
        testing::apply(&mut state, vec![Op::CreateService(Box::new(service))]);
        testing::running(&mut state, 1, 1, 1, 1);
        testing::running(&mut state, 2, 1, 2, 2);

        let observed = observe(&state);
        let target = Target::new(&state, &observed, "data");
        let replaced = |to| target.replaced_node("logs", Some(NodeId(1)), NodeId(to));
        assert_eq!(replaced(1), Ok(Some(NodeId(1))));
        assert_eq!(replaced(3), Ok(Some(NodeId(1))));
        let refusal = replaced(2).unwrap_err().to_string();
        assert!(refusal.starts_with("volume logs is restored too, but node "));
        assert!(refusal.contains("has the copy of db.2, and can't have that of db.1 too"));
    }
}
