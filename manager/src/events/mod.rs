//! History of what happened to nodes, services, tasks and other objects, for `clusterctl events`.
//!
//! Each manager makes it from the changes that it applies, so all have the same events, back to the manager's start. The
//! log's index identifies an event on every manager, so that a reader can continue at another one.

mod describe;
mod standbys;

use api::proto::ClusterEvent;
use api::state::State;
use raft_store::{Handle, WatchEvent};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Maximum number of events that are kept.
const EVENTS_MAX: usize = 10_000;

/// Events of this manager, the oldest first.
#[derive(Debug)]
pub(crate) struct EventHistory {
    events: Mutex<VecDeque<ClusterEvent>>,
    /// Revision of the newest event.
    newest: watch::Sender<u64>,
}

impl Default for EventHistory {
    fn default() -> Self {
        Self {
            events: Mutex::default(),
            newest: watch::Sender::new(0),
        }
    }
}

impl EventHistory {
    fn events(&self) -> MutexGuard<'_, VecDeque<ClusterEvent>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records events until it is stopped.
    pub async fn record(&self, handle: Handle, stop: CancellationToken) {
        let mut watcher = handle.watch();
        loop {
            let watched = tokio::select! {
                watched = watcher.next() => watched,
                () = stop.cancelled() => return,
            };
            match watched {
                WatchEvent::Changes { revision, events } => {
                    let new = handle.read(|state| {
                        let described = events.iter().flat_map(|e| describe::describe(state, e));
                        described.collect::<Vec<_>>()
                    });
                    self.add(revision, new);
                }
                // The watch has skipped changes, so there is nothing to describe.
                WatchEvent::Resync => {}
                WatchEvent::Closed => return,
            }
        }
    }

    fn add(&self, revision: u64, new: Vec<ClusterEvent>) {
        if new.is_empty() {
            return;
        }
        let mut events = self.events();
        let latest = events.back().map_or(0, |last| last.at);
        events.extend(new.into_iter().map(|event| ClusterEvent {
            revision,
            // The removal of an object has no time of its own.
            at: if event.at == 0 {
                latest.max(rpc::now().0)
            } else {
                event.at
            },
            ..event
        }));
        let excess = events.len().saturating_sub(EVENTS_MAX);
        events.drain(..excess);
        drop(events);
        self.newest.send_replace(revision);
    }

    /// Returns up to `limit` events after a revision, all of one revision together.
    pub fn after(&self, revision: u64, limit: usize) -> Vec<ClusterEvent> {
        let events = self.events();
        let first = events.partition_point(|event| event.revision <= revision);
        let mut found: Vec<ClusterEvent> = Vec::new();
        for event in events.range(first..) {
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

    /// Subscribes to the revision of the newest event.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.newest.subscribe()
    }
}

/// Returns the host name of a task's node.
fn hostname(state: &State, task: &api::model::Task) -> String {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    node.map(|node| node.description.hostname.clone())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_bounded_and_can_be_continued() {
        let history = EventHistory::default();
        let event = ClusterEvent {
            at: 1,
            ..ClusterEvent::default()
        };
        for revision in 1..=6_000 {
            history.add(revision, vec![event.clone(); 2]);
        }
        let all = history.after(0, usize::MAX);
        assert_eq!(all.len(), EVENTS_MAX);
        assert_eq!(all[0].revision, 1_001);
        let revisions = |events: Vec<ClusterEvent>| -> Vec<u64> {
            events.into_iter().map(|event| event.revision).collect()
        };
        assert_eq!(revisions(history.after(5_998, 1)), [5_999, 5_999]);
        assert_eq!(revisions(history.after(5_999, 9)), [6_000, 6_000]);
        assert_eq!(revisions(history.after(6_000, 9)), [0; 0]);
        assert_eq!(*history.watch().borrow(), 6_000);
    }
}
