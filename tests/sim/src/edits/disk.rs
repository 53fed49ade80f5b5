//! The files of one node. Follows `agent::volumes::{mounts, slots}` and `agent::data_collector`.

use super::FOLDERS;
use super::file::image_volume;
use api::model::{
    ContainerSpec, CopyId, MountSource, NodeDescription, PathKind, ServiceId, SlotFiles,
    StandbyReport, Task, Timestamp, VolumeReport, aside_name, aside_origin, bin_name, unnamed_name,
};
use api::proto::Needed;
use std::collections::{BTreeMap, BTreeSet};

/// Identity of data. The first task that writes to an empty place makes one, and copies keep it.
pub type Token = u128;

#[derive(Debug, Clone, Copy)]
pub struct Volume {
    pub id: CopyId,
    /// Absent while the volume is empty.
    pub token: Option<Token>,
}

/// A standby copy, with the identity of its source.
#[derive(Debug, Clone, Copy)]
pub struct Standby {
    pub of: Volume,
    pub taken_at: Timestamp,
}

/// The volumes without a name of one slot.
#[derive(Debug, Clone, Default)]
struct Slot {
    name: String,
    volumes: BTreeMap<String, Token>,
    /// Paths at which the last task had one.
    targets: Vec<String>,
    /// Creation time of that task.
    used_at: Timestamp,
}

/// Data in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mounted {
    pub path: String,
    /// Name of the volume, or path of the folder. Absent for a volume without a name.
    pub source: Option<String>,
    pub token: Option<Token>,
    pub writes: bool,
    /// The image declares the path as its volume, so its program keeps its data there.
    pub is_of_image: bool,
}

impl Mounted {
    /// Returns the name under which a restore finds the data of a slot.
    pub fn name(&self, service: &str, slot: u32) -> String {
        let unnamed = || unnamed_name(&format!("{service}.{slot}"), &self.path);
        self.source.clone().unwrap_or_else(unnamed)
    }
}

#[derive(Debug, Clone, Default)]
pub struct Disk {
    pub volumes: BTreeMap<String, Volume>,
    pub standbys: BTreeMap<String, Standby>,
    /// Removed data, by its name in the bin. It doesn't expire.
    pub bin: BTreeMap<String, Token>,
    removed: Vec<CopyId>,
    folders: BTreeMap<String, Token>,
    slots: BTreeMap<(ServiceId, u32), Slot>,
    /// Time of the last write to each volume without a name that is set aside.
    written_at: BTreeMap<Token, Timestamp>,
}

impl Disk {
    /// Replaces the files in a node's description.
    pub fn describe(&self, description: &mut NodeDescription) {
        description.volumes = self.volumes.keys().cloned().collect();
        description.bin = self.bin.keys().cloned().collect();
        description.removed_volumes.clone_from(&self.removed);
        let reports = self.volumes.iter().map(|(name, it)| {
            let written_at = it.token.and_then(|it| self.written_at.get(&it).copied());
            let (id, written_at) = (
                it.id,
                written_at
                    .filter(|_| aside_origin(name).is_some())
                    .unwrap_or_default(),
            );
            (name.clone(), VolumeReport { id, written_at })
        });
        description.volume_reports = reports.collect();
        let standbys = self.standbys.iter().map(|(name, it)| {
            let source = Some(it.of.id);
            (name.clone(), StandbyReport { source })
        });
        description.standbys = standbys.collect();
        let paths = FOLDERS.map(|path| match self.folders.contains_key(path) {
            true => (path.to_owned(), PathKind::Folder),
            false => (path.to_owned(), PathKind::Missing),
        });
        description.paths = paths.into();
        let used = self.slots.iter().filter(|(_, it)| !it.targets.is_empty());
        let slots = used.map(|((id, number), it)| {
            let (paths, used_at) = (it.targets.clone(), it.used_at);
            (format!("{id}.{number}"), SlotFiles { paths, used_at })
        });
        description.slot_files = slots.collect();
        description.slots = description.slot_files.keys().cloned().collect();
    }

    /// Returns the paths that a task reports as `slot_data`.
    pub fn targets(&self, task: &Task) -> Vec<String> {
        let slot = self.slots.get(&(task.service, task.slot));
        slot.map(|it| it.targets.clone()).unwrap_or_default()
    }

