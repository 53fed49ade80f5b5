//! Opens the store and starts its tasks.

use crate::addresses::Addresses;
use crate::compaction::Compactor;
use crate::disk::{damaged, run_blocking};
use crate::election_order::ElectionOrder;
use crate::error::OpenError;
use crate::handle::Handle;
use crate::leadership::Leadership;
use crate::log_store::LogStore;
use crate::network::ReconnectingFactory;
use crate::options::Options;
use crate::raft_log::RaftLog;
use crate::reserve::{self, Reserve};
use crate::snapshots::{self, SnapshotData, Snapshots};
use crate::state_machine::{Raft, StateMachine};
use crate::types::{Peer, TypeConfig, index_or_zero};
use openraft::Config;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::network::{RaftNetworkFactory, RaftNetworkV2};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Name of the log's directory.
pub(crate) const LOG_DIR: &str = "log";
/// Shortest time between two checks whether the log is to be compacted. The metrics change with each write.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Time between two attempts to open the store on a full disk. Each reads the whole log.
const REOPEN_INTERVAL: Duration = Duration::from_secs(2);
/// Number of attempts to open the store that get space from the reserve. A program that keeps writing would take it all.
const RELEASES_MAX: u32 = 2;
/// Time between two checks whether the reserve is complete.
const REFILL_INTERVAL: Duration = Duration::from_secs(2);

impl Handle {
    /// Opens the store and replays its log.
    ///
    /// # Errors
    /// When the disk fails, or a file is damaged or of a newer version.
    pub async fn open<N>(options: Options, network: N) -> Result<Self, OpenError>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: RaftNetworkV2<TypeConfig, SnapshotData = SnapshotData>,
    {
        Self::open_with(options, network, File::sync_data).await
    }

    /// Opens the store like [`Handle::open`]. If it exists and the disk is full, uses the reserve or else waits for
    /// space.
    ///
    /// # Errors
    /// See [`Handle::open`].
    pub async fn open_when_there_is_room<N>(
        options: Options,
        network: impl Fn() -> N,
    ) -> Result<Self, OpenError>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: RaftNetworkV2<TypeConfig, SnapshotData = SnapshotData>,
    {
        let exists = options.dir.join(LOG_DIR).exists();
        let mut failures: u32 = 0;
        loop {
            if exists && failures < RELEASES_MAX {
                let (dir, bytes) = (options.dir.clone(), options.reserve_bytes);
                let release = move || Reserve::open(&dir, bytes).map(|r| r.release_for_opening());
                run_blocking(&options.dir, release).await?;
            }
            match Self::open(options.clone(), network()).await {
                Err(OpenError::Disk(error)) if exists && reserve::is_full(&error) => {
                    failures = failures.saturating_add(1);
                    if failures == 1 {
                        tracing::error!(
                            %error,
                            "the disk is full: this manager starts once there is space; free some, for example with \
                             `clusterctl image prune --all` on this node"
                        );
                    }
                    sleep(REOPEN_INTERVAL).await;
                }
                opened => return opened,
            }
        }
    }

    /// Opens the store like [`Handle::open`]. `sync` makes durable what was written to the log's file.
    pub(crate) async fn open_with<N>(
        options: Options,
        network: N,
        mut sync: impl FnMut(&File) -> io::Result<()> + Send + 'static,
    ) -> Result<Self, OpenError>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: RaftNetworkV2<TypeConfig, SnapshotData = SnapshotData>,
    {
        let config = options.config()?;
        let (dir, bytes) = (options.dir.clone(), options.reserve_bytes);
        let reserve = run_blocking(&options.dir, move || Reserve::open(&dir, bytes)).await?;
        let room = reserve.clone();
        let sync = move |file: &File| sync(file).and_then(|()| room.restore_headroom(file));
        let (log_dir, key) = (options.dir.join(LOG_DIR), options.key.clone());
        let open = move || LogStore::open(&log_dir, key, sync);
        let log = run_blocking(&options.dir, open).await?;
        let closer = log.closer();
        match Self::start(options, config, network, log, reserve).await {
            Ok(handle) => Ok(handle),
            Err(error) => {
                closer.close().await;
                Err(error)
            }
        }
    }

