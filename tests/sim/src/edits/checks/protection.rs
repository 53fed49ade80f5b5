//! No backup or standby of written data ends without consent. Both are observed by their effect in one night.

use super::mounts_of;
use crate::edits::cluster::{Cluster, Container};
use crate::edits::file::{File, Policy};
use crate::edits::jobs::{Copies, Night};
use crate::edits::transcript::Transcript;
use crate::edits::{Checked, Counts, fault};
use api::model::{Availability, NodeId, is_folder};
use std::collections::{BTreeMap, BTreeSet};

/// Phrase of the warning that a declared standby has no copy for now.
pub const STANDBY_WAITS: &str = "gets no standby copy while";

/// Backups or standbys.
struct Kind {
    check: &'static str,
    /// Phrases that announce the end for data that is still written.
    ends: &'static [&'static str],
    /// Phrase that announces the end for data that no service mounts.
    pauses: &'static str,
    /// Phrases of warnings that a declared policy has no effect for now. They count without consent.
    waits: &'static [&'static str],
    is_in: fn(&Policy) -> bool,
    /// Names of the counts for protection that has ended, and that has returned with its volume.
    counts: [&'static str; 2],
}

const BACKUP: Kind = Kind {
    check: "no backup ends without consent",
    ends: &["no more backups", "leaves out"],
    pauses: "without further backups",
    waits: &[],
    is_in: |it| it.backup.is_some(),
    counts: [
        "check: the end of backups was named",
        "check: backups returned with their volume",
    ],
};
const STANDBY: Kind = Kind {
    check: "no standby ends without consent",
    ends: &[
        "loses its standby",
        "can no longer fail over",
        "gets no standby copy",
    ],
    pauses: "without further",
    waits: &[STANDBY_WAITS],
    is_in: |it| it.standby.is_some(),
    counts: [
        "check: the end of a standby was named",
        "check: a standby returned with its volume",
    ],
};

/// Protection that a volume had when it was last written.
struct Had {
    /// Position in the transcript from which lines count.
    since: usize,
    /// No service has written the volume for a while.
    was_idle: bool,
    /// Nodes of the protected copies.
    nodes: BTreeSet<NodeId>,
}

/// The protection that each volume should have.
#[derive(Default)]
pub struct Expected {
    had: [BTreeMap<String, Had>; 2],
    /// The keys of each volume in the last deployed file that had the volume.
    declared: BTreeMap<String, Policy>,
}

impl Expected {
    pub fn note_deploy(&mut self, file: &File) {
        self.declared.extend(file.volumes.clone());
    }

    /// Gives up the standbys of volumes that have failed over to a service with constraints, which may exclude all other nodes.
    pub fn lose(&mut self, cluster: &Cluster, node: NodeId) {
        let is_pinned_to = |to: NodeId| {
            let mut services = cluster.state.services().values();
            services.any(|service| {
                let mut own = cluster.containers_of(&service.spec.name).peekable();
                !service.spec.template.placement.constraints.is_empty()
                    && (own.peek().is_none() || own.any(|it| it.node == to))
            })
        };
        let [_, standbys] = &mut self.had;
        standbys.retain(|name, _| {
            let volume = cluster.state.volumes().get(name.as_str());
            let last = volume.and_then(|it| it.last_move.as_ref());
            !last.is_some_and(|it| it.from == node && is_pinned_to(it.to))
        });
    }

