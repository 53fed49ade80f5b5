//! Watching the state: a buffer of the last changes, and watchers that read it.
//!
//! A watcher gets [`WatchEvent::Resync`] at its beginning, when it falls behind the buffer, and when a snapshot
//! replaces the state. It then has to read the whole state. So subscribe first, then read.

use api::model::Timestamp;
use api::state::Event;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Most transactions in the buffer.
const TRANSACTIONS_MAX: usize = 1024;
/// Most events in the buffer, unless a single transaction has more. Events hold objects that the state no longer has.
const EVENTS_MAX: usize = 8192;

/// Event that a watcher receives.
#[derive(Debug, Clone)]
pub enum WatchEvent {
    /// Changes of one transaction. Transactions come in order and without gaps.
    Changes {
        /// Revision of the transaction.
        revision: u64,
        /// The changes.
        events: Arc<[Event]>,
    },
    /// Request to read the whole state. The changes that follow may include some up to the revision that was read; a
    /// watcher for which that matters has to skip them.
    Resync,
    /// End of the store.
    Closed,
}

/// A transaction that was applied.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Revision of the transaction.
    pub revision: u64,
    /// Time of its proposal, which is the same on all managers.
    pub at: Timestamp,
    /// Its changes.
    pub events: Arc<[Event]>,
}

#[derive(Debug, Default)]
struct Buffer {
    /// Number of the first transaction in the buffer, counted from the start of the store.
    first: u64,
    transactions: VecDeque<Applied>,
    /// Number of events of all transactions.
    events: usize,
}

/// Buffer of the last changes.
#[derive(Debug)]
pub struct EventBuffer {
    buffer: Mutex<Buffer>,
    /// Removed by [`EventBuffer::close`], which ends all watchers.
    senders: Mutex<Option<Senders>>,
    next: watch::Receiver<u64>,
    cluster: watch::Receiver<()>,
}

#[derive(Debug)]
struct Senders {
    /// Number of the next transaction.
    next: watch::Sender<u64>,
    /// Changes of the cluster object.
    cluster: watch::Sender<()>,
}

impl Default for EventBuffer {
    fn default() -> Self {
        let (next_sender, next) = watch::channel(0);
        let (cluster_sender, cluster) = watch::channel(());
        Self {
            buffer: Mutex::default(),
            senders: Mutex::new(Some(Senders {
                next: next_sender,
                cluster: cluster_sender,
            })),
            next,
            cluster,
        }
    }
}

impl EventBuffer {
    /// Creates an empty buffer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self, next: u64, has_cluster_changed: bool) {
        if let Some(senders) = &*self.senders.lock().unwrap_or_else(PoisonError::into_inner) {
            senders.next.send_replace(next);
            if has_cluster_changed {
                senders.cluster.send_replace(());
            }
        }
    }

    /// Adds the changes of an applied transaction, without its time.
    pub fn push(&self, revision: u64, events: Vec<Event>) {
        self.push_at(revision, Timestamp::default(), events);
    }

    /// Returns the transactions after a revision that are still in the buffer.
    pub(crate) fn after(&self, revision: u64) -> Vec<Applied> {
        let buffer = self.buffer();
        let all = &buffer.transactions;
        let first = all.partition_point(|applied| applied.revision <= revision);
        all.range(first..).cloned().collect()
    }

    /// Adds the changes of an applied transaction.
    pub(crate) fn push_at(&self, revision: u64, at: Timestamp, events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        let has_cluster_changed = events.iter().any(|e| matches!(e, Event::Cluster(..)));
        let mut buffer = self.buffer();
        buffer.events += events.len();
        buffer.transactions.push_back(Applied {
            revision,
            at,
            events: events.into(),
        });
        while buffer.transactions.len() > TRANSACTIONS_MAX
            || (buffer.events > EVENTS_MAX && buffer.transactions.len() > 1)
        {
            if let Some(Applied { events, .. }) = buffer.transactions.pop_front() {
                buffer.events -= events.len();
                buffer.first += 1;
            }
        }
        let next = buffer.first + buffer.transactions.len() as u64;
        drop(buffer);
        self.notify(next, has_cluster_changed);
    }

    /// Makes all watchers resync, because the whole state was replaced.
    pub fn restart(&self) {
        let mut buffer = self.buffer();
        // Skips one number, so that every watcher is behind.
        buffer.first += buffer.transactions.len() as u64 + 1;
        buffer.transactions.clear();
        buffer.events = 0;
        let next = buffer.first;
        drop(buffer);
        self.notify(next, true);
    }

    /// Ends all watchers once they have received the remaining changes.
    pub fn close(&self) {
        self.senders
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
    }

    /// Returns a receiver that is notified at the beginning and when the cluster object may have changed. Other writes
    /// don't wake it.
    pub fn cluster(&self) -> watch::Receiver<()> {
        let mut cluster = self.cluster.clone();
        cluster.mark_changed();
        cluster
    }

    /// Creates a watcher.
    pub fn watch(self: &Arc<Self>) -> Watcher {
        Watcher {
            buffer: self.clone(),
            changed: self.next.clone(),
            next: None,
        }
    }
}

