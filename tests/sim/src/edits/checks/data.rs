//! No data goes without a word: a service gets other data, or data is unmounted or deleted, only after a line has named it.

use super::mounts_of;
use crate::edits::cluster::Cluster;
use crate::edits::disk::{Mounted, Token};
use crate::edits::transcript::Transcript;
use crate::edits::{Checked, Counts, fault};
use api::model::{NodeId, ServiceId, data_title, is_folder};
use std::collections::{BTreeMap, BTreeSet};

const CHECK: &str = "no data goes without a word";
/// Phrases that announce that a service loses data.
const NOTICES: &[&str] = &[
    "stays in",
    "stays on",
    "are set aside",
    "are deleted",
    "starts without",
];

/// Data that a slot has written.
struct Held {
    service: String,
    mount: Mounted,
    node: NodeId,
    /// Other containers have another copy of the same volume or folder.
    has_siblings: bool,
    /// Position in the transcript. A change may take effect long after its lines, so these count until the service converges.
    since: usize,
}

/// The data that each service should have.
#[derive(Default)]
pub struct Expected {
    /// By service, slot and path.
    held: BTreeMap<(ServiceId, u32, String), Held>,
    /// Service, path and position in the transcript at which each piece of data was first written.
    written: BTreeMap<Token, (String, String, usize)>,
    /// Position in the transcript at which each service had last converged.
    converged: BTreeMap<ServiceId, usize>,
}

impl Expected {
    /// Gives up the volumes without a name of a lost node. Their slots continue elsewhere, as `doctor` says.
    pub fn lose(&mut self, cluster: &Cluster, node: NodeId, counts: &mut Counts) {
        // A user may have copied a folder to another node for this moment, and no node can tell that from other files there.
        let has_gone_over = |it: &Held| {
            let mut own = cluster
                .containers_of(&it.service)
                .filter(|own| own.node != node);
            it.node == node
                && it.mount.source.as_deref().is_some_and(is_folder)
                && own.next().is_some()
        };
        for _ in self.held.extract_if(.., |_, it| has_gone_over(it)) {
            counts.add(
                "exception: after the loss of its node, a service took the same folder on another",
            );
        }
        (self.held).retain(|_, it| it.node != node || it.mount.source.is_some());
    }

    pub fn check(&mut self, cluster: &Cluster, told: &Transcript, counts: &mut Counts) -> Checked {
        self.check_deleted(cluster, told, counts)?;
        for (key, held) in std::mem::take(&mut self.held) {
            let (service, (id, slot, path)) = (&held.service, &key);
            let fate = fate(cluster, (*id, *slot), &held);
            let event = match fate {
                Fate::Open => {
                    self.held.insert(key, held);
                    continue;
                }
                Fate::Kept => continue,
                Fate::Replaced => "check: replaced data was named",
                Fate::Unmounted if held.mount.source.is_some() => "check: unmounted data was named",
                Fate::Unmounted => "check: data without a name that was left behind was named",
            };
            let is_said = match &held.mount.source {
                Some(name) => told.says(held.since, name, NOTICES),
                None => told.says_unnamed(held.since, (service, path), NOTICES),
            };
            if !is_said && has_left_with_image(cluster, (service, *slot), &held) {
                counts
                    .add("exception: a new image lacked a volume, and the node set its data aside");
                continue;
            }
            if !is_said {
                let source = held.mount.source.as_deref();
                let title = source.map_or("an anonymous volume".into(), data_title);
                let text = format!("{service}.{slot} had {title} at {path}, which is now {fate:?}");
                return fault(CHECK, text);
            }
            counts.add(event);
        }
        self.note(cluster, told.end());
        Ok(())
    }

