//! Lasting load and the use of disks, as nodes report them.

use crate::text::inert;
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Minutes for which a node or a service has to be at its limit.
pub const STRAIN_MINUTES: u32 = 10;

/// Load that a node has found in its measurements. `agent/src/history/strains.rs` has the rules.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Strain {
    #[proto(with = lenient)]
    pub kind: StrainKind,
    /// URL of the route, or name of the service or container; empty for the node itself.
    pub name: String,
    /// Configuration of the service's tasks.
    pub template_revision: u64,
    /// See the kind.
    pub amount: u64,
    /// See the kind.
    pub reference: u64,
    /// Tasks that use most of the node's CPU or memory.
    pub tasks: Vec<TaskShare>,
}

/// Use of a task: thousandths of a processor, or bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct TaskShare {
    pub task: String,
    pub amount: u64,
}

/// Kinds of [`Strain`], each with the meaning of `amount` and `reference`.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "snake_case")]
pub enum StrainKind {
    /// The median latency now and usually, in microseconds.
    SlowRoute,
    /// The percentage of the time in which processes wait, and the thousandths of a processor that are used.
    Cpu,
    /// The percentage of the time in which processes wait, and the used bytes.
    Memory,
    /// A service waits at its limit of CPU.
    Throttled,
    /// The number of times that a service has run out of memory within a day.
    Killed,
    /// The bytes that are added per day, and the free bytes.
    DiskFilling,
    /// The resolver has given up questions of a container, at its limit of this many questions in progress.
    Lookups,
    /// The number of removed volumes that the bin had no room for, and 1 if that is recent. The name is that of the last one.
    BinEmptied,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Other,
}

/// Something that takes space on a node's disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct DiskUser {
    #[proto(with = lenient)]
    pub kind: DiskUse,
    /// Name of the volume, repository, task or container, or path of the folder; empty if it stands for several.
    pub name: String,
    pub bytes: u64,
    /// Folder in a container that has most of these bytes; empty if none has.
    pub folder: String,
    /// Containers that use a named volume now; empty if none does.
    pub used_by: String,
}

/// Kinds of [`DiskUser`].
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "snake_case")]
pub enum DiskUse {
    /// A named volume, or a folder that services write.
    Volume,
    /// The volumes without a name of one task.
    UnnamedVolumes,
    Standby,
    /// Copies for backups, standbys, moves and restores.
    LocalCopies,
    /// A repository in a folder of the node.
    Repository,
    SetAside,
    /// A removed volume that can still come back.
    Bin,
    Images,
    BuildCache,
    /// The writable layer of a task.
    Task,
    /// The writable layer of a single container.
    Container,
    Log,
    /// The replicated state with its reserve, and the files of projects.
    State,
    #[default]
    #[serde(other)]
    Other,
}

impl DiskUse {
    /// The parts into which tables divide a disk: a field of JSON, a heading, and the kinds.
    pub const PARTS: [(&str, &str, &[Self]); 8] = [
        (
            "volumes_bytes",
            "Volumes",
            &[Self::Volume, Self::UnnamedVolumes],
        ),
        (
            "copies_bytes",
            "Copies",
            &[Self::Standby, Self::LocalCopies, Self::Repository],
        ),
        ("set_aside_bytes", "Set aside", &[Self::SetAside]),
        ("images_bytes", "Images", &[Self::Images, Self::BuildCache]),
        (
            "containers_bytes",
            "Containers",
            &[Self::Task, Self::Container],
        ),
        ("logs_bytes", "Logs", &[Self::Log]),
        ("other_bytes", "Other", &[Self::State, Self::Other]),
        ("bin_bytes", "Bin", &[Self::Bin]),
    ];
}

impl DiskUser {
    /// Returns the description without the size, such as "volume shop_data".
    #[must_use]
    pub fn title(&self) -> String {
        // Containers choose the names of their folders.
        let name = inert(&self.name);
        let folder = match self.folder.as_str() {
            "" => String::new(),
            folder => format!(
                ", mostly in {}",
                inert(folder).replace(['"', '(', ')'], "?")
            ),
        };
        match self.kind {
            DiskUse::Volume if super::is_folder(&name) => format!("folder {name}"),
            DiskUse::Volume if self.used_by.is_empty() => format!("volume {name}"),
            DiskUse::Volume => format!("volume {name} of {}", inert(&self.used_by)),
            DiskUse::UnnamedVolumes => format!("the anonymous volumes of {name}"),
            DiskUse::Standby => format!("the standby of volume {name}"),
            DiskUse::LocalCopies => "local copies for backups, standbys, moves and restores".into(),
            DiskUse::SetAside => format!("volume {name}, which was set aside"),
            DiskUse::Bin => format!("the removed volume {name}"),
            DiskUse::Repository => format!("the backups in repository {name}"),
            DiskUse::State => "the cluster's state and the files of projects".into(),
            DiskUse::Images => "images".into(),
            DiskUse::BuildCache => "the build cache".into(),
            DiskUse::Task | DiskUse::Container => {
                format!("the files that {name} has written outside its volumes{folder}")
            }
            DiskUse::Log if name.is_empty() => "the logs of ended tasks".into(),
            DiskUse::Log => format!("the log of {name}"),
            DiskUse::Other => "the system and other files that aren't the cluster's".into(),
        }
    }
}

impl crate::proto::DiskUsage {
    /// Returns the bytes of each of [`DiskUse::PARTS`].
    #[must_use]
    pub fn parts(&self) -> [u64; 8] {
        let totals = Vec::from_iter(self.totals.iter().cloned().flat_map(DiskUser::try_from));
        DiskUse::PARTS.map(|(_, _, kinds)| {
            let own = totals.iter().filter(|it| kinds.contains(&it.kind));
            own.fold(0, |sum, it| it.bytes.saturating_add(sum))
        })
    }

    /// Returns the used part as `df` shows it, which leaves out the space that only root may use.
    #[must_use]
    pub fn used_percent(&self) -> u64 {
        let usable = self.used_bytes.saturating_add(self.free_bytes);
        self.used_bytes.saturating_mul(100).div_ceil(usable.max(1))
    }

    /// Returns the largest users.
    pub fn users(&self) -> impl Iterator<Item = DiskUser> {
        self.largest.iter().cloned().flat_map(DiskUser::try_from)
    }
}
