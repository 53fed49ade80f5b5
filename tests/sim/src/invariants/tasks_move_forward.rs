//! The state and the desired state of a task only move forward. An ended task never changes its status, a placed one
//! never moves, and a removed one never returns.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::{Task, TaskId};
use api::state::Event;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct State {
    removed: BTreeSet<TaskId>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "tasks move forward"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Applied {
            entry,
            outcome: Ok(events),
            ..
        } = observation
        else {
            return Ok(());
        };
        if !first {
            return Ok(());
        }
        for event in events {
            let Event::Task(id, old, new) = event else {
                continue;
            };
            match (old, new) {
                (Some(old), Some(new)) => forward(old, new)
                    .map_err(|what| format!("entry {}: task {id} {what}", entry.index))?,
                (None, Some(_)) if self.removed.contains(id) => {
                    return Err(format!(
                        "entry {}: task {id} returns after its removal",
                        entry.index
                    ));
                }
                (Some(_), None) => drop(self.removed.insert(*id)),
                _ => {}
            }
        }
        Ok(())
    }
}

fn forward(old: &Task, new: &Task) -> Result<(), String> {
    let (was, is) = (old.status.state, new.status.state);
    if is < was {
        return Err(format!("goes back from {was:?} to {is:?}"));
    }
    if was.is_ended() && old.status != new.status {
        return Err(format!(
            "changes its status after its end: {:?}",
            new.status
        ));
    }
    if new.desired < old.desired {
        return Err(format!(
            "has the desired state {:?} after {:?}",
            new.desired, old.desired
        ));
    }
    if old.node.is_some() && (old.node != new.node || old.addresses != new.addresses) {
        return Err("moves to another node".into());
    }
    Ok(())
}
