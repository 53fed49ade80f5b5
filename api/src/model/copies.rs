//! The choice among the copies of a volume's data: snapshots, dumps, standbys, and copies that were set aside.
//!
//! Data has a line of descent. A restore, an import, a promotion and each empty start begin a new line, and a move continues
//! one. A copy records its line and its place in the cluster's history. The clock of a node only labels it.

use super::{
    ClusterVolume, CopyId, Timestamp, VolumeBackup, VolumeCopy, series_name, short_snapshot,
};
use crate::model::{Command, Cure};
use crate::proto::{self, VolumeSnapshot};
use crate::text::{ago, bytes, printable};
use crate::wire::Proto;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Milliseconds for which an empty start or a sudden loss of data may still be a mistake: a week.
const RECENT_MS: u64 = 7 * 24 * 3_600_000;

/// Origin of a copy's data. Copies of 0.3.0 and earlier have the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub struct Descent {
    /// Identity of the line.
    pub line: Option<CopyId>,
    /// Revision of the cluster's state at which the copy was made.
    pub place: Option<u64>,
    /// The line began with the data of another copy, and not empty.
    pub is_continued: bool,
}

/// Line of the data that a node has.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct Line {
    /// Identity of the node's copy, or of the node for a folder.
    pub copy: CopyId,
    /// Beginning of the line.
    #[proto(default)]
    pub start: Descent,
    /// Snapshot that was restored there.
    pub origin: Option<VolumeBackup>,
    /// End of the restore that began the line. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    pub restored_at: Option<Timestamp>,
}

fn key(copy: &VolumeCopy) -> CopyId {
    copy.id.unwrap_or(CopyId(copy.node.0))
}

impl Line {
    /// Returns a line that begins with other data, at a revision of the state.
    #[must_use]
    pub fn continued(id: CopyId, place: u64, origin: Option<VolumeBackup>) -> Self {
        let start = Descent {
            line: Some(id),
            place: Some(place),
            is_continued: true,
        };
        Self {
            copy: id,
            start,
            origin,
            restored_at: None,
        }
    }
}

impl ClusterVolume {
    /// Returns the line of a copy. Without a record, the copy has begun empty.
    #[must_use]
    pub fn line(&self, copy: &VolumeCopy) -> Line {
        let recorded = self.lines.iter().find(|line| line.copy == key(copy));
        recorded.cloned().unwrap_or(Line {
            copy: key(copy),
            start: Descent {
                line: Some(key(copy)),
                ..Descent::default()
            },
            origin: None,
            restored_at: None,
        })
    }

    /// Records the line of the copy on a node, and drops those of former copies.
    pub fn set_line(&mut self, node: super::NodeId, line: Line) {
        let Some(copy) = self.copy_on(node).map(key) else {
            return;
        };
        let is_kept =
            |old: &Line| old.copy != copy && self.copies.iter().any(|it| key(it) == old.copy);
        self.lines.retain(is_kept);
        self.lines.push(Line { copy, ..line });
    }
}

/// Type of a [`DataCopy`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub enum CopyKind {
    /// Files in a repository.
    #[default]
    Snapshot,
    /// Output of a command in a repository.
    Dump,
    /// Files on a node that follow the volume.
    Standby,
    /// Files on a node that were replaced.
    Aside,
}

/// A copy from which a volume can continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct DataCopy {
    /// Type of the copy.
    pub kind: CopyKind,
    /// Id of the snapshot, or name of the copy that was set aside.
    pub id: String,
    /// Repository of the snapshot.
    pub repository: String,
    /// Node that has made the snapshot, or that has the files. Empty if it is unknown.
    pub hostname: String,
    /// Time of the data, by the clock of a node.
    pub at: Timestamp,
    /// Size of the data, if it is known.
    pub bytes: Option<u64>,
    /// Cluster that has made the copy, with the time of its restore.
    pub cluster: String,
    /// Number of restores before that cluster; absent unless it is this one or a predecessor.
    pub generation: Option<u32>,
    /// Origin of the data.
    #[proto(default)]
    pub descent: Descent,
    /// End of the archived log that follows the snapshot, if the repository was read.
    pub until: Option<Timestamp>,
    /// The snapshot's archive lacks only the last seconds of the volume.
    pub is_following: bool,
    /// Present if the files are known to have a PostgreSQL database.
    pub database: Option<DatabaseFacts>,
}

