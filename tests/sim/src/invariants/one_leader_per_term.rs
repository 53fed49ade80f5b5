//! At most one manager leads in a term.

use super::{Excused, Invariant};
use crate::observation::Observation;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    leaders: BTreeMap<u64, usize>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "one leader per term"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        if let Observation::Leads { host, term, .. } = observation {
            let leader = *self.leaders.entry(*term).or_insert(*host);
            if leader != *host {
                return Err(format!(
                    "managers {leader} and {host} both lead term {term}"
                ));
            }
        }
        Ok(())
    }
}
