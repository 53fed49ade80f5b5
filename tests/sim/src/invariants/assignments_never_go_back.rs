//! An agent never applies assignments that are older than those it has. So a stale leader can't change what a node
//! runs.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::NodeId;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    applied: BTreeMap<NodeId, u64>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "assignments never go back"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        if let Observation::AssignmentsApplied {
            node,
            desired,
            term,
            ..
        } = observation
        {
            let applied = self.applied.entry(*node).or_default();
            if desired.revision < *applied {
                return Err(format!(
                    "node {node} applies revision {} from the leader of term {term} after revision {applied}",
                    desired.revision
                ));
            }
            *applied = desired.revision;
        }
        Ok(())
    }
}
