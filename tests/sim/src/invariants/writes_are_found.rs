//! A container finds the last write to each volume of the database, also after a move. After a restore, it finds that of
//! the snapshot, and no container starts empty while the only restore hasn't succeeded. A promotion may set a volume back.

use super::{Excused, Invariant};
use crate::observation::Observation;
use crate::standby::{restored, switched};
use api::model::{ClusterVolume, NodeId};
use api::state::Event;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    /// Number of the last write to each volume.
    written: BTreeMap<String, u64>,
    /// Node of the last write to each volume that has had one.
    used: BTreeMap<String, NodeId>,
    /// The same numbers in each snapshot.
    saved: BTreeMap<String, BTreeMap<String, u64>>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "a container finds the last write"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::DatabaseWritten {
                node,
                volume,
                found,
                number,
            } => {
                self.used.insert((*volume).to_owned(), *node);
                let last = self.written.insert((*volume).to_owned(), *number);
                if let Some(last) = last.filter(|last| last != found) {
                    return Err(format!(
                        "node {node} has write {found} of volume {volume}, and the last one is {last}"
                    ));
                }
            }
            Observation::DatabaseSaved { snapshot, written } => {
                self.saved
                    .insert((*snapshot).to_owned(), (*written).clone());
            }
            Observation::Applied {
                outcome: Ok(events),
                ..
            } if first => {
                for event in events.iter() {
                    if let Event::Volume(_, old, Some(new)) = event {
                        self.change(old.as_deref(), new);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl State {
    fn change(&mut self, old: Option<&ClusterVolume>, new: &ClusterVolume) {
        if switched(old, new).is_some_and(|last| last.promotion.is_some()) {
            self.written.remove(&new.name);
        }
        let first = new
            .restoring()
            .filter(|_| !self.used.contains_key(&new.name));
        if let Some(restore) = restored(old, new).or(first) {
            let written = self.saved[&restore.snapshot][&restore.source];
            self.written.insert(new.name.clone(), written);
        }
    }
}
