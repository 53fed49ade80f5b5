//! A watch of a manager's state returns each change once, in order and without gaps, or asks to read the state again.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use raft_store::WatchEvent;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct State {
    /// Revisions that changed something.
    changes: BTreeSet<u64>,
    /// Last revision that the watch of each manager has returned.
    seen: BTreeMap<usize, u64>,
    applied: BTreeMap<usize, u64>,
    /// Revision at which each manager has last read its whole state.
    read: BTreeMap<usize, u64>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "watches miss nothing"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        excused: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::Started { host, applied } => {
                self.seen.insert(*host, *applied);
                self.read.insert(*host, *applied);
            }
            Observation::Applied {
                host,
                entry,
                outcome,
                ..
            } => {
                self.applied.insert(*host, entry.index);
                if outcome.as_ref().is_ok_and(|events| !events.is_empty()) {
                    self.changes.insert(entry.index);
                }
            }
            Observation::Watched {
                host,
                watched: WatchEvent::Resync,
                revision,
            } => {
                self.seen.insert(*host, *revision);
                self.read.insert(*host, *revision);
            }
            Observation::Watched {
                host,
                watched: WatchEvent::Changes { revision, .. },
                ..
            } => {
                let seen = self.seen.get(host).copied().unwrap_or(0);
                let was_read =
                    self.applied.get(host) == Some(&seen) && self.read.get(host) >= Some(revision);
                if *revision <= seen && !excused.by(Exception::ChangeRepeatedAfterRead, was_read) {
                    return Err(format!(
                        "the watch of manager {host} returns revision {revision} after {seen}"
                    ));
                }
                self.check_no_gap(*host, seen, *revision)?;
                self.seen.insert(*host, seen.max(*revision));
            }
            // The watch has returned everything up to now.
            Observation::Logged { host, .. } => {
                let (seen, applied) = (self.seen.get(host), self.applied.get(host));
                let seen = seen.copied().unwrap_or(0);
                self.check_no_gap(*host, seen, applied.map_or(0, |applied| applied + 1))?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl State {
    fn check_no_gap(&self, host: usize, seen: u64, next: u64) -> Result<(), String> {
        if next <= seen + 1 {
            return Ok(());
        }
        match self.changes.range(seen + 1..next).next() {
            Some(skipped) => Err(format!(
                "the watch of manager {host} skips revision {skipped} after {seen}"
            )),
            None => Ok(()),
        }
    }
}
