//! The two views of a manager's events: the history, and the last events one by one for readers that follow. Pure.

use super::history::{BYTES_MAX, EVENTS_MAX, History};
use api::proto::ClusterEvent;
use prost::Message;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct Journal {
    history: History,
    /// The last events, none of them counted. Most are shared with the history.
    recent: VecDeque<Arc<ClusterEvent>>,
    recent_bytes: usize,
    /// `recent` has all events after this revision.
    recent_after: u64,
    /// Revision up to which transactions were added.
    seen: u64,
    /// Number of the merges that have changed the history.
    merges: u64,
}

impl Journal {
    /// Creates a journal from stored events, the oldest first.
    pub fn of(stored: Vec<ClusterEvent>) -> Self {
        let mut journal = Self::default();
        for event in stored {
            if event.revision >= journal.seen {
                journal.seen = event.revision;
                journal.history.add(Arc::new(event));
            }
        }
        journal.recent_after = journal.seen;
        journal
    }

    pub fn seen(&self) -> u64 {
        self.seen
    }

    pub fn merges(&self) -> u64 {
        self.merges
    }

    /// Adds the events of a transaction, unless it was added before.
    pub fn add(&mut self, revision: u64, events: Vec<ClusterEvent>) {
        if revision <= self.seen {
            return;
        }
        self.seen = revision;
        for mut event in events {
            // Tasks end after their service has been removed.
            if event.kind == "task" && event.stack.is_empty() {
                event.stack = self.history.stack_of(&event).unwrap_or_default().into();
            }
            let event = Arc::new(event);
            self.history.add(event.clone());
            self.recent_bytes += event.encoded_len();
            self.recent.push_back(event);
        }
        while (self.recent.len() > EVENTS_MAX || self.recent_bytes > BYTES_MAX)
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.encoded_len();
            self.recent_after = self.recent_after.max(oldest.revision);
        }
    }

    /// Adds the entries of another manager's history for the revisions that this one has passed without an event.
    /// Returns whether there were any.
    pub fn merge(&mut self, other: Vec<ClusterEvent>) -> bool {
        let own = self.history.after(0).chain(&self.recent);
        let own: BTreeSet<u64> = own.map(|event| event.revision).collect();
        let missing = other
            .into_iter()
            .filter(|event| event.revision <= self.seen && !own.contains(&event.revision));
        let mut all: Vec<_> = missing.map(Arc::new).collect();
        let Some(last) = all.iter().map(|event| event.revision).max() else {
            return false;
        };
        all.extend(self.history());
        all.sort_by_key(|event| event.revision);
        self.history = History::default();
        all.into_iter().for_each(|event| self.history.add(event));
        self.recent_after = self.recent_after.max(last);
        self.merges += 1;
        true
    }

    /// Returns the history, the oldest entry first.
    pub fn history(&self) -> Vec<Arc<ClusterEvent>> {
        self.history.after(0).cloned().collect()
    }

    /// Returns whether [`Self::after`] has each event after a revision by itself.
    pub fn has_all_after(&self, revision: u64) -> bool {
        revision >= self.recent_after
    }

    /// Returns up to `limit` events after a revision, all of one revision together. Those that are no longer kept one by
    /// one come from the history.
    pub fn after(&self, revision: u64, limit: usize) -> Vec<Arc<ClusterEvent>> {
        let older = self.history.after(revision);
        let older = older.take_while(|event| event.revision <= self.recent_after);
        let start = revision.max(self.recent_after);
        let first = self.recent.partition_point(|event| event.revision <= start);
        let mut found: Vec<Arc<ClusterEvent>> = Vec::new();
        for event in older.chain(self.recent.range(first..)) {
            let is_new = found
                .last()
                .is_some_and(|last| last.revision != event.revision);
            if found.len() >= limit && is_new {
                break;
            }
            found.push(event.clone());
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::tests::task;
    use super::*;

    fn revisions(events: Vec<Arc<ClusterEvent>>) -> Vec<u64> {
        events.iter().map(|event| event.revision).collect()
    }

    fn running(revision: u64) -> ClusterEvent {
        task(revision, "web.1", 1, "running")
    }

    #[test]
    fn the_events_are_bounded_and_can_be_continued() {
        let mut journal = Journal::default();
        for revision in 1..=6_000 {
            journal.add(revision, vec![running(revision); 2]);
        }
        let all = journal.after(0, usize::MAX);
        assert_eq!((all.len(), all[0].revision), (EVENTS_MAX, 1_001));
        assert_eq!(revisions(journal.after(5_998, 1)), [5_999, 5_999]);
        assert_eq!(revisions(journal.after(5_999, 9)), [6_000, 6_000]);
        assert_eq!(revisions(journal.after(6_000, 9)), [0; 0]);
        assert_eq!(revisions(journal.after(u64::MAX, 9)), [0; 0]);
        assert!(journal.has_all_after(1_000) && !journal.has_all_after(999));
    }

    #[test]
    fn followers_get_each_end_of_a_crash_loop() {
        let mut journal = Journal::default();
        for id in 1..=3 {
            journal.add(id.into(), vec![task(id.into(), "web.1", id, "failed")]);
        }
        assert_eq!(revisions(journal.history()), [3]);
        let followed = journal.after(0, 9);
        assert!(followed.iter().all(|event| event.count == 0));
        assert_eq!(revisions(followed), [1, 2, 3]);
    }

    #[test]
    fn transactions_that_are_applied_again_add_nothing() {
        let mut journal = Journal::of(vec![running(1), running(2)]);
        for revision in 1..=3 {
            journal.add(revision, vec![running(revision)]);
        }
        assert_eq!(revisions(journal.history()), [1, 2, 3]);
        assert_eq!(revisions(journal.after(0, 9)), [1, 2, 3]);
    }

    #[test]
    fn a_merge_fills_gaps_and_leaves_later_events_to_the_log() {
        let mut journal = Journal::of(vec![running(1)]);
        journal.add(5, vec![running(5)]);
        let leaders = || (2..=6).map(running).collect::<Vec<_>>();
        assert!(journal.merge(leaders()));
        assert!(!journal.merge(leaders()));
        journal.add(6, vec![running(6)]);
        assert_eq!(revisions(journal.history()), [1, 2, 3, 4, 5, 6]);
        assert_eq!(revisions(journal.after(2, 9)), [3, 4, 5, 6]);
    }

    #[test]
    fn a_task_keeps_its_stack_after_the_removal_of_its_service() {
        let mut journal = Journal::of(vec![ClusterEvent {
            stack: "shop".into(),
            ..running(1)
        }]);
        let events = [(1, "shutdown"), (2, "running")].map(|(id, a)| task(2, "web.1", id, a));
        journal.add(2, events.into());
        let later = journal.after(1, 9);
        assert_eq!((&*later[0].stack, &*later[1].stack), ("shop", ""));
    }
}