/// The PostgreSQL database in a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Proto)]
pub struct DatabaseFacts {
    /// Number that `initdb` has chosen.
    pub system_id: u64,
    pub major_version: u32,
    /// Size of `pg_wal`, which grows and shrinks with the load.
    pub wal_bytes: u64,
}

impl DataCopy {
    /// Returns a volume's part of a snapshot, if it has one.
    #[must_use]
    pub fn of_snapshot(
        snapshot: &VolumeSnapshot,
        name: &str,
        generation: Option<u32>,
    ) -> Option<Self> {
        let part = snapshot.parts.iter().find(|part| part.name == name)?;
        Some(Self {
            kind: if part.is_dump {
                CopyKind::Dump
            } else {
                CopyKind::Snapshot
            },
            id: snapshot.id.clone(),
            repository: snapshot.repository.clone(),
            hostname: snapshot.hostname.clone(),
            at: Timestamp(snapshot.at),
            bytes: part.bytes.or(part.is_empty.then_some(0)),
            cluster: series_name(&snapshot.cluster, snapshot.restored_at),
            generation,
            descent: (part.descent.clone())
                .and_then(|it| it.try_into().ok())
                .unwrap_or_default(),
            until: snapshot.log_end(name).map(Timestamp),
            is_following: false,
            database: part.database.and_then(|facts| facts.try_into().ok()),
        })
    }

    /// Returns true for a standby whose volume has got other data since.
    #[must_use]
    pub fn is_replaced(&self, current: &Line) -> bool {
        self.kind == CopyKind::Standby && self.descent.line != current.start.line
    }

    /// Returns true for a snapshot that an archived log follows.
    #[must_use]
    pub fn has_log(&self) -> bool {
        self.is_following || self.until.is_some()
    }

    /// Returns the name in messages, such as `snapshot 4f1c9a2e`.
    #[must_use]
    pub fn title(&self) -> String {
        printable(&match self.kind {
            CopyKind::Snapshot if self.has_log() => {
                format!("snapshot {} with its WAL archive", short_snapshot(&self.id))
            }
            CopyKind::Snapshot => format!("snapshot {}", short_snapshot(&self.id)),
            CopyKind::Dump => format!("dump {}", short_snapshot(&self.id)),
            CopyKind::Standby => format!("the standby copy on node {}", self.hostname),
            CopyKind::Aside => format!("volume {}", self.id),
        })
    }

    /// Returns the title with age, size and origin.
    #[must_use]
    pub fn describe(&self, now: Timestamp) -> String {
        let now = jiff::Timestamp::from_millisecond(now.0).unwrap_or_default();
        let is_ahead = self.at.0 > now.as_millisecond() + 60_000;
        let age = match self.until.unwrap_or(self.at).0 {
            _ if self.is_following => Some("up to its last upload".into()),
            0 => None,
            at if is_ahead => Some(format!(
                "dated {} by a wrong clock",
                crate::text::format_timestamp(at)
            )),
            at => Some(ago(at, now)),
        };
        let size = self.bytes.map(|size| {
            if size == 0 {
                "empty".into()
            } else {
                bytes(size)
            }
        });
        let has_node = self.kind != CopyKind::Standby && !self.hostname.is_empty();
        let node = has_node.then(|| format!("node {}", self.hostname));
        let cluster = self.generation.is_none().then(|| "another cluster".into());
        let facts = Vec::from_iter([age, size, node, cluster].into_iter().flatten());
        match facts.is_empty() {
            true => self.title(),
            false => printable(&format!("{} ({})", self.title(), facts.join(", "))),
        }
    }

