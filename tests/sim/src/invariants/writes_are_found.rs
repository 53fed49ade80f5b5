//! A container finds the last write to each volume of the database, also after a move. After a restore, it finds that of
//! the snapshot, and no container starts empty while the only restore hasn't succeeded. A promotion may set a volume back.

use super::Invariant;
use crate::observation::Observation;
use crate::standby::{restored, switched};
use api::model::{ClusterVolume, NodeId};
use api::state::{Event, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct State {
    /// Number of the last write to each volume.
    written: BTreeMap<String, u64>,
    /// Node of the last write to each volume that has had one.
    used: BTreeMap<String, NodeId>,
    /// Copies of which the cluster has heard.
    reported: BTreeSet<(String, NodeId)>,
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
    ) -> Result<(), String> {
        match observation {
            Observation::DatabaseWritten {
                node,
                volume,
                found,
                number,
            } => {
                // A node may be given up before it has reported that its first task has started.
                let before = self.used.insert((*volume).to_owned(), *node);
                let is_unheard = before.is_some_and(|it| {
                    it != *node && !self.reported.contains(&((*volume).to_owned(), it))
                });
                let last = self.written.insert((*volume).to_owned(), *number);
                if let Some(last) = last.filter(|last| last != found && !is_unheard) {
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
                state,
                ..
            } if first => {
                for event in events.iter() {
                    if let Event::Volume(_, old, Some(new)) = event {
                        self.change(state, old.as_deref(), new);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl State {
    fn change(&mut self, state: &Cluster, old: Option<&ClusterVolume>, new: &ClusterVolume) {
        let copies = new.copies.iter();
        self.reported
            .extend(copies.map(|copy| (new.name.clone(), copy.node)));
        if switched(old, new).is_some_and(|last| last.promotion.is_some()) {
            // A volume that its node has never reported is younger than the standby's instant.
            let is_known = |name: &str| {
                state
                    .volumes()
                    .get(name)
                    .is_some_and(|it| it.copies.iter().any(|copy| copy.id.is_some()))
            };
            self.written
                .retain(|name, _| *name != new.name && is_known(name));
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
