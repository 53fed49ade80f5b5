//! The bin: removed volumes of services stay for two days, under a name such as `shop_db.in-bin-20260102-030405`.
//!
//! They are set aside like other copies, and a restore puts them back in the same way. Lists of volumes leave them out.

use super::error::VolumeError;
use super::local::Volumes;
use super::record::{ANONYMOUS_LABEL, VolumeRecord};
use api::findings::{EVENT_SHOWN_MS, EVENT_WARNS_MS};
use api::model::{Strain, StrainKind, Timestamp, aside_time, bin_name, bin_origin};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

const KEPT: Duration = Duration::from_hours(48);
/// Age from which the clock is more likely wrong than the machine was off for so long.
const AGE_MAX: Duration = Duration::from_hours(30 * 24);
/// Most volumes in the bin. The node's description has their names.
const VOLUMES_MAX: usize = 500;
/// Interval at which the free space is checked while the bin has a volume.
const INTERVAL: Duration = Duration::from_secs(2);

/// The part of the bin that is in memory.
#[derive(Debug)]
pub(super) struct Bin {
    filled: Notify,
    /// Time and report of the last early deletion.
    emptied: watch::Sender<Option<(Timestamp, Strain)>>,
    /// Keeps `emptied` for the next daemon.
    file: PathBuf,
}

impl Bin {
    pub fn load(file: PathBuf) -> Self {
        let json = fs::read(&file).unwrap_or_default();
        Self {
            filled: Notify::new(),
            emptied: watch::Sender::new(serde_json::from_slice(&json).ok()),
            file,
        }
    }
}

/// Returns true if a volume's time is over. `watched` is the time for which this daemon has had it in the bin.
fn has_expired(name: &str, now: Timestamp, watched: Duration) -> bool {
    let age = Duration::from_millis(now.since_ms(aside_time(name).unwrap_or(now)));
    watched >= KEPT || (KEPT..AGE_MAX).contains(&age)
}

/// These methods block, except [`Self::tend_bin`].
impl Volumes {
    /// Returns the names of the volumes in the bin, the oldest first.
    pub(crate) fn in_bin(&self) -> Vec<String> {
        let mut names = self.directories();
        names.retain(|name| bin_origin(name).is_some());
        names.sort_by_cached_key(|name| aside_time(name));
        names
    }

    /// Moves a directory with the layout of a volume to the bin, and returns its name there.
    pub(super) fn move_to_bin(
        &self,
        name: &str,
        dir: &Path,
        mut record: VolumeRecord,
    ) -> Result<String, VolumeError> {
        // Otherwise the managers would not learn of its return.
        record.labels.remove(ANONYMOUS_LABEL);
        let new_name = self.free_name(|at| bin_name(name, at), rpc::now());
        let moved = self.rename_to((name, new_name), dir, record, "removed");
        self.bin().filled.notify_one();
        moved
    }

    /// Deletes the oldest volumes in the bin while space is short. Returns true if there is enough then.
    pub(super) fn empty_bin_while(&self, is_short: impl Fn() -> bool) -> bool {
        let names = self.in_bin();
        let excess = names.len().saturating_sub(VOLUMES_MAX);
        let due = names
            .iter()
            .enumerate()
            .take_while(|(index, _)| *index < excess || is_short());
        for (_, name) in due.filter(|(_, name)| self.delete_from_bin(name)) {
            self.note_early_deletion(bin_origin(name).unwrap_or(name));
        }
        !is_short()
    }

    /// Reports that a volume could not stay in the bin.
    pub(super) fn note_early_deletion(&self, name: &str) {
        tracing::warn!(
            volume = name,
            "deleted a removed volume early, for lack of room"
        );
        let strain = Strain {
            kind: StrainKind::BinEmptied,
            name: name.into(),
            amount: self.early_deletions().map_or(0, |earlier| earlier.amount) + 1,
            ..Strain::default()
        };
        let (bin, emptied) = (self.bin(), (rpc::now(), strain));
        // On a full disk, the report lasts only as long as this daemon.
        let _ = serde_json::to_vec(&emptied).map(|json| fs::write(&bin.file, json));
        bin.emptied.send_replace(Some(emptied));
        self.notify();
    }

    /// Returns the report of early deletions, for a day after the last one.
    pub(crate) fn early_deletions(&self) -> Option<Strain> {
        let (at, strain) = self.bin().emptied.borrow().clone()?;
        let is_within = |ms| rpc::now().0.abs_diff(at.0) < ms;
        is_within(EVENT_SHOWN_MS).then(|| Strain {
            reference: is_within(EVENT_WARNS_MS).into(),
            ..strain
        })
    }

    fn delete_from_bin(&self, name: &str) -> bool {
        let deleted = self.remove_volume(name, super::Removal::Permanent);
        // An interrupted deletion leaves a directory that is no volume.
        deleted.is_ok()
            || (self.dir_of(name).exists()
                && !self.mountpoint(name).exists()
                && self.locked(name, || self.delete(name)).is_ok())
    }

    /// Deletes the volumes whose time is over or whose space is needed. Has no timer while the bin is empty.
    pub(crate) async fn tend_bin(self) {
        let mut seen = BTreeMap::<String, Instant>::new();
        loop {
            let volumes = self.clone();
            let pass = move || {
                let since = |name: String| {
                    (
                        name.clone(),
                        seen.get(&name).copied().unwrap_or_else(Instant::now),
                    )
                };
                let mut all = BTreeMap::from_iter(volumes.in_bin().into_iter().map(since));
                all.retain(|name, since| {
                    !(has_expired(name, rpc::now(), since.elapsed())
                        && volumes.delete_from_bin(name))
                });
                volumes.make_room();
                all
            };
            seen = support::task::spawn_blocking(pass)
                .await
                .unwrap_or_default();
            match seen.is_empty() {
                true => self.bin().filled.notified().await,
                false => tokio::time::sleep(INTERVAL).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::RestoredCopy;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn a_volume_stays_for_two_days_also_with_a_wrong_clock() {
        let name = bin_name("db", Timestamp(1_000 * DAY_MS));
        for (day, watched_hours, expected) in [
            (1_001, 24, false),
            (1_002, 0, true),
            (5_000, 47, false),
            (5_000, 48, true),
            (1, 47, false),
            (1, 48, true),
        ] {
            assert_eq!(
                has_expired(
                    &name,
                    Timestamp(day * DAY_MS),
                    Duration::from_hours(watched_hours)
                ),
                expected,
                "{day}"
            );
        }
    }

    #[test]
    fn a_short_disk_costs_the_oldest_volumes_that_no_restore_needs() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path());
        let names = [("c", 1), ("b", 2), ("a", 3)]
            .map(|(name, day)| bin_name(name, Timestamp(day * DAY_MS)));
        for name in &names {
            volumes.create(name, &VolumeRecord::default()).unwrap();
        }
        assert!(volumes.empty_bin_while(|| false) && volumes.early_deletions().is_none());
        assert!(volumes.list(&[]).is_empty() && volumes.names_with_data().is_empty());
        let copy = RestoredCopy {
            name: "c".into(),
            id: api::model::CopyId(1),
        };
        volumes.choose_aside(&copy, &names[0]).unwrap();
        assert!(volumes.empty_bin_while(|| volumes.in_bin().len() > 2));
        assert_eq!(volumes.in_bin(), [names[0].as_str(), &names[2]]);
        assert_eq!(volumes.early_deletions().unwrap().name, "b");
        let restarted = Volumes::new(dir.path());
        assert_eq!(restarted.early_deletions(), volumes.early_deletions());
    }
}
