//! The steps that fill the bin and restore from it. Services must get the restored data.

use super::User;
use crate::edits::checks::mounts_of;
use crate::edits::cluster::{Cluster, Container};
use crate::edits::{Checked, fault};
use api::model::{aside_origin, bin_origin, split_slot, unnamed_slot};
use api::proto::RestoreVolumeRequest;
use api::state::Op;
use api::wire::Marked;
use planner::restore::put_back::begin as begin_put_back;
use std::collections::{BTreeMap, BTreeSet};

impl User {
    pub(super) fn remove_volumes(&mut self, stack: &str) -> Checked<bool> {
        let Cluster {
            state,
            disks,
            containers,
            now,
            ..
        } = &mut self.cluster;
        let names = state.volumes().values().map(|volume| &volume.name);
        let unused = Vec::from_iter(names.filter(|name| {
            let mut mounts = containers.values().flat_map(|own| &own.mounts);
            name.starts_with(stack)
                && aside_origin(name).is_none()
                && mounts_of(state, name).next().is_none()
                && mounts.all(|mount| mount.source.as_ref() != Some(name))
        }));
        for name in &unused {
            for token in disks
                .values_mut()
                .filter_map(|disk| disk.remove(name, *now))
            {
                self.data.remove(token);
            }
        }
        let is_done = !unused.is_empty();
        self.cluster.describe()?;
        self.cluster.settle().map(|()| is_done)
    }

    pub(super) fn undelete(&mut self, stack: &str) -> Checked<bool> {
        let disks = self.cluster.disks.clone();
        let mut all = BTreeSet::from_iter(disks.iter().flat_map(|(node, disk)| {
            let own = disk.bin.iter().filter(|(name, _)| name.starts_with(stack));
            own.filter_map(move |(name, token)| Some((bin_origin(name)?, (name, node, *token))))
        }));
        for (origin, (name, node, _)) in BTreeMap::from_iter(all.clone()) {
            // One restore brings back the volumes that belong together.
            if self.undeleted.contains_key(origin) {
                continue;
            }
            let request = RestoreVolumeRequest {
                name: name.clone(),
                node: node.to_string(),
                ..RestoreVolumeRequest::default()
            };
            let Cluster { state, random, .. } = &mut self.cluster;
            let planned = begin_put_back(state, &request, &mut || random.id());
            let is_accepted =
                self.change(planned.map(|plan| (plan.ops, plan.notes.wire_text())))?;
            let taken = all.extract_if(.., |(_, (name, node, _))| {
                !self.cluster.disks[*node].bin.contains_key(*name)
            });
            for (origin, (.., token)) in taken {
                self.undeleted.insert(origin.into(), Some(token));
            }
            if is_accepted && !self.undeleted.contains_key(origin) {
                return fault(
                    "a restore from the bin ends",
                    format!("{name} is still there"),
                );
            }
            // The command restarts the service of an anonymous volume.
            if let Some(slot) = unnamed_slot(origin).filter(|_| is_accepted) {
                self.by_hand(split_slot(slot).0, |_, service| {
                    let mut spec = Box::new(service.spec.clone());
                    spec.template.force += 1;
                    Ok(vec![Op::UpdateService {
                        id: service.id,
                        spec,
                        vips: service.vips.clone(),
                        at_revision: service.meta.revision,
                        update: None,
                    }])
                })?;
            }
        }
        self.data.restore(&self.cluster, &self.undeleted);
        Ok(!self.undeleted.is_empty())
    }

    /// Checks that one of the containers with a restored volume has its data, unless a line has said otherwise.
    pub(super) fn check_undeleted(&mut self) -> Checked {
        for (name, token) in &self.undeleted {
            let mounts = Vec::from_iter(self.cluster.containers.values().filter_map(|own| {
                let mut mounts = own.mounts.iter();
                Some((
                    own,
                    mounts.find(|mount| mount.name(&own.service, own.slot) == *name)?,
                ))
            }));
            let is_held_elsewhere = |own: &Container| {
                let spec = &self.cluster.state.services()[&own.service_id].spec;
                let of_slot = self
                    .undeleted
                    .keys()
                    .filter(|other| unnamed_slot(other) == unnamed_slot(name));
                !self.cluster.disks[&own.node]
                    .tokens()
                    .any(|own| Some(own) == *token)
                    && (!spec.template.placement.constraints.is_empty()
                        || own.mounts.iter().any(|mount| mount.source.is_some())
                        || of_slot.count() > 1)
            };
            let is_for_waiting_replica = self.told.says(0, name, &["start without the data"])
                && mounts.iter().all(|(own, _)| {
                    !self
                        .cluster
                        .has_converged(&self.cluster.state.services()[&own.service_id])
                });
            if mounts.iter().any(|(_, mount)| mount.token == *token) {
                self.counts
                    .add("check: a service got its data from the bin");
            } else if mounts
                .iter()
                .any(|(own, mount)| mount.source.is_none() && is_held_elsewhere(own))
            {
                self.counts
                    .add("exception: a restored anonymous volume waited for a replica on its node");
            } else if !mounts.is_empty()
                && !self.told.says(0, name, &["its tasks go on using"])
                && !is_for_waiting_replica
            {
                return fault(
                    "services get their data from the bin",
                    format!("{name} has other data"),
                );
            }
        }
        Ok(())
    }
}
