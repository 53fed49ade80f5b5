//! No node is marked as down without a recent fault of the node, the managers or the network between them. And a leader
//! marks no node as down until it has led, or reached a majority again, for as long as a node may be silent.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::NodeState;
use api::state::Event;
use std::collections::BTreeMap;

/// Longest time that an agent takes to find the new leader, ms.
const HEALTHY_MS: u64 = 15_000;
/// Time without heartbeats after which a node counts as down, ms.
const SILENCE_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub struct State {
    /// Time at which the leader of each term began to lead.
    began: BTreeMap<u64, u64>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "healthy nodes stay up"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        now: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::NodeDown { node, healthy_ms } if *healthy_ms > HEALTHY_MS => Err(format!(
                "node {node} was marked as down {healthy_ms} ms after the last fault"
            )),
            Observation::NodeDownProposed {
                node,
                lacked_majority: Some((from, until)),
            } if now < until + SILENCE_MS => Err(format!(
                "node {node} is marked as down by a leader that reached no majority for {} ms, until {} ms ago",
                until - from,
                now - until
            )),
            Observation::Leads { term, .. } => {
                self.began.entry(*term).or_insert(now);
                Ok(())
            }
            Observation::Applied {
                entry,
                outcome: Ok(events),
                ..
            } if first => {
                let began = self.began.get(&entry.term).copied().unwrap_or(0);
                let down = events.iter().find_map(|event| match event {
                    Event::Node(id, Some(old), Some(new))
                        if old.status.state != NodeState::Down
                            && new.status.state == NodeState::Down =>
                    {
                        Some(id)
                    }
                    _ => None,
                });
                match down {
                    Some(node) if now < began + SILENCE_MS => Err(format!(
                        "node {node} was marked as down by a leader that has led for {} ms",
                        now - began
                    )),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}