    /// Returns all data outside standby copies and the bin.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        let unnamed = self.slots.values().flat_map(|it| it.volumes.values());
        let named = self.volumes.values().filter_map(|it| it.token);
        unnamed.chain(self.folders.values()).copied().chain(named)
    }

    /// Returns true if a slot has this data, or can take it back.
    pub fn has_unnamed(&self, token: Option<Token>) -> bool {
        let mut own = self.slots.values().flat_map(|it| it.volumes.values());
        own.any(|it| Some(*it) == token) || self.has_aside(token)
    }

    /// Returns true if a volume that is set aside has this data.
    pub fn has_aside(&self, token: Option<Token>) -> bool {
        let mut volumes = self.volumes.iter();
        volumes.any(|(name, it)| it.token == token && aside_origin(name).is_some())
    }

    /// Prepares the mounts of a task, and lets the task write to the empty ones.
    pub fn mount(
        &mut self,
        (task, container): (&Task, &ContainerSpec),
        now: Timestamp,
        ids: &mut dyn FnMut() -> u128,
    ) -> Vec<Mounted> {
        let key = (task.service, task.slot);
        let mut slot = self.slots.remove(&key).unwrap_or_default();
        let own = container.mounts.iter();
        let mut all = Vec::from_iter(own.map(|it| (it.target.as_str(), &it.source, !it.read_only)));
        if let Some(path) = image_volume(&container.image)
            && all.iter().all(|it| it.0 != path)
        {
            all.push((path, &MountSource::Anonymous, true));
        }
        let (mut mounted, mut kept) = (Vec::new(), BTreeSet::new());
        for (path, source, writes) in all {
            let (source, token) = match source {
                MountSource::Volume(name) => {
                    let volume = self.volumes.entry(name.clone()).or_insert_with(|| Volume {
                        id: CopyId(ids()),
                        token: None,
                    });
                    // A volume that gets a name keeps its files.
                    if volume.token.is_none() && slot.targets.iter().any(|it| it == path) {
                        volume.token = slot.volumes.get(path).copied();
                        kept.insert(path);
                    }
                    volume.token = volume.token.or_else(|| writes.then(&mut *ids));
                    (Some(name.clone()), volume.token)
                }
                MountSource::Bind(path) => {
                    let token = self.folders.entry(path.clone()).or_insert_with(&mut *ids);
                    (Some(path.clone()), Some(*token))
                }
                MountSource::Anonymous => {
                    kept.insert(path);
                    let origin = unnamed_name(&task.name(), path);
                    if let Some(restored) = self.volumes.remove(&origin).and_then(|own| own.token) {
                        let (id, token) =
                            (CopyId(ids()), slot.volumes.insert(path.into(), restored));
                        self.set_aside(&origin, Volume { id, token }, now);
                    }
                    let token = slot
                        .volumes
                        .entry(path.to_owned())
                        .or_insert_with(|| self.take_back(&origin).unwrap_or_else(&mut *ids));
                    self.written_at.insert(*token, now);
                    (None, Some(*token))
                }
                MountSource::Tmpfs(_) => continue,
            };
            mounted.push(Mounted {
                path: path.to_owned(),
                source,
                token,
                writes,
                is_of_image: image_volume(&container.image) == Some(path),
            });
        }
        for path in slot.targets.iter().filter(|it| !kept.contains(it.as_str())) {
            let (id, token) = (CopyId(ids()), slot.volumes.remove(path));
            self.set_aside(&unnamed_name(&task.name(), path), Volume { id, token }, now);
        }
        let unnamed = mounted.iter().filter(|it| it.source.is_none());
        slot.targets = unnamed.map(|it| it.path.clone()).collect();
        slot.name = task.name();
        slot.used_at = task.meta.created_at;
        if !slot.volumes.is_empty() {
            self.slots.insert(key, slot);
        }
        mounted
    }

    /// Keeps a volume under another name, unless it is empty.
    pub fn set_aside(&mut self, origin: &str, volume: Volume, now: Timestamp) {
        let mut names = (0..).map(|seconds| aside_name(origin, now.plus_ms(seconds * 1_000)));
        let name = names.find(|it| !self.volumes.contains_key(it));
        (self.volumes).extend(volume.token.and(name).map(|name| (name, volume)));
    }

    /// Moves a volume to the bin, and returns its data.
    pub fn remove(&mut self, name: &str, now: Timestamp) -> Option<Token> {
        let volume = self.volumes.remove(name)?;
        self.removed.push(volume.id);
        self.bin.insert(bin_name(name, now), volume.token?);
        volume.token
    }

    fn take_back(&mut self, origin: &str) -> Option<Token> {
        let mut names = self.volumes.keys();
        let last = names.rfind(|it| aside_origin(it) == Some(origin))?.clone();
        self.volumes.remove(&last)?.token
    }

    /// Sets the slots of removed services aside, or moves them to the bin. Returns true if there were any.
    pub fn collect(
        &mut self,
        needed: &Needed,
        now: Timestamp,
        ids: &mut dyn FnMut() -> u128,
    ) -> bool {
        let count = self.slots.len();
        for ((id, number), slot) in std::mem::take(&mut self.slots) {
            if let Some(service) = needed.set_aside.get(&id.to_string()) {
                for path in &slot.targets {
                    let (id, token) = (CopyId(ids()), slot.volumes.get(path).copied());
                    let origin = unnamed_name(&format!("{service}.{number}"), path);
                    self.set_aside(&origin, Volume { id, token }, now);
                }
            } else if needed.service_ids.contains(&id.to_string()) {
                self.slots.insert((id, number), slot);
            } else {
                for path in &slot.targets {
                    let name = bin_name(&unnamed_name(&slot.name, path), now);
                    self.bin.insert(name, slot.volumes[path]);
                }
            }
        }
        self.slots.len() != count
    }
}