/// Receives the changes of the state.
pub struct Watcher {
    buffer: Arc<EventBuffer>,
    changed: watch::Receiver<u64>,
    /// Number of the next transaction to receive. `None` before the first resync.
    next: Option<u64>,
}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watcher")
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl Watcher {
    /// Waits for the next event. Cancel-safe.
    pub async fn next(&mut self) -> WatchEvent {
        loop {
            if let Some(event) = self.try_next() {
                return event;
            }
            if self.changed.changed().await.is_err() {
                // The last changes may have come just before the end.
                return self.try_next().unwrap_or(WatchEvent::Closed);
            }
        }
    }

    /// Returns the next event if there is one already.
    pub fn try_next(&mut self) -> Option<WatchEvent> {
        let buffer = self.buffer.buffer();
        let end = buffer.first + buffer.transactions.len() as u64;
        match self.next {
            Some(next) if next >= buffer.first => {
                let at = usize::try_from(next - buffer.first).ok()?;
                let Applied {
                    revision, events, ..
                } = buffer.transactions.get(at)?.clone();
                self.next = Some(next + 1);
                Some(WatchEvent::Changes { revision, events })
            }
            // A new watcher, or one that has fallen behind.
            _ => {
                self.next = Some(end);
                Some(WatchEvent::Resync)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn event() -> Event {
        Event::Cluster(None, None)
    }

    #[tokio::test]
    async fn a_watcher_begins_with_a_resync_and_ends_with_closed() {
        let buffer = Arc::new(EventBuffer::new());
        buffer.push(1, vec![event()]);
        let mut watcher = buffer.watch();
        buffer.push(2, vec![event()]);
        assert!(matches!(watcher.next().await, WatchEvent::Resync));
        buffer.push(3, vec![event()]);
        buffer.push(4, vec![]);
        buffer.close();
        assert!(matches!(
            watcher.next().await,
            WatchEvent::Changes { revision: 3, .. }
        ));
        for _ in 0..2 {
            assert!(matches!(watcher.next().await, WatchEvent::Closed));
        }
        let mut late = buffer.watch();
        assert!(matches!(late.next().await, WatchEvent::Resync));
        assert!(matches!(late.next().await, WatchEvent::Closed));
    }

    #[tokio::test]
    async fn the_cluster_receiver_ignores_other_changes() {
        let buffer = Arc::new(EventBuffer::new());
        let mut cluster = buffer.cluster();
        cluster.changed().await.expect("at the beginning");
        buffer.push(1, vec![Event::Stack("shop".into(), None, None)]);
        assert!(!cluster.has_changed().expect("open"));
        buffer.push(2, vec![event()]);
        cluster.changed().await.expect("the cluster");
        buffer.restart();
        cluster.changed().await.expect("perhaps the cluster");
        buffer.close();
        assert!(cluster.changed().await.is_err());
    }

    #[tokio::test]
    async fn a_waiting_watcher_is_woken() {
        let buffer = Arc::new(EventBuffer::new());
        let mut watcher = buffer.watch();
        assert!(matches!(watcher.next().await, WatchEvent::Resync));
        let waiting = tokio::spawn(async move { watcher.next().await });
        tokio::task::yield_now().await;
        buffer.push(7, vec![event()]);
        assert!(matches!(
            waiting.await.unwrap(),
            WatchEvent::Changes { revision: 7, .. }
        ));
    }

    #[test]
    fn a_watcher_that_falls_behind_resyncs_once() {
        let buffer = Arc::new(EventBuffer::new());
        let mut watcher = buffer.watch();
        assert!(matches!(watcher.try_next(), Some(WatchEvent::Resync)));
        for revision in 1..=TRANSACTIONS_MAX as u64 + 1 {
            buffer.push(revision, vec![event()]);
        }
        assert!(matches!(watcher.try_next(), Some(WatchEvent::Resync)));
        assert!(watcher.try_next().is_none());
        buffer.push(5_000, vec![event(); EVENTS_MAX + 1]);
        assert_eq!(
            buffer.buffer().transactions.len(),
            1,
            "the number of events is limited, too"
        );
        assert!(matches!(
            watcher.try_next(),
            Some(WatchEvent::Changes {
                revision: 5_000,
                ..
            })
        ));
        buffer.restart();
        assert!(matches!(watcher.try_next(), Some(WatchEvent::Resync)));
        assert!(watcher.try_next().is_none());
    }

    #[derive(Debug, Clone)]
    enum Step {
        Push(usize),
        Restart,
        Receive(usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => (1..1500usize).prop_map(Step::Push),
            1 => Just(Step::Restart),
            6 => (1..1500usize).prop_map(Step::Receive),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_watcher_misses_and_repeats_no_revision(steps in proptest::collection::vec(step(), 1..30)) {
            let buffer = Arc::new(EventBuffer::new());
            let mut watcher = buffer.watch();
            let (mut revision, mut seen) = (0, None);
            for step in steps {
                match step {
                    Step::Push(count) => {
                        for _ in 0..count {
                            revision += 1;
                            buffer.push(revision, vec![event()]);
                        }
                    }
                    Step::Restart => buffer.restart(),
                    Step::Receive(count) => {
                        for _ in 0..count {
                            match watcher.try_next() {
                                // The watcher reads the state, which has this revision.
                                Some(WatchEvent::Resync) => seen = Some(revision),
                                Some(WatchEvent::Changes { revision, .. }) => {
                                    prop_assert_eq!(Some(revision - 1), seen);
                                    seen = Some(revision);
                                }
                                _ => break,
                            }
                        }
                    }
                }
            }
            while let Some(next) = watcher.try_next() {
                seen = Some(match next {
                    WatchEvent::Changes { revision, .. } => revision,
                    _ => revision,
                });
            }
            prop_assert_eq!(seen, Some(revision));
        }
    }
}