    /// Returns the shortest command that continues a lost volume with the best copy of this kind. It asks if that may be the
    /// wrong one. The volume starts empty only once its dump is in a file. `among_others` has the lost copy's name and node, if the
    /// volume has several.
    #[must_use]
    pub fn continuation(&self, name: &str, among_others: Option<(&str, &str)>) -> Command {
        let ((copy, node), id) = (among_others.unzip(), short_snapshot(&self.id));
        match self.kind {
            CopyKind::Snapshot => Command::volume_restore(copy, name),
            CopyKind::Standby => Command::volume_promote(None, name),
            CopyKind::Dump => {
                Command::volume_dump_and_forget(id, name, &format!("dump-{id}"), node, name)
            }
            CopyKind::Aside => self.command(name),
        }
    }

    /// Returns the command that continues a volume with this copy.
    #[must_use]
    pub fn command(&self, name: &str) -> Command {
        let id = short_snapshot(&self.id);
        match self.kind {
            CopyKind::Snapshot if self.has_log() => {
                let until = self
                    .until
                    .and_then(|until| jiff::Timestamp::from_millisecond(until.0).ok());
                let time = until.map_or_else(|| "latest".into(), |until| until.to_string());
                Command::volume_restore_at(Some(&self.repository), Some(id), &time, name)
            }
            CopyKind::Snapshot => {
                Command::volume_restore_snapshot(Some(&self.repository), id, name)
            }
            CopyKind::Dump => Command::volume_dump(Some(&self.repository), id, name),
            CopyKind::Standby => Command::volume_promote(Some(&self.hostname), name),
            CopyKind::Aside => Command::volume_restore_aside(&self.hostname, &self.id),
        }
    }

    /// Returns this copy as one of the choices in a refusal. `command` takes the copy.
    #[must_use]
    pub fn choice(&self, command: Command, now: Timestamp) -> Cure {
        Cure::new(format!("to use {}", self.describe(now)), command)
    }

    /// Returns a value that the copies of one line share. Each cluster's copies without a line count as one.
    fn line(&self) -> Result<CopyId, &str> {
        self.descent.line.ok_or(&self.cluster)
    }

    /// Returns true if it has more than `factor` times the data of another copy.
    fn exceeds(&self, other: &Self, factor: u64) -> bool {
        let sizes = self
            .bytes_without_wal()
            .zip(other.bytes_without_wal())
            .or(self.bytes.zip(other.bytes));
        sizes.is_some_and(|(own, other)| own > other.saturating_mul(factor))
    }

    fn bytes_without_wal(&self) -> Option<u64> {
        Some(self.bytes?.saturating_sub(self.database?.wal_bytes))
    }

    /// Returns true if its database was created anew since an earlier copy. An upgrade and the loading of a dump do that on purpose.
    fn is_reset_since(&self, earlier: &Self) -> bool {
        let (Some(own), Some(old)) = (self.database, earlier.database) else {
            return false;
        };
        let is_restored = self.descent.is_continued && self.line() != earlier.line();
        own.system_id != old.system_id
            && own.major_version == old.major_version
            && !is_restored
            && earlier.generation.is_some()
    }
}

/// Reason why the best copy may be the wrong one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The last copy is empty.
    Empty,
    /// The last copy has less than half the data of an earlier one.
    Shrunk,
    /// The database was created anew, whatever its size.
    Reset,
    /// Another line has more data.
    MoreData,
    /// The volume was restored from the best copy, and has had later data before.
    Restored,
    /// Another cluster has later data.
    LaterElsewhere,
    /// Only other clusters have copies, and there are several.
    SeveralClusters,
    /// The best copy is a standby whose volume has got other data since.
    Replaced,
}

impl Doubt {
    /// Returns the reason as a sentence. `title` names the volume.
    #[must_use]
    pub fn text(self, title: &str) -> String {
        match self {
            Self::Empty => format!("the last copy of {title} is empty"),
            Self::Shrunk => {
                format!("the last copy of {title} has less than half the data of an earlier one")
            }
            Self::Reset => format!(
                "the database in {title} was created anew, and an earlier copy has the former one"
            ),
            Self::MoreData => format!(
                "{title} has started anew, and a copy from before that has more data than the last one"
            ),
            Self::Restored => format!(
                "{title} was restored from an earlier snapshot, and has a later one from before that restore"
            ),
            Self::LaterElsewhere => {
                format!("another cluster has saved {title} later than this one")
            }
            Self::SeveralClusters => format!("{title} has snapshots of several other clusters"),
            Self::Replaced => format!(
                "the standby copy of {title} is from before the volume was restored, replaced or emptied"
            ),
        }
    }
}

