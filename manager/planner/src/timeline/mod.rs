//! Records what each stack has run at each second, so that data of a time returns with the code that fits it.
//!
//! `observe` adds the entries, and `retention` decides how long they and their releases last. Only a cluster with a repository
//! stores timelines.

mod observe;
pub mod retention;

pub use observe::advance;

use crate::refusal::Refusal;
use api::message;
use api::model::{Release, ReleaseResult, Timeline, TimelineEntry, Timestamp};
use api::state::State;
use api::text::format_timestamp;
use std::borrow::Cow;

/// Returns the release of a time, with the services as they ran then.
///
/// # Errors
/// If the stack no longer keeps it.
pub fn ran_at(state: &State, stack: &str, at: Timestamp) -> Result<Release, Refusal> {
    let entries = entries(state, stack);
    let time = format_timestamp(at.0);
    let Some(index) = entries.iter().rposition(|entry| entry.from <= at) else {
        return Err(Refusal::first(message!(
            "stack {stack} keeps no release that ran at {time}"
        )));
    };
    let mut entry = &entries[index];
    // Nobody wants a release back that the cluster has undone. The version after its rollback has worked with the same data.
    if release_of(state, stack, entry).is_some_and(|release| release.undone().is_some()) {
        let undone = entry.release;
        let mut others = entries[index..].iter().chain(entries[..index].iter().rev());
        entry = others
            .find(|other| other.release != undone)
            .unwrap_or(entry);
    }
    match release_of(state, stack, entry) {
        Some(release) => Ok(entry.applied_to(release)),
        None if entry.release == retention::SEVERAL_RELEASES => Err(Refusal::first(message!(
            "stack {stack} no longer keeps the release that ran at {time}"
        ))),
        None => Err(Refusal::first(message!(
            "stack {stack} ran release {} at {time}, and no longer keeps it",
            entry.release
        ))),
    }
}

/// Returns true if a stack's first release is later than a time.
#[must_use]
pub fn began_after(state: &State, stack: &str, at: Timestamp) -> bool {
    entries(state, stack)
        .first()
        .is_some_and(|first| first.release == 1 && first.from > at)
}

/// Returns the entries of a stack, the oldest first.
fn entries<'a>(state: &'a State, stack: &str) -> Cow<'a, [TimelineEntry]> {
    match state.record::<Timeline>(stack) {
        Some(stored) => Cow::Borrowed(&stored.content.entries),
        None => Cow::Owned(first_entries(state, stack)),
    }
}

/// Returns the beginning of a timeline: the releases that have worked before it, as with 0.5.0, each from its restore point on.
fn first_entries(state: &State, stack: &str) -> Vec<TimelineEntry> {
    let worked = state
        .releases(stack)
        .rev()
        .filter(|stored| stored.content.result == ReleaseResult::Succeeded);
    let entries = worked.map(|stored| {
        let saved_at = stored
            .content
            .restore_point()
            .map(|data| data.taken_at.plus_ms(1));
        TimelineEntry {
            from: saved_at.fold(stored.meta.created_at, Timestamp::max),
            release: stored.content.number,
            released_at: stored.meta.created_at,
            ..TimelineEntry::default()
        }
    });
    entries.collect()
}

fn release_of<'a>(state: &'a State, stack: &str, entry: &TimelineEntry) -> Option<&'a Release> {
    let mut releases = state.releases(stack);
    let stored = releases.find(|stored| {
        stored.content.number == entry.release && stored.meta.created_at == entry.released_at
    })?;
    Some(stored.content)
}
