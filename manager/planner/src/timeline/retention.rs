//! Keeps the releases of a stack for as long as its data can return, within bounds.

use super::release_of;
use crate::lookup;
use api::model::{BackupPolicy, RestoreSource, Timeline, Timestamp};
use api::state::State;
use prost::Message;
use scheduler::releases::restore_point;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Largest number of releases that a stack keeps for its data's sake.
pub const RELEASES_MAX: usize = 50;
/// Number in an entry that stands for several releases, none of which is kept.
pub(super) const SEVERAL_RELEASES: u32 = 0;
const ENTRIES_MAX: usize = 500;
/// Limit of a timeline. Only the configurations of `service update` are large.
const BYTES_MAX: usize = 1 << 20;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Returns the numbers of the releases that have run within the window of a stack's backups. Of too many, those stay that have
/// run longest, so a script that deploys in a loop displaces its own releases.
#[must_use]
pub fn needed_releases(state: &State, stack: &str, now: Timestamp) -> BTreeSet<u32> {
    let Some(window_ms) = window_ms(state, stack, now) else {
        return BTreeSet::new();
    };
    let entries = super::entries(state, stack);
    let ends = entries.iter().skip(1).map(|next| next.from).chain([now]);
    let mut ran_ms: BTreeMap<u32, u64> = BTreeMap::new();
    for (entry, end) in entries.iter().zip(ends) {
        if now.since_ms(end) <= window_ms && release_of(state, stack, entry).is_some() {
            *ran_ms.entry(entry.release).or_default() += end.since_ms(entry.from);
        }
    }
    // The snapshots with the data of a release belong to the next one, however briefly that has run.
    for (number, ms) in ran_ms.clone() {
        if let Some(keeper) = release_with_snapshots_of(state, stack, number) {
            let own_ms = ran_ms.entry(keeper).or_default();
            *own_ms = ms.max(*own_ms);
        }
    }
    let mut numbers: Vec<u32> = ran_ms.keys().rev().copied().collect();
    numbers.sort_by_key(|number| Reverse(ran_ms[number]));
    numbers.into_iter().take(RELEASES_MAX).collect()
}

fn release_with_snapshots_of(state: &State, stack: &str, number: u32) -> Option<u32> {
    let next = restore_point::after(state, lookup::release(state, stack, number).ok()?)?;
    let has_snapshots = next
        .restore_point()
        .any(|point| point.kind() != RestoreSource::PointInTime);
    has_snapshots.then_some(next.number)
}

/// Returns the longest time by which a stack's data can return. A stack without backups returns with the whole cluster.
fn window_ms(state: &State, stack: &str, now: Timestamp) -> Option<u64> {
    let policies = &state.stacks().get(stack)?.policies;
    let own = policies
        .values()
        .flat_map(|policy| &policy.backup)
        .map(window_of);
    let volumes = policies
        .keys()
        .filter_map(|name| state.volumes().get(name.as_str()));
    let last_backups = volumes
        .flat_map(|volume| &volume.backups)
        .flat_map(|record| &record.last);
    own.chain(last_backups.map(|last| now.since_ms(last.at)))
        .max()
        .or_else(|| {
            state
                .all_policies()
                .flat_map(|(_, policy)| &policy.backup)
                .map(window_of)
                .max()
        })
}

fn window_of(policy: &BackupPolicy) -> u64 {
    let keep = policy.keep.unwrap_or_default();
    let of_snapshots = (u64::from(keep.hourly) * HOUR_MS).max(u64::from(keep.daily) * DAY_MS);
    policy
        .point_in_time_ms
        .unwrap_or(of_snapshots)
        .max(2 * DAY_MS)
}

/// Lets go of what dropped releases have held, and applies the bounds.
pub(super) fn shorten(state: &State, stack: &str, timeline: &mut Timeline) {
    for entry in &mut timeline.entries {
        if release_of(state, stack, entry).is_none() {
            entry.changed.clear();
        }
    }
    // A script that deploys in a loop must not push out the entries before it.
    if timeline.entries.len() > ENTRIES_MAX {
        timeline.entries.dedup_by(|later, earlier| {
            let are_dropped = release_of(state, stack, earlier).is_none()
                && release_of(state, stack, later).is_none();
            if are_dropped {
                earlier.release = SEVERAL_RELEASES;
            }
            are_dropped
        });
    }
    while timeline.entries.len() > ENTRIES_MAX
        || (timeline.entries.len() > 1
            && api::proto::Timeline::from(&*timeline).encoded_len() > BYTES_MAX)
    {
        timeline.entries.remove(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{deploy, two_nodes, web_stack};
    use api::model::TimelineEntry;

    #[test]
    fn a_loop_of_deploys_leaves_the_entries_before_it() {
        let mut state = two_nodes();
        deploy(&mut state, &web_stack("shop", "", ""), "");
        let released_at = state.releases("shop").next().unwrap().meta.created_at;
        let entries = (1..=600).map(|release| TimelineEntry {
            from: Timestamp(release.into()),
            release,
            released_at,
            changed: Vec::new(),
            absent: Vec::new(),
        });
        let mut timeline = Timeline {
            entries: entries.collect(),
        };
        shorten(&state, "shop", &mut timeline);
        let left: Vec<_> = timeline
            .entries
            .iter()
            .map(|entry| (entry.from.0, entry.release))
            .collect();
        assert_eq!(left, [(1, 1), (2, SEVERAL_RELEASES)]);
    }
}