/// Result of [`rank`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranking {
    /// All copies: the best, then its rivals, then the others from new to old.
    pub copies: Vec<DataCopy>,
    /// Number of the copies that may be right in place of the best one.
    pub rivals: usize,
    /// Absent if the best copy is beyond doubt.
    pub doubt: Option<Doubt>,
}

impl Ranking {
    /// Returns the best copy and its rivals.
    #[must_use]
    pub fn candidates(&self) -> &[DataCopy] {
        self.copies.get(..=self.rivals).unwrap_or_default()
    }

    /// Returns the copies that `keep` must not remove: the candidates, and after an empty start the first copy of each one's
    /// line, which tells the time of that start.
    pub fn needed(&self) -> impl Iterator<Item = &DataCopy> {
        let started = self
            .candidates()
            .iter()
            .filter(|_| self.doubt == Some(Doubt::MoreData));
        let first = started.filter_map(|it| {
            let of_line = self.copies.iter().filter(|other| other.line() == it.line());
            of_line.min_by_key(|other| (other.descent.place, other.at))
        });
        self.candidates().iter().chain(first)
    }

    /// Returns the candidates as clients get them. `title` names the volume.
    #[must_use]
    pub fn to_message(&self, title: &str) -> proto::Candidates {
        proto::Candidates {
            copies: self.candidates().iter().map(Into::into).collect(),
            doubt: self.doubt.map(|it| it.text(title)).unwrap_or_default(),
        }
    }
}

/// Ranks the copies of one volume. `current` is the line of the data that the volume has, or had until it was lost.
#[must_use]
pub fn rank(mut copies: Vec<DataCopy>, current: Option<&Line>) -> Ranking {
    sort(&mut copies, current);
    let Some((best, rivals, doubt)) = choose(&copies, current) else {
        return Ranking {
            copies,
            ..Ranking::default()
        };
    };
    let mut numbered = Vec::from_iter(copies.into_iter().enumerate());
    numbered.sort_by_key(|(at, _)| (*at != best, !rivals.contains(at)));
    Ranking {
        copies: numbered.into_iter().map(|(_, copy)| copy).collect(),
        rivals: rivals.iter().filter(|at| **at != best).count(),
        doubt: Some(doubt),
    }
}

/// Sorts copies from new to old, with those of replaced data and of other clusters last. A copy without a line or a place gets
/// those of its cluster's copy that precedes it in time.
fn sort(copies: &mut [DataCopy], current: Option<&Line>) {
    copies.sort_by(|a, b| (&a.cluster, a.at).cmp(&(&b.cluster, b.at)));
    let mut last_at = BTreeMap::new();
    for of_cluster in copies.chunk_by_mut(|a, b| a.cluster == b.cluster) {
        let placed = of_cluster
            .iter()
            .map(|it| it.descent)
            .filter(|it| it.place.is_some());
        let mut known = Descent {
            place: None,
            ..placed.min_by_key(|it| it.place).unwrap_or_default()
        };
        for copy in of_cluster {
            let own = &mut copy.descent;
            let start = current.map(|it| it.start).filter(|it| it.line == own.line);
            match (own.line, own.place) {
                (_, Some(_)) => known = *own,
                (Some(_), None) => own.place = known.place.max(start.and_then(|it| it.place)),
                (None, None) => *own = known,
            }
            last_at.insert(copy.cluster.clone(), copy.at);
        }
    }
    // Of two copies that are alike, the one that is listed later is the newer one.
    copies.reverse();
    copies.sort_by_cached_key(|copy| {
        let is_undone = current.is_some_and(|it| it.start.is_continued && copy.is_replaced(it));
        let cluster = (copy.generation, last_at.get(&copy.cluster).copied());
        (
            copy.kind == CopyKind::Aside,
            is_undone,
            Reverse((cluster, copy.is_following, copy.descent.place, copy.at)),
        )
    });
}

