//! A container finds the last write to each volume of the database, unless a promotion has set the volume back since.

use super::Invariant;
use crate::observation::Observation;
use api::state::Event;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    /// Number of the last write to each volume.
    written: BTreeMap<String, u64>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "a move loses no write"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
    ) -> Result<(), String> {
        match observation {
            Observation::DatabaseWritten {
                node,
                volume,
                found,
                number,
            } => match self.written.insert((*volume).to_owned(), *number) {
                Some(last) if last != *found => Err(format!(
                    "node {node} has write {found} of volume {volume}, and the last one is {last}"
                )),
                _ => Ok(()),
            },
            Observation::Applied {
                outcome: Ok(events),
                ..
            } if first => {
                for event in events.iter() {
                    if let Event::Volume(_, old, Some(new)) = event
                        && crate::standby::switched(old.as_deref(), new)
                            .is_some_and(|last| last.promotion.is_some())
                    {
                        self.written.remove(&new.name);
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
