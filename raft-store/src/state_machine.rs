//! openraft's state machine: applies entries to the cluster's state and publishes the changes.
//!
//! All managers have to hold the same state. So an entry that can't be decoded stops this manager instead of being
//! skipped.

use crate::proposal_cache::ProposalCache;
use crate::snapshot_file::Snapshot as StoredSnapshot;
use crate::snapshots::{SnapshotData, Snapshots};
use crate::types::{
    Entry, LogId, Outcome, Peer, SnapshotMeta, StoredMembership, TypeConfig, index_or_zero,
};
use crate::watch::EventBuffer;
use api::convert;
use api::state::{State, Transaction};
use futures_util::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EntryPayload, Membership, OptionalSend};
use std::io;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// openraft with this state machine.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Most entries applied under one lock.
const BATCH: usize = 64;

/// The last applied entry, and the membership up to it.
#[derive(Debug, Clone, Default)]
struct Progress {
    applied: Option<LogId>,
    membership: StoredMembership,
}

struct Inner {
    state: State,
    progress: Progress,
}

/// The replicated state. Cheap to clone.
#[derive(Clone)]
pub struct StateMachine {
    inner: Arc<RwLock<Inner>>,
    pub(crate) events: Arc<EventBuffer>,
    pub(crate) proposals: ProposalCache,
    snapshots: Snapshots,
}

impl std::fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateMachine").finish_non_exhaustive()
    }
}

/// A decoded entry.
enum Command {
    Blank,
    Membership(Membership<u64, Peer>),
    Transaction(Transaction),
}

fn decode(entry: Entry, proposals: &ProposalCache) -> io::Result<(LogId, Command)> {
    let id = entry.log_id();
    let command = match entry.payload {
        EntryPayload::Blank => Command::Blank,
        EntryPayload::Membership(membership) => Command::Membership(membership),
        EntryPayload::Normal(proposal) => match proposals
            .take(&proposal.0)
            .map_or_else(|| convert::decode_transaction(&proposal.0), Ok)
        {
            Ok(transaction) => Command::Transaction(transaction),
            Err(error) => {
                let text = format!(
                    "log entry {} can't be read: {error}; a newer clusterd wrote it: upgrade this one",
                    id.index
                );
                return Err(io::Error::new(io::ErrorKind::Unsupported, text));
            }
        },
    };
    Ok((id, command))
}

fn load(snapshot: &StoredSnapshot) -> io::Result<Inner> {
    let tables = convert::decode_tables(&snapshot.data).map_err(|error| {
        let index = index_or_zero(snapshot.meta.last_log_id.as_ref());
        // The file is undamaged, so only the version can be the cause.
        let text =
            format!("the snapshot of log entry {index} can't be read: {error}; a newer clusterd wrote it: upgrade this one");
        io::Error::new(io::ErrorKind::Unsupported, text)
    })?;
    let progress = Progress {
        applied: snapshot.meta.last_log_id,
        membership: snapshot.meta.last_membership.clone(),
    };
    Ok(Inner {
        state: State::from_tables(tables),
        progress,
    })
}

impl Inner {
    fn apply(&mut self, events: &EventBuffer, id: LogId, command: Command) -> Outcome {
        self.progress.applied = Some(id);
        match command {
            Command::Blank => self.state.set_revision(id.index),
            Command::Membership(membership) => {
                self.progress.membership = StoredMembership::new(Some(id), membership);
                self.state.set_revision(id.index);
            }
            Command::Transaction(transaction) => {
                let at = transaction.at;
                match self.state.apply(id.index, transaction) {
                    // Published under the lock, so that whoever reads the state then gets every later event.
                    Ok(changes) => events.push_at(id.index, at, changes),
                    Err(refused) => return Outcome(Err(refused)),
                }
            }
        }
        Outcome(Ok(id.index))
    }
}