    async fn start<N>(
        options: Options,
        config: Config,
        network: N,
        log: LogStore,
        reserve: Reserve,
    ) -> Result<Self, OpenError>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: RaftNetworkV2<TypeConfig, SnapshotData = SnapshotData>,
    {
        log.check().await?;
        let snapshots = options.dir.join(snapshots::DIR);
        let (dir, key) = (snapshots.clone(), options.key.clone());
        let room = reserve.clone();
        let open = move || StateMachine::open(Snapshots::open(dir, key)?.with_reserve(room));
        let (state, damaged_snapshots) = run_blocking(&options.dir, open).await?;
        let applied = state.applied();
        if applied.is_some() && log.vote()?.is_none() {
            let what = format!("the log in {}", log.dir().display());
            return Err(damaged(&what, "it is missing, although there is a snapshot").into());
        }
        let purged = log.state()?.last_purged_log_id;
        if purged > applied {
            return Err(OpenError::Gap {
                purged: index_or_zero(purged.as_ref()),
                snapshot: index_or_zero(applied.as_ref()),
                damaged: damaged_snapshots,
            });
        }
        let closer = log.closer();
        let compactor = Compactor::new(
            log.appended_bytes(),
            snapshots.clone(),
            options.snapshot_bytes,
        );
        let addresses = Addresses::default();
        let raft = Raft::new(
            options.node.raft_id(),
            Arc::new(config),
            ReconnectingFactory::new(network, addresses.clone()),
            RaftLog::new(log),
            state.clone(),
        )
        .await
        .map_err(|e| OpenError::Raft(format!("{}: {e}", options.dir.display())))?;
        let now = Leadership::from_metrics(&raft.server_metrics().borrow_watched());
        let (leadership_sender, leadership) = watch::channel(now);
        let order = ElectionOrder::new(
            Duration::from_millis(options.election_ms.end),
            Duration::from_millis(options.heartbeat_ms),
        );
        let handle = Self {
            raft,
            state,
            log: closer,
            snapshots,
            reserve,
            own: Peer {
                node_id: options.node,
                addr: options.addr,
            },
            leadership,
            addresses,
            elections_enabled: Arc::new(AtomicBool::new(options.elections_enabled)),
            tasks: Arc::default(),
            membership_lock: Arc::default(),
        };
        handle.reserve.store_is_open();
        let tasks = vec![
            tokio::spawn(handle.clone().refill_reserve()),
            tokio::spawn(handle.clone().follow_metrics(leadership_sender, compactor)),
            tokio::spawn(handle.clone().finish_interrupted_changes()),
            tokio::spawn(handle.clone().stand_for_election_in_turn(order)),
        ];
        *handle.tasks.lock().await = tasks;
        // A single manager needn't wait for others. Raft refuses the request only after it has stopped.
        if options.elections_enabled
            && handle.is_only_voter()
            && handle.raft.trigger().elect(false).await.is_err()
        {
            tracing::debug!("no election: Raft has stopped");
        }
        Ok(handle)
    }

    /// Keeps the reserve complete, until Raft stops.
    async fn refill_reserve(self) {
        let mut was_short = false;
        loop {
            if !self.reserve.is_complete() {
                let reserve = self.reserve.clone();
                let refilled = tokio::task::spawn_blocking(move || reserve.refill()).await;
                if let Ok(Err(error)) = refilled {
                    tracing::warn!(
                        %error,
                        "the file system can't set space aside, so a full disk stops this manager"
                    );
                    return;
                }
                let is_short = !self.reserve.is_complete();
                if std::mem::replace(&mut was_short, is_short) && !is_short {
                    tracing::info!("the disk has space, and the reserve is complete again");
                }
            }
            if self.has_stopped_within(REFILL_INTERVAL).await {
                return;
            }
        }
    }

    /// Waits until Raft has stopped, at most for `bound`, and returns whether it has.
    async fn has_stopped_within(&self, bound: Duration) -> bool {
        // These metrics change seldom, and close when Raft stops.
        let mut servers = self.raft.server_metrics();
        let stopped = async { while servers.changed().await.is_ok() {} };
        tokio::time::timeout(bound, stopped).await.is_ok()
    }

    /// Publishes the leader, keeps the managers' addresses up to date, and compacts the log, until Raft stops. Then
    /// publishes that there is no leader.
    async fn follow_metrics(self, leadership: watch::Sender<Leadership>, mut compactor: Compactor) {
        let publish = |now: Leadership| {
            leadership.send_if_modified(|before| {
                let is_new = *before != now;
                *before = now;
                is_new
            });
        };
        let (mut metrics, mut servers) = (self.raft.metrics(), self.raft.server_metrics());
        loop {
            let (now, members) = {
                let servers = servers.borrow_and_update();
                let members = servers.membership_config.nodes();
                let members = members.map(|(id, peer)| (*id, peer.clone())).collect();
                (Leadership::from_metrics(&servers), members)
            };
            let (has_stopped, snapshot, applied) = {
                let metrics = metrics.borrow_and_update();
                let snapshot = metrics.snapshot.as_ref().map(|id| id.index);
                let applied = metrics.last_applied.as_ref().map(|id| id.index);
                (metrics.running_state.is_err(), snapshot, applied)
            };
            let without_leader = Leadership {
                leader: None,
                own: false,
                ..now
            };
            if has_stopped {
                publish(without_leader);
                return;
            }
            self.addresses.set_members(members);
            publish(now);
            compactor.step(&self.raft, snapshot, applied).await;
            let pause = sleep(CHECK_INTERVAL);
            let changed = tokio::select! {
                changed = servers.changed() => changed,
                changed = async { pause.await; metrics.changed().await } => changed,
            };
            if changed.is_err() {
                publish(without_leader);
                return;
            }
        }
    }
}
