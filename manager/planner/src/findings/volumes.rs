//! Volumes as objects of findings, and the findings about their copies.

use super::acknowledged;
use api::model::{
    Command, CopyState, Cure, Finding, FindingKind, Severity, Subject, SubjectKind, Timestamp,
    aside_origin, data_title, is_folder,
};
use api::state::State;
use scheduler::volumes::standby::Set;
use scheduler::volumes::{Observed, hidden_data, observe};
use std::collections::BTreeMap;

/// The volumes of a state, observed once for all rules.
pub struct Volumes<'a> {
    pub state: &'a State,
    pub observed: Observed<'a>,
    /// Stack that declares each volume.
    owners: BTreeMap<&'a str, &'a str>,
}

impl<'a> Volumes<'a> {
    pub fn of(state: &'a State) -> Self {
        let mut owners = BTreeMap::new();
        for stack in state.stacks().values() {
            for name in stack.policies.keys().chain(&stack.volumes) {
                owners.insert(name.as_str(), stack.name.as_str());
            }
        }
        Self {
            state,
            observed: observe(state),
            owners,
        }
    }

    /// Returns a volume with the stack of its services, or else with the stack that declares it. A volume that several
    /// stacks use belongs to none, because its findings may name the services of each.
    pub fn subject(&self, name: &str) -> Subject {
        let services = self.observed.demand.services(name).iter();
        let mut stacks = services.map(|service| service.spec.stack.as_deref());
        let stack = match stacks.next() {
            Some(first) => first.filter(|_| stacks.all(|other| other == first)),
            None => self.owners.get(name).copied(),
        };
        Subject::named(SubjectKind::Volume, name, stack)
    }
}

/// Returns the findings about missing and unused copies.
pub fn findings(volumes: &Volumes<'_>, now: Timestamp) -> Vec<Finding> {
    let (state, observed) = (volumes.state, &volumes.observed);
    let mut found = Vec::new();
    for volume in observed.volumes.values() {
        let (name, title) = (&volume.name, data_title(&volume.name));
        for copy in &volume.copies {
            let node = &copy.hostname;
            // A node that is down can neither export nor remove its copy.
            let is_unused = || {
                !is_folder(name)
                    && super::down_node(state, copy.node).is_none()
                    && copy.state != CopyState::Missing
                    && !copy.state.is_transient()
                    && volume.is_stale(copy.node)
                    && !acknowledged::is_kept(state, copy.node, name)
                    && observed.demand.users(volume, copy).is_empty()
            };
            let hidden = || {
                let users = observed.demand.users(volume, copy);
                hidden_data(state, users, copy.node).filter(|_| !is_folder(name))
            };
            // The warnings about standbys name such a loss.
            let has_standby =
                || !volume.standbys.is_empty() && Set::of(state, observed, volume).is_ok();
            if copy.state == CopyState::Missing && !has_standby() {
                found.push(super::recovery::lost(volumes, volume, copy, now));
            } else if let Some(hidden) = hidden() {
                let object = volumes.subject(name);
                found.push(object.finding_of(
                    Severity::Warning,
                    FindingKind::UnprotectedData,
                    &hidden,
                    "",
                ));
            } else if is_unused() {
                found.push(volumes.subject(name).finding(
                    Severity::Warning,
                    FindingKind::UnusedCopy,
                    format!("{title} has another copy on node {node}, which no task uses"),
                    save_or_remove(Some(node), name),
                ));
            }
        }
    }
    found
}

/// Returns the cures for a copy that nothing uses. `node` is needed if several nodes have that name.
pub fn save_or_remove(node: Option<&str>, name: &str) -> Vec<Cure> {
    vec![
        Cure::new(
            "if you may need its files, save them first",
            Command::volume_export(node, &format!("{name}.tar"), name),
        ),
        acknowledged::cure(aside_origin(name).unwrap_or(name)),
        Cure::new(
            "to move this copy to the bin",
            Command::volume_rm(node, name),
        ),
    ]
}