    fn check_deleted(
        &mut self,
        cluster: &Cluster,
        told: &Transcript,
        counts: &mut Counts,
    ) -> Checked {
        let exist = BTreeSet::from_iter(cluster.disks.values().flat_map(|it| it.tokens()));
        for (_, (service, path, since)) in self.written.extract_if(.., |it, _| !exist.contains(it))
        {
            if !told.says_unnamed(since, (&service, &path), &["are deleted"]) {
                return fault(CHECK, format!("the data of {service} at {path} is deleted"));
            }
            counts.add("check: deleted data was named");
        }
        Ok(())
    }

    fn note(&mut self, cluster: &Cluster, since: usize) {
        let services = cluster.state.services().values();
        (self.converged).extend(
            services
                .filter(|it| cluster.has_converged(it))
                .map(|it| (it.id, since)),
        );
        for container in cluster.containers.values() {
            for mount in container.mounts.iter().filter(|it| it.writes) {
                let (service, path) = (container.service.clone(), mount.path.clone());
                if let Some(token) = mount.token {
                    (self.written.entry(token)).or_insert((service.clone(), path.clone(), since));
                }
                let key = (container.service_id, container.slot, path);
                // A service that is leaving may start anew after the loss of a node. The lines about its removal still count.
                let is_leaving = cluster
                    .state
                    .services()
                    .get(&key.0)
                    .is_some_and(|it| !cluster.state.stays(it));
                let first = self
                    .converged
                    .get(&key.0)
                    .filter(|_| is_leaving)
                    .map_or(since, |it| *it);
                let since = self.held.get(&key).map_or(first, |it| it.since);
                let mut all = cluster.containers.values().flat_map(|it| &it.mounts);
                let held = Held {
                    has_siblings: all
                        .any(|it| it.source == mount.source && it.token != mount.token),
                    service,
                    mount: mount.clone(),
                    node: container.node,
                    since,
                };
                self.held.insert(key, held);
            }
        }
    }
}

/// Returns true if a slot's new image lacks the volume of the old one, and the node has set its data aside. No line can announce
/// that, because only nodes read the volumes of an image.
fn has_left_with_image(cluster: &Cluster, (name, slot): (&str, u32), held: &Held) -> bool {
    let container = cluster.containers_of(name).find(|it| it.slot == slot);
    held.mount.is_of_image
        && container.is_some_and(|it| it.mounts.iter().all(|it| it.path != held.mount.path))
        && cluster.disks[&held.node].has_aside(held.mount.token)
}

#[derive(Debug, Clone, Copy)]
enum Fate {
    /// The data is in use, or the user has scaled its slot away.
    Kept,
    /// A change has not taken its whole effect yet.
    Open,
    Replaced,
    Unmounted,
}

fn fate(cluster: &Cluster, (id, slot): (ServiceId, u32), held: &Held) -> Fate {
    let (state, token) = (&cluster.state, held.mount.token);
    let (name, service) = (&held.service, state.services().get(&id));
    let has_converged = service.is_some_and(|it| cluster.has_converged(it));
    let mut own = cluster.containers_of(name);
    if let Some(container) = own.find(|it| (it.service_id, it.slot) == (id, slot)) {
        return match container.mounts.iter().any(|it| it.token == token) {
            true if has_converged => Fate::Kept,
            true => Fate::Open,
            false => Fate::Replaced,
        };
    }
    if service.is_some() {
        return match has_converged && cluster.runs(name) {
            true => Fate::Kept,
            false => Fate::Open,
        };
    }
    let Some(source) = &held.mount.source else {
        return Fate::Unmounted;
    };
    let mut mounts = cluster.containers.values().flat_map(|it| &it.mounts);
    if mounts.any(|it| it.token == token && it.source.as_ref() == Some(source)) {
        return Fate::Kept;
    }
    let mut mounts = cluster.containers.values().flat_map(|it| &it.mounts);
    match mounts.find(|it| it.source.as_ref() == Some(source)) {
        // Replicas have had separate copies, and the successor has one of them.
        Some(_) if held.has_siblings => Fate::Kept,
        Some(_) => Fate::Replaced,
        None if mounts_of(state, source).next().is_some() => Fate::Open,
        None => Fate::Unmounted,
    }
}
