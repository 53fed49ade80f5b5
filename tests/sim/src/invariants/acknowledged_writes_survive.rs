//! An acknowledged write is never lost: no manager applies another entry in its place, every leader of a later term has
//! it, and every later read sees it. A leader of an earlier term that learns late of its election may lack the write.

use super::{Excused, Invariant};
use crate::observation::Observation;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    /// Ids of entries that a manager has applied, by index.
    applied: BTreeMap<u64, u64>,
    /// Ids of acknowledged entries and the terms of their acknowledgement, by index.
    acknowledged: BTreeMap<u64, (u64, u64)>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "acknowledged writes survive"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::Applied { host, entry, .. } => {
                let this = *self.applied.entry(entry.index).or_insert(entry.id);
                if this != entry.id {
                    return Err(format!(
                        "manager {host} has applied another entry {} than other managers",
                        entry.index
                    ));
                }
                if self
                    .acknowledged
                    .get(&entry.index)
                    .is_some_and(|(id, _)| *id != entry.id)
                {
                    return Err(format!(
                        "manager {host} has applied another entry {} than the acknowledged one",
                        entry.index
                    ));
                }
            }
            Observation::Acknowledged { index, id, term } => {
                self.acknowledged.insert(*index, (*id, *term));
            }
            Observation::Leads { host, term, log } => {
                let lost = self
                    .acknowledged
                    .iter()
                    .rev()
                    .find(|(index, (id, acknowledged_in))| {
                        acknowledged_in < term
                            && **index > log.base()
                            && log.get(**index).is_none_or(|entry| entry.id != *id)
                    });
                if let Some((index, _)) = lost {
                    return Err(format!(
                        "manager {host} leads term {term} without entry {index}, which was acknowledged"
                    ));
                }
            }
            Observation::Read { after, saw } if saw < after => {
                return Err(format!(
                    "a read returns revision {saw}, but revision {after} was acknowledged before it began"
                ));
            }
            _ => {}
        }
        Ok(())
    }
}
