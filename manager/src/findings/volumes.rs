//! Volumes as objects of findings.

use api::model::{Subject, SubjectKind};
use api::state::State;
use scheduler::volumes::{Observed, observe};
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
