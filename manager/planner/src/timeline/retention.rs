//! Keeps the releases of a stack for as long as its data can return, within bounds.

use super::release_of;
use api::model::{BackupPolicy, Timeline, Timestamp};
use api::state::State;
use prost::Message;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Largest number of releases that a stack keeps for its data's sake.
pub const RELEASES_MAX: usize = 50;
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
    let mut numbers: Vec<u32> = ran_ms.keys().rev().copied().collect();
    numbers.sort_by_key(|number| Reverse(ran_ms[number]));
    numbers.into_iter().take(RELEASES_MAX).collect()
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
    while timeline.entries.len() > ENTRIES_MAX
        || (timeline.entries.len() > 1
            && api::proto::Timeline::from(&*timeline).encoded_len() > BYTES_MAX)
    {
        timeline.entries.remove(0);
    }
}
