//! All managers apply the same entries in order and without gaps, with the same result. A snapshot has the state that
//! its entries led to.

use super::{Excused, Invariant};
use crate::observation::Observation;
use std::collections::BTreeMap;

/// Result of an entry: the number of its changes, and of tasks, services and networks afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Outcome {
    events: Option<usize>,
    counts: (usize, usize, usize),
}

#[derive(Debug)]
pub struct State {
    /// Results by index.
    outcomes: BTreeMap<u64, Outcome>,
    /// Index of the last entry that each manager has applied.
    applied: Vec<u64>,
}

impl State {
    pub fn new(managers: usize) -> Self {
        Self {
            outcomes: BTreeMap::new(),
            applied: vec![0; managers],
        }
    }
}

fn counts(state: &api::state::State) -> (usize, usize, usize) {
    (
        state.tasks().len(),
        state.services().len(),
        state.networks().len(),
    )
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "replicas agree"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::Started { host, applied } => self.applied[*host] = *applied,
            Observation::Installed { host, index, state } => {
                if *index < self.applied[*host] {
                    return Err(format!(
                        "manager {host} goes back to the snapshot of {index}"
                    ));
                }
                self.applied[*host] = *index;
                if let Some(outcome) = self.outcomes.get(index)
                    && outcome.counts != counts(state)
                {
                    return Err(format!(
                        "the snapshot of {index} on manager {host} differs from the state after that entry"
                    ));
                }
            }
            Observation::Applied {
                host,
                entry,
                outcome,
                state,
            } => {
                if entry.index != self.applied[*host] + 1 {
                    return Err(format!(
                        "manager {host} applies {} after {}",
                        entry.index, self.applied[*host]
                    ));
                }
                self.applied[*host] = entry.index;
                let outcome = Outcome {
                    events: outcome.as_ref().ok().map(Vec::len),
                    counts: counts(state),
                };
                let before = self.outcomes.entry(entry.index).or_insert(outcome.clone());
                if *before != outcome {
                    return Err(format!(
                        "entry {} has the result {outcome:?} on manager {host}, and {before:?} on another",
                        entry.index
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
