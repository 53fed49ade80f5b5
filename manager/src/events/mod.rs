//! History of what happened to nodes, services, tasks and other objects, for `clusterctl events`.
//!
//! ```text
//! store's last transactions ──describe──► Journal ──► readers
//!                     the leader's history ──┘ └──saver──► file
//! ```
//!
//! Each manager makes the events from the transactions that it applies, so all have the same ones. The revision
//! identifies an event on every manager, so that a reader can continue at another one. The store only buffers its
//! transactions, and never waits for anything here.
//!
//! A start reads the file, and takes the events that the file lacks from the entries that the store has applied again.
//! A manager that has skipped entries, or has lost its file, copies their events from the leader.

mod describe;
mod file;
mod history;
mod journal;
mod records;
mod saver;
mod settings;
mod volumes;

pub(crate) use file::FILE;

use crate::local_node::LocalNode;
use api::proto::control_client::ControlClient;
use api::proto::{ClusterEvent, EventsRequest};
use api::state::State;
use file::EventFile;
use journal::Journal;
use raft_store::{DataKey, Handle, WatchEvent};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

/// Timeout of the call for the leader's history, and the pause after a failed one.
const COPY_BOUND: Duration = Duration::from_secs(10);

/// Events of this manager.
pub(crate) struct EventHistory {
    handle: Handle,
    journal: Mutex<Journal>,
    /// Notified when the journal has new events.
    changed: watch::Sender<()>,
    /// Notified when the journal may lack events that the leader has.
    gap: Notify,
}

impl EventHistory {
    /// Reads the file in the folder of the replicated state, and starts the tasks that record and save events.
    pub fn start(
        local: &LocalNode,
        dir: &Path,
        key: &DataKey,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let (file, journal) = rpc::blocking(|| {
            let (file, stored) = EventFile::open(dir, key.clone());
            (file, Journal::of(stored))
        });
        let saved = journal.seen();
        let this = Arc::new(Self {
            handle: local.handle.clone(),
            journal: Mutex::new(journal),
            changed: watch::Sender::new(()),
            gap: Notify::new(),
        });
        if !file.is_whole() {
            this.gap.notify_one();
        }
        tasks.spawn(saver::run(this.clone(), file, saved, stop.clone()));
        let (history, local, stop) = (this.clone(), local.clone(), stop.clone());
        tasks.spawn(async move {
            tokio::select! {
                () = history.record() => {}
                () = history.fill_gaps(&local) => {}
                () = stop.cancelled() => {}
            }
        });
        this
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the journal with the events of all transactions that were applied so far.
    fn current(&self) -> MutexGuard<'_, Journal> {
        let mut journal = self.journal();
        // A copy, so that entries can be applied meanwhile.
        let state = self.handle.read(State::clone);
        let mut has_changed = false;
        for applied in self.handle.applied_after(journal.seen()) {
            if applied.revision <= state.revision() {
                let events = describe::transaction(&state, &applied);
                has_changed |= !events.is_empty();
                journal.add(applied.revision, events);
            }
        }
        journal.add(state.revision(), Vec::new());
        if has_changed {
            self.changed.send_replace(());
        }
        journal
    }

    /// Records events until the store is closed.
    async fn record(&self) {
        let mut watcher = self.handle.watch();
        // A watcher begins with a resync.
        watcher.next().await;
        drop(self.current());
        loop {
            let is_gap = match watcher.next().await {
                WatchEvent::Changes { revision, .. } if revision <= self.journal().seen() => {
                    continue;
                }
                WatchEvent::Changes { .. } => false,
                WatchEvent::Resync => true,
                WatchEvent::Closed => return,
            };
            drop(self.current());
            if is_gap {
                self.gap.notify_one();
            }
            tokio::task::consume_budget().await;
        }
    }

    /// Adds the leader's events after each gap. A manager that leads waits until another one does.
    async fn fill_gaps(&self, local: &LocalNode) {
        let mut leadership = self.handle.leadership();
        loop {
            self.gap.notified().await;
            let follows = leadership.wait_for(|now| !now.own && now.leader.is_some());
            let Some(leader) = follows.await.ok().and_then(|now| now.leader.clone()) else {
                // Raft has stopped.
                return;
            };
            match timeout(COPY_BOUND, history_of(local, &leader.addr)).await {
                Ok(Ok(events)) => {
                    if rpc::blocking(|| self.current().merge(events)) {
                        self.changed.send_replace(());
                    }
                }
                failed => {
                    let error = failed.map(Result::err);
                    tracing::debug!(?error, "the leader's events can't be copied yet");
                    sleep(COPY_BOUND).await;
                    self.gap.notify_one();
                }
            }
        }
    }

    /// Returns the history, in which a crash loop is one entry, and the revision up to which it goes.
    pub fn past(&self) -> (Vec<Arc<ClusterEvent>>, u64) {
        let journal = self.current();
        (journal.history(), journal.seen())
    }

    /// Returns up to `limit` events after a revision, all of one revision together.
    pub fn after(&self, revision: u64, limit: usize) -> Vec<Arc<ClusterEvent>> {
        self.current().after(revision, limit)
    }

    /// Returns a receiver that is notified of new events.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

/// Returns the history of the manager at `host:port`.
async fn history_of(local: &LocalNode, addr: &str) -> Result<Vec<ClusterEvent>, Status> {
    let mut client = ControlClient::new(local.dialer.manager(addr));
    let mut stream = client.events(EventsRequest::default()).await?.into_inner();
    let mut events = Vec::new();
    while let Some(event) = stream.message().await? {
        events.push(event);
    }
    Ok(events)
}
