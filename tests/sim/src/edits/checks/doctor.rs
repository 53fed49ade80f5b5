//! The loss of a node has the consequences that `doctor` has printed for it.

use crate::edits::cluster::{Cluster, Container, is_up};
use crate::edits::disk::Mounted;
use crate::edits::transcript::names;
use crate::edits::{Checked, Counts, fault};
use api::model::{Failover, NodeId, NodeState, data_title};
use planner::findings::losses::of_nodes as losses;
use scheduler::volumes::observe;
use scheduler::volumes::standby::Set;
use scheduler::volumes::standby::promote::Request;

const CHECK: &str = "a lost node costs what doctor says";

/// The note about a node. Empty if there is none.
#[derive(Default)]
struct Note {
    cause: String,
    cure: String,
}

impl Note {
    /// Returns true if a clause with a phrase has an object, or may have it among those that it only counts.
    fn lists(&self, phrase: &str, object: &str) -> bool {
        let mut clauses = self.cause.split("; ").filter(|it| it.contains(phrase));
        clauses.any(|it| names(it, object) || it.contains(" more "))
    }

    fn stops(&self, service: &str) -> bool {
        self.lists(" stop", service)
    }

    fn broken<T>(&self, text: &str) -> Checked<T> {
        let Self { cause, cure } = self;
        fault(
            CHECK,
            format!("{text}, and doctor had said {cause:?} with the cure {cure:?}"),
        )
    }
}

/// Loses a node, and compares the consequences with the note about it.
pub fn lose(cluster: &mut Cluster, node: NodeId, counts: &mut Counts) -> Checked {
    let hostname = &cluster.state.nodes()[&node].description.hostname;
    let findings = losses(&cluster.state, cluster.now);
    // The managers make the services of a standby exclusive, so only a task of an earlier configuration may lack that.
    let lax = findings
        .iter()
        .find(|it| it.cure.contains("isn't exclusive"));
    if let Some(finding) = lax.filter(|_| cluster.is_steady()) {
        return fault(
            "the services of a standby are exclusive",
            finding.cure.clone(),
        );
    }
    let mut findings = findings.into_iter();
    let note = findings
        .find(|it| it.object.name == *hostname)
        .map(|it| Note {
            cause: it.cause,
            cure: it.cure,
        });
    let (note, before) = (note.unwrap_or_default(), cluster.clone());
    cluster.set_node(node, NodeState::Down)?;
    for container in before.containers.values() {
        let name = &container.service;
        match (note.stops(name), cluster.runs(name)) {
            // The loss has let its successor start, so the release has worked.
            (false, false)
                if !before
                    .state
                    .services()
                    .get(&container.service_id)
                    .is_some_and(|it| before.state.stays(it))
                    && !cluster.state.services().contains_key(&container.service_id) =>
            {
                counts.add("exception: a removed service went during the loss of a node")
            }
            (false, false) => return note.broken(&format!("service {name} stays down")),
            (false, true) if container.node == node => counts.add("check: a service continued"),
            _ => {}
        }
        let service = before.state.service_by_name(name);
        // The note is about the data of the present configurations.
        if container.node == node && service.is_some_and(|it| before.has_converged(it)) {
            for mount in container.mounts.iter().filter(|it| it.writes) {
                check_data(cluster, (container, mount), &note, counts)?;
            }
        }
    }
    Ok(())
}

fn check_data(
    cluster: &Cluster,
    (container, mount): (&Container, &Mounted),
    note: &Note,
    counts: &mut Counts,
) -> Checked {
    let (service, path) = (&container.service, &mount.path);
    let title =
        (mount.source.as_deref()).map_or(format!("{path} of service {service}"), data_title);
    let is_in_use = |cluster: &Cluster| {
        let mut mounts = cluster.containers_of(service).flat_map(|it| &it.mounts);
        mounts.any(|it| it.token == mount.token)
    };
    if note.lists("all data", &title) {
        return Ok(());
    }
    if note.lists("since the backup", &title) {
        counts.add("check: a promised backup existed");
        return match mount.token.is_some_and(|it| cluster.saved.contains(&it)) {
            true => Ok(()),
            false => note.broken(&format!("{title} has no backup")),
        };
    }
    let Some(name) = mount
        .source
        .as_ref()
        .filter(|_| note.lists(" of changes", &title))
    else {
        return note.broken(&format!("{title} is lost"));
    };
    if is_in_use(cluster) {
        counts.add("check: a promised failover happened");
        return Ok(());
    }
    if !note.stops(service) && !cluster.runs(service) {
        return note.broken(&format!("service {service} doesn't get {title}"));
    }
    if note.cure.contains(&format!("{title} can't fail over")) {
        let up = cluster
            .disks
            .iter()
            .filter(|(id, _)| is_up(&cluster.state, **id));
        let mut standbys = up.filter_map(|(_, disk)| disk.standbys.get(name));
        counts.add("check: a standby that can't fail over had the data");
        return match standbys.any(|it| it.of.token == mount.token) || is_promoted(cluster, name) {
            true => Ok(()),
            false => note.broken(&format!("{title} has no standby")),
        };
    }
    if !note.stops(service) && !note.cure.contains("volume promote") {
        return note.broken(&format!("service {service} continues without {title}"));
    }
    let (mut trial, observed) = (cluster.clone(), observe(&cluster.state));
    let request = Request {
        failover: Failover::Manual,
        ..Request::AUTOMATIC
    };
    let promoted = match Set::of(&cluster.state, &observed, &observed.volumes[name]) {
        Ok(set) => trial.promote(&set, request)?,
        Err(reason) => Err(reason.to_string()),
    };
    trial.settle()?;
    counts.add("check: a promised promotion by hand worked");
    match is_in_use(&trial) {
        true => Ok(()),
        false => note.broken(&format!(
            "service {service} lacks {title} after `volume promote` ({promoted:?})"
        )),
    }
}

fn is_promoted(cluster: &Cluster, name: &str) -> bool {
    let volume = cluster.state.volumes().get(name);
    let last = volume.and_then(|it| it.last_move.as_ref());
    last.is_some_and(|it| is_up(&cluster.state, it.to))
}