/// Returns the positions of the best of the sorted copies and of its rivals, unless the first is beyond doubt.
fn choose(copies: &[DataCopy], current: Option<&Line>) -> Option<(usize, BTreeSet<usize>, Doubt)> {
    let copies = &copies[..copies.partition_point(|it| it.kind != CopyKind::Aside)];
    let last = copies.first()?;
    let instead = |best: usize, doubt| Some((best, [0].into(), doubt));
    let beside = |rival: usize, doubt| Some((0, [rival].into(), doubt));
    // The data before an empty start may be that of another empty start.
    let earlier = |at: usize, doubt| match (at > 0).then(|| choose(&copies[at..], None)).flatten() {
        Some((best, rivals, Doubt::MoreData)) => {
            let rivals = rivals.into_iter().chain([0]).map(|it| at + it);
            Some((at + best, rivals.chain([0]).collect(), doubt))
        }
        _ => instead(at, doubt),
    };

    // Until a restored volume has copies of its own, the snapshot that the user has chosen is its last one.
    if let Some(line) =
        current.filter(|line| last.generation.is_none() || last.descent.place < line.start.place)
        && let Some(origin) = &line.origin
        && let Some(at) = copies.iter().position(|it| it.id == origin.snapshot)
    {
        return instead(at, Doubt::Restored).filter(|_| at != 0);
    }
    if current.is_some_and(|line| last.is_replaced(line)) {
        return beside(0, Doubt::Replaced);
    }
    if last.bytes == Some(0) {
        let with_data = copies.iter().position(|it| it.bytes != Some(0));
        return earlier(with_data.unwrap_or(0), Doubt::Empty);
    }

    let mut seen = BTreeSet::from([last.line()]);
    let others = Vec::from_iter((0..copies.len()).filter(|at| seen.insert(copies[*at].line())));
    let other = |is_rival: &dyn Fn(&DataCopy) -> bool| {
        others.iter().copied().find(|at| is_rival(&copies[*at]))
    };
    if last.generation.is_none()
        && let Some(at) = other(&|it| it.cluster != last.cluster)
    {
        return beside(at, Doubt::SeveralClusters);
    }
    let own = Vec::from_iter((0..copies.len()).filter(|at| copies[*at].line() == last.line()));
    let began_at = own.last().map_or(last.at, |at| copies[*at].at);
    // A program fills an empty volume with some files, so any surplus counts after an empty start.
    let began_empty = |other: &DataCopy| {
        !last.descent.is_continued && (last.descent.line.is_some() || other.generation.is_none())
    };
    let has_more = |other: &DataCopy| match began_empty(other) {
        true => other.exceeds(last, 1) || (other.kind == CopyKind::Standby && last.bytes.is_some()),
        false => other.exceeds(last, 2),
    };
    if let Some(at) = other(&has_more) {
        let is_predecessor = copies[at].generation.is_some() || copies[at].at <= began_at;
        return match began_empty(&copies[at])
            && is_predecessor
            && last.at.since_ms(began_at) < RECENT_MS
        {
            true => earlier(at, Doubt::MoreData),
            false if began_empty(&copies[at]) => beside(at, Doubt::MoreData),
            false => beside(at, Doubt::Shrunk),
        };
    }
    if let Some(at) =
        other(&|it| it.generation.is_none() && it.cluster != last.cluster && it.at > last.at)
    {
        return beside(at, Doubt::LaterElsewhere);
    }
    let mut pairs = copies
        .windows(2)
        .take_while(|pair| last.at.since_ms(pair[0].at) < RECENT_MS);
    if let Some(at) =
        pairs.position(|pair| pair[0].line() == last.line() && pair[0].is_reset_since(&pair[1]))
    {
        return beside(at + 1, Doubt::Reset);
    }
    let mut recent = own
        .windows(2)
        .take_while(|pair| last.at.since_ms(copies[pair[0]].at) < RECENT_MS);
    let loss = recent.find(|pair| {
        copies[pair[1]].exceeds(&copies[pair[0]], 2) && copies[pair[1]].exceeds(last, 2)
    })?;
    beside(loss[1], Doubt::Shrunk)
}

#[cfg(test)]
mod tests;
