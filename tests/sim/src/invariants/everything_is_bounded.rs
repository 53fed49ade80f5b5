//! The number of ended tasks in a slot and the length of a manager's log are limited.

use super::{Excused, Invariant};
use crate::manager::SNAPSHOT_EVERY;
use crate::observation::Observation;
use crate::raft::ENTRIES_KEPT;
use api::model::{ServiceId, Task};
use api::state::Event;
use std::collections::BTreeMap;

/// Most ended tasks in a slot: the history that the longest restart delay needs, and what an interrupted pass has left.
const ENDED_MAX: usize = 14;
/// Most entries of a log, including those that arrive without a majority or during a snapshot.
const LOG_MAX: u64 = SNAPSHOT_EVERY + ENTRIES_KEPT + 200;

#[derive(Debug, Default)]
pub struct State {
    ended: BTreeMap<(ServiceId, u32), usize>,
}

fn ended(task: Option<&Task>) -> Option<(ServiceId, u32)> {
    task.filter(|task| task.status.state.is_ended())
        .map(|task| (task.service, task.slot))
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "everything is bounded"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::Logged { host, entries } if *entries as u64 > LOG_MAX => {
                Err(format!("manager {host} keeps {entries} entries"))
            }
            Observation::Applied {
                outcome: Ok(events),
                ..
            } if first => {
                for event in events {
                    let Event::Task(_, old, new) = event else {
                        continue;
                    };
                    if let Some(slot) = ended(old.as_deref())
                        && let Some(count) = self.ended.get_mut(&slot)
                    {
                        *count = count.saturating_sub(1);
                    }
                    if let Some(slot) = ended(new.as_deref()) {
                        let count = self.ended.entry(slot).or_default();
                        *count += 1;
                        if *count > ENDED_MAX {
                            return Err(format!("slot {} keeps {count} ended tasks", slot.1));
                        }
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
