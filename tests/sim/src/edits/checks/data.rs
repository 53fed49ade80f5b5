//! No data goes without consent: a service gets other data only after the user has accepted that. Data that no service mounts any
//! more stays on its node, and anonymous volumes are set aside or deleted with their service, so there a line suffices.

use super::mounts_of;
use crate::edits::cluster::Cluster;
use crate::edits::disk::{Mounted, Token};
use crate::edits::transcript::Transcript;
use crate::edits::{Checked, Counts, fault};
use api::model::{NodeId, ServiceId, data_title};
use std::collections::{BTreeMap, BTreeSet};

const CHECK: &str = "no data goes without consent";
/// Phrases that announce that a service loses data.
const NOTICES: &[&str] = &[
    "stays in",
    "stays on",
    "are set aside",
    "are deleted",
    "starts without",
    "may start without",
];

/// Phrases about anonymous volumes that count without consent. The last one comes from a restore on another node.
const NOTICES_WITHOUT_CONSENT: &[&str] = &[
    "are set aside",
    "are deleted",
    "starts without its other anonymous volumes",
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
    /// Accepts the data of a snapshot or of the bin in the slots that have got it from a restore.
    pub fn restore(&mut self, cluster: &Cluster, saved: &BTreeMap<String, Option<Token>>) {
        self.held.retain(|(_, slot, _), held| {
            let token = saved.get(&held.mount.name(&held.service, *slot));
            let mut own = cluster
                .containers_of(&held.service)
                .filter(|own| own.slot == *slot);
            !token.is_some_and(|token| {
                own.all(|own| own.mounts.iter().any(|mount| mount.token == *token))
            })
        });
    }

    /// Accepts the loss of data that the user has removed by its name.
    pub fn remove(&mut self, token: Token) {
        self.written.remove(&token);
    }

    /// Gives up the volumes without a name of a lost or drained node. Their slots continue elsewhere, as `doctor` and the plan of
    /// the drain say.
    pub fn lose(&mut self, node: NodeId) {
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
                Fate::Bypassed => "check: data that an image has left was named",
                Fate::Replaced => "check: replaced data was named",
                Fate::Unmounted if held.mount.source.is_some() => "check: unmounted data was named",
                Fate::Unmounted => "check: data without a name that was left behind was named",
            };
            let is_said = match (&held.mount.source, fate) {
                (Some(name), Fate::Unmounted) => told.says(held.since, name, NOTICES),
                (Some(name), _) => told.consent().says(held.since, name, NOTICES),
                (None, _) => {
                    let place = (service.as_str(), path.as_str());
                    told.says_unnamed(held.since, place, NOTICES_WITHOUT_CONSENT)
                        || told.consent().says_unnamed(held.since, place, NOTICES)
                }
            };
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
                // A task may start anew after a restore or the loss of a node, while a change or a removal of its service still waits.
                // The lines about that change still count.
                let awaits_change = cluster.state.services().get(&key.0).is_some_and(|service| {
                    !cluster.state.stays(service) || !cluster.has_converged(service)
                });
                let first = match self.converged.get(&key.0) {
                    Some(position) if awaits_change => *position,
                    _ => since,
                };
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

#[derive(Debug, Clone, Copy)]
enum Fate {
    /// The data is in use, or the user has scaled its slot away.
    Kept,
    /// A change has not taken its whole effect yet.
    Open,
    Replaced,
    /// The data is still mounted, and the program writes to a new anonymous volume instead.
    Bypassed,
    Unmounted,
}

fn fate(cluster: &Cluster, (id, slot): (ServiceId, u32), held: &Held) -> Fate {
    let (state, token) = (&cluster.state, held.mount.token);
    let (name, service) = (&held.service, state.services().get(&id));
    let has_converged = service.is_some_and(|it| cluster.has_converged(it));
    let mut own = cluster.containers_of(name);
    if let Some(container) = own.find(|it| (it.service_id, it.slot) == (id, slot)) {
        let is_new = |mount: &Mounted| {
            mount.is_of_image && mount.source.is_none() && mount.path != held.mount.path
        };
        return match container.mounts.iter().any(|it| it.token == token) {
            true if held.mount.is_of_image && container.mounts.iter().any(is_new) => Fate::Bypassed,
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