impl StateMachine {
    /// Loads the newest undamaged snapshot. Also returns the errors of the damaged newer ones.
    pub(crate) fn open(snapshots: Snapshots) -> io::Result<(Self, Vec<io::Error>)> {
        let (newest, errors) = snapshots.newest()?;
        let inner = match newest {
            Some(snapshot) => load(&snapshot)?,
            None => Inner {
                state: State::new(),
                progress: Progress::default(),
            },
        };
        Ok((
            Self {
                inner: Arc::new(RwLock::new(inner)),
                events: Arc::new(EventBuffer::new()),
                proposals: ProposalCache::default(),
                snapshots,
            },
            errors,
        ))
    }

    fn lock(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_mut(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `read` with the current state. No entry is applied meanwhile.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.lock().state)
    }

    /// Applies entries without reporting their outcomes.
    pub(crate) fn replay(&self, entries: Vec<Entry>) -> io::Result<()> {
        for entry in entries {
            let (id, command) = decode(entry, &self.proposals)?;
            // A transaction that the state refuses now was refused when it was proposed, too.
            self.lock_mut().apply(&self.events, id, command);
        }
        Ok(())
    }

    /// Returns the managers as of the last applied entry.
    pub(crate) fn managers(&self) -> Vec<Peer> {
        let inner = self.lock();
        let nodes = inner.progress.membership.nodes();
        nodes.map(|(_, peer)| peer.clone()).collect()
    }

    /// Returns the last applied log id.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.lock().progress.applied
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        let (tables, meta) = {
            let inner = self.lock();
            let Progress {
                applied,
                membership,
            } = inner.progress.clone();
            (
                inner.state.tables(),
                SnapshotMeta {
                    last_log_id: applied,
                    last_membership: membership,
                },
            )
        };
        let snapshots = self.snapshots.clone();
        let kept = meta.clone();
        let work = move || {
            let data = convert::encode_tables(&tables);
            snapshots.write(&kept, &data).map(|()| data)
        };
        let snapshot = tokio::task::spawn_blocking(work)
            .await
            .map_err(io::Error::other)??;
        let snapshot = snapshot.into();
        Ok(Snapshot { meta, snapshot })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let inner = self.lock();
        Ok((inner.progress.applied, inner.progress.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(BATCH);
        while let Some(batch) = batches.next().await {
            let mut commands = Vec::with_capacity(batch.len());
            let mut waiting = Vec::with_capacity(batch.len());
            let mut failed = None;
            for next in batch {
                let decoded = next.and_then(|(entry, responder)| {
                    Ok((decode(entry, &self.proposals)?, responder))
                });
                match decoded {
                    Ok((command, responder)) => {
                        commands.push(command);
                        waiting.push(responder);
                    }
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                }
            }
            let outcomes: Vec<Outcome> = {
                let mut inner = self.lock_mut();
                commands
                    .into_iter()
                    .map(|(id, command)| inner.apply(&self.events, id, command))
                    .collect()
            };
            for (responder, outcome) in waiting.into_iter().zip(outcomes) {
                if let Some(responder) = responder {
                    responder.send(outcome);
                }
            }
            if let Some(error) = failed {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let stored = StoredSnapshot {
            meta: meta.clone(),
            data: snapshot.load().await?,
        };
        let snapshots = self.snapshots.clone();
        let work = move || {
            // Decoded before it is written: an unreadable snapshot is refused, and the old state stays.
            let inner = load(&stored)?;
            snapshots.write(&stored.meta, &stored.data)?;
            Ok::<_, io::Error>(inner)
        };
        let fresh = tokio::task::spawn_blocking(work)
            .await
            .map_err(io::Error::other)??;
        *self.lock_mut() = fresh;
        self.events.restart();
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        let snapshots = self.snapshots.clone();
        let newest = tokio::task::spawn_blocking(move || snapshots.newest_unread());
        let newest = newest.await.map_err(io::Error::other)??;
        Ok(newest.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}
