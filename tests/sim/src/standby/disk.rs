//! Volumes and standby copies of the database on one machine. Each part of a copy has the number of its instant.

use crate::bug::{Bug, is_active};
use api::model::{CopyId, NodeDescription, StandbyReport, TaskId, Timestamp, VolumeReport};
use api::proto::standby_change::Action;
use scheduler::volumes::standby::promote::Instants;
use std::collections::{BTreeMap, BTreeSet};

/// Number of steps in which a volume arrives.
pub const PARTS: usize = 3;

/// A copy on a standby's node.
#[derive(Debug, Clone, Default)]
struct Standby {
    parts: [u64; PARTS],
    /// Source and time of the whole instant.
    instant: Option<(CopyId, Timestamp)>,
    /// Number of the last write in that instant.
    written: u64,
}

#[derive(Debug)]
struct Volume {
    id: CopyId,
    /// Number of the last write.
    written: u64,
    /// The standby from which it has come, until a container uses it.
    unused: Option<Standby>,
}

/// The files.
#[derive(Debug, Default)]
pub struct Disk {
    volumes: BTreeMap<String, Volume>,
    standbys: BTreeMap<String, Standby>,
    /// Last writes in the files that restores have downloaded, by their new identity.
    filled: BTreeMap<CopyId, u64>,
    /// Names of the volumes whose files have vanished.
    lost: BTreeSet<String>,
    /// Tasks that have opened volumes, with their names.
    pub users: BTreeMap<TaskId, Vec<String>>,
}

impl Disk {
    /// Adds the files to the node's description.
    pub fn describe(&self, description: &mut NodeDescription) {
        for (name, volume) in &self.volumes {
            let report = VolumeReport {
                id: volume.id,
                written_at: Timestamp(0),
            };
            description.volumes.push(name.clone());
            description.volume_reports.insert(name.clone(), report);
        }
        for (name, standby) in &self.standbys {
            let source = standby.instant.map(|(source, _)| source);
            let report = StandbyReport { source };
            description.standbys.insert(name.clone(), report);
        }
    }

    /// Lets a task use volumes. Returns the parts of those that have just come from a standby.
    pub fn open(&mut self, task: TaskId, names: Vec<String>, new_id: CopyId) -> Vec<u64> {
        self.users.insert(task, names.clone());
        for name in names {
            self.volumes.entry(name).or_insert(Volume {
                id: new_id,
                written: 0,
                unused: None,
            });
        }
        let unused = self
            .volumes
            .values_mut()
            .filter_map(|own| own.unused.take());
        unused.flat_map(|standby| standby.parts).collect()
    }

    /// Returns the number of a volume's last write, if the volume has this identity.
    #[must_use]
    pub fn written(&self, name: &str, id: CopyId) -> Option<u64> {
        let volume = self.volumes.get(name).filter(|volume| volume.id == id);
        volume.map(|volume| volume.written)
    }

    fn has(&self, name: &str, id: CopyId) -> bool {
        self.written(name, id).is_some()
    }

    /// Writes to a volume, and returns the number of the write before.
    pub fn write(&mut self, name: &str, number: u64) -> u64 {
        let volume = self.volumes.get_mut(name);
        volume.map_or(0, |volume| std::mem::replace(&mut volume.written, number))
    }

    /// Takes a volume from another node, unless it has arrived already.
    pub fn adopt(&mut self, name: &str, id: CopyId, written: u64) {
        let unused = None;
        (self.volumes.entry(name.to_owned())).or_insert(Volume {
            id,
            written,
            unused,
        });
    }

    /// Keeps the files of a restore beside their volume.
    pub fn fill(&mut self, id: CopyId, written: u64) {
        self.filled.insert(id, written);
    }

    /// Replaces a volume with the files of a restore. Returns false if it lacks them.
    pub fn switch(&mut self, name: &str, id: CopyId) -> bool {
        if let Some(written) = self.filled.remove(&id) {
            self.volumes.remove(name);
            self.adopt(name, id, written);
        }
        self.has(name, id)
    }

    /// Deletes all volumes behind the daemon's back.
    pub fn lose_volumes(&mut self) {
        self.lost
            .extend(std::mem::take(&mut self.volumes).into_keys());
    }

    /// Returns true if a volume's files have vanished. The agent starts no container with it.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        self.lost.contains(name) && !self.volumes.contains_key(name)
    }

    /// Returns the whole instants.
    #[must_use]
    pub fn instants(&self) -> Instants {
        let standbys = self.standbys.iter();
        standbys
            .filter_map(|(name, standby)| Some((name.clone(), standby.instant?)))
            .collect()
    }

    /// Receives a part of an instant. It goes to the journal, unless the copy has no instant to preserve.
    pub fn receive(&mut self, name: &str, part: usize, number: u64) {
        let standby = self.standbys.entry(name.to_owned()).or_default();
        if standby.instant.is_none() || is_active(Bug::StandbyWrittenInPlace) {
            standby.parts[part] = number;
        }
    }

    /// Applies the journal of a round that has arrived completely.
    pub fn commit(&mut self, name: &str, number: u64, instant: (CopyId, Timestamp), written: u64) {
        let standby = Standby {
            parts: [number; PARTS],
            instant: Some(instant),
            written,
        };
        self.standbys.insert(name.to_owned(), standby);
    }

    /// Makes a standby the volume. Returns false if it lacks the instant.
    pub fn activate(&mut self, name: &str, id: CopyId, taken_at: Timestamp) -> bool {
        let instant = self.standbys.get(name).and_then(|standby| standby.instant);
        if !self.has(name, id) && instant.is_some_and(|(_, at)| at == taken_at) {
            let unused = self.standbys.remove(name);
            let written = unused.as_ref().map_or(0, |standby| standby.written);
            self.volumes.insert(
                name.to_owned(),
                Volume {
                    id,
                    written,
                    unused,
                },
            );
        }
        self.has(name, id)
    }

    /// Removes a volume or a standby from its place.
    pub fn remove(&mut self, name: &str, action: Action, id: Option<CopyId>) {
        match action {
            Action::Discard | Action::SetStandbyAside => drop(self.standbys.remove(name)),
            _ if id.is_some_and(|id| !self.has(name, id)) => {}
            _ => {
                let unused = self.volumes.remove(name).and_then(|volume| volume.unused);
                let kept = unused.filter(|_| action == Action::Deactivate);
                self.standbys
                    .extend(kept.map(|kept| (name.to_owned(), kept)));
            }
        }
    }
}