    pub fn check(
        &mut self,
        (cluster, night): (&Cluster, &Night),
        told: &Transcript,
        counts: &mut Counts,
    ) -> Checked {
        let (written, is_steady) = (written(cluster), cluster.is_steady());
        let kinds = [(BACKUP, &night.backups), (STANDBY, &night.standbys)];
        for ((kind, copies), all) in kinds.into_iter().zip(&mut self.had) {
            for (name, had) in all
                .iter_mut()
                .filter(|(it, _)| !written.contains_key(it.as_str()))
            {
                had.was_idle |= mounts_of(&cluster.state, name).all(|it| it.read_only);
            }
            for (name, nodes) in &written {
                let is_declared = self.declared.get(*name).is_some_and(kind.is_in);
                // Only its own policy returns with a volume.
                let had = all.remove(*name).filter(|it| is_declared || !it.was_idle);
                if covers(copies, name, nodes) {
                    if had.as_ref().is_some_and(|it| it.was_idle) {
                        counts.add(kind.counts[1]);
                    }
                    let since = had.filter(|_| !is_steady).map_or(told.end(), |it| it.since);
                    let was_idle = false;
                    all.insert(
                        (*name).to_owned(),
                        Had {
                            since,
                            was_idle,
                            nodes: nodes.clone(),
                        },
                    );
                } else if let Some(had) = had {
                    let Had {
                        since, was_idle, ..
                    } = had;
                    let is_split = told.says(since, name, &["separate cop"]);
                    if !is_declared && is_split && covers_earlier(copies, name, &had.nodes, nodes) {
                        counts.add("check: a new replica's separate copy was named");
                        all.insert((*name).to_owned(), had);
                        continue;
                    }
                    let is_paused = !was_idle && told.says(since, name, &[kind.pauses]);
                    let is_waiting = told.says(since, name, kind.waits);
                    if !is_paused && !is_waiting && !told.consent().says(since, name, kind.ends) {
                        return fault(kind.check, format!("volume {name} is written without it"));
                    }
                    counts.add(kind.counts[0]);
                }
            }
        }
        Ok(())
    }
}

/// Returns the volumes and folders that containers write, each with their nodes.
fn written(cluster: &Cluster) -> BTreeMap<&str, BTreeSet<NodeId>> {
    let mut written = BTreeMap::<_, BTreeSet<_>>::new();
    for container in cluster.containers.values() {
        let mounts = container.mounts.iter().filter(|it| it.writes);
        for name in mounts.filter_map(|it| it.source.as_deref()) {
            written.entry(name).or_default().insert(container.node);
        }
    }
    written
}

/// Returns the written volumes that have a standby copy, each with `true` if a node with one could run its containers.
pub fn failovers(cluster: &Cluster) -> BTreeMap<String, bool> {
    let (state, mut found) = (&cluster.state, BTreeMap::new());
    for name in written(cluster).into_keys() {
        let users = linked(cluster, name);
        let homes = BTreeSet::from_iter(users.iter().map(|own| own.node));
        if homes.len() > 1 {
            continue;
        }
        let others = state
            .nodes()
            .values()
            .filter(|node| !homes.contains(&node.id));
        for node in others.filter(|node| cluster.disks[&node.id].standbys.contains_key(name)) {
            *found.entry(name.to_owned()).or_default() |= node.spec.availability
                == Availability::Active
                && users.iter().all(|own| {
                    scheduler::meets_constraints(node, &state.services()[&own.service_id])
                });
        }
    }
    found
}

/// Returns the containers that share named volumes with those of a volume, directly or through others. They fail over together.
fn linked<'c>(cluster: &'c Cluster, name: &'c str) -> Vec<&'c Container> {
    let volumes = |own: &'c Container| {
        own.mounts
            .iter()
            .filter_map(|mount| mount.source.as_deref())
            .filter(|source| !is_folder(source))
    };
    let (mut others, mut open, mut found) = (
        Vec::from_iter(cluster.containers.values()),
        vec![name],
        Vec::new(),
    );
    while let Some(name) = open.pop() {
        for own in others.extract_if(.., |own| volumes(own).any(|volume| volume == name)) {
            open.extend(volumes(own));
            found.push(own);
        }
    }
    found
}

fn covers(copies: &Copies, name: &str, nodes: &BTreeSet<NodeId>) -> bool {
    nodes
        .iter()
        .all(|it| copies.contains(&(name.to_owned(), *it)))
}

/// Returns true if the copies that were protected on the `earlier` nodes still are. A restore may have taken one to another node.
fn covers_earlier(
    copies: &Copies,
    name: &str,
    earlier: &BTreeSet<NodeId>,
    nodes: &BTreeSet<NodeId>,
) -> bool {
    let has_copy = |node: &NodeId| copies.contains(&(name.to_owned(), *node));
    nodes.iter().any(has_copy) && earlier.intersection(nodes).all(has_copy)
}
