//! Detects that this manager has lost entries which it had confirmed, and limits its part in the consensus until it has them
//! again. That happens when its folder is deleted, or its machine is restored from a snapshot.
//!
//! ```text
//! no log ─────────────────────┐
//! Intact ──another manager ──► Asking ──enough managers answer──► CatchingUp ──the floor is applied──► Intact
//!          remembers more      no part                            no vote below the floor
//! ```
//!
//! A restored disk shows nothing by itself. So managers compare their logs at each start and every 10 s, and store how far
//! each other one was. [`Floor`] has the rules. The reports also carry the time, for [`LostLog::clock_offsets`].

use crate::raft_client::client;
use api::convert;
use api::model::{NodeId, Timestamp};
use api::proto::LogReport;
use futures_util::future::join_all;
use openraft::raft::AppendEntriesRequest;
use raft_store::{Floor, Handle, Position, TypeConfig, wire};
use rpc::dialer::Dialer;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// File in the folder of the replicated state that marks a manager which lacks entries.
const MARK: &str = "recovering";
/// File in that folder with [`Known::confirmed`].
const CONFIRMED: &str = "confirmed";
const CONTRADICTED: &str = "its copy of the cluster's state has changes that the leader lacks, as after a restore of the other \
    managers; to give those up, stop its clusterd, move the folder raft out of its state folder, and start it again";
/// Pause between two comparisons.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while entries are missing.
const RECOVERY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Intact,
    Asking,
    CatchingUp(Floor),
    /// The leader's log contradicts this one. Only a user can decide which one to give up.
    Contradicted,
}

/// Facts about the other managers.
#[derive(Debug, Default)]
struct Known {
    /// Index up to which each has reported a durable log, by Raft id.
    confirmed: BTreeMap<u64, u64>,
    /// Content of the file.
    stored: BTreeMap<u64, u64>,
    /// Addresses of managers, `host:port`, for one that has lost its own list.
    addresses: BTreeSet<String>,
    /// Time that each has reported last, and the moment of the report.
    clocks: BTreeMap<NodeId, (Timestamp, Instant)>,
}

/// Knowledge about the completeness of this manager's log.
#[derive(Debug, Default)]
pub(crate) struct LostLog {
    dir: PathBuf,
    phase: watch::Sender<Phase>,
    known: Mutex<Known>,
    news: Notify,
}

/// This manager, as the comparison needs it.
#[derive(Clone, Copy)]
pub(crate) struct Own<'a> {
    pub id: NodeId,
    pub handle: &'a Handle,
    pub dialer: &'a Dialer,
}

impl LostLog {
    /// Reads the files in the folder of a manager's state, before the store is opened.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn look(dir: &Path) -> io::Result<Self> {
        let mut log = Self {
            dir: dir.to_owned(),
            ..Self::default()
        };
        if !dir.join("log").exists() {
            support::atomic_file::write(&dir.join(MARK), b"")?;
        }
        if dir.join(MARK).exists() {
            log.phase = watch::Sender::new(Phase::Asking);
        }
        // Without the file, the next comparison has the numbers again.
        let stored = fs::read(dir.join(CONFIRMED)).unwrap_or_default();
        log.known().confirmed = serde_json::from_slice(&stored).unwrap_or_default();
        Ok(log)
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true while entries may be missing.
    pub fn is_recovering(&self) -> bool {
        *self.phase.borrow() != Phase::Intact
    }

    /// Returns whether this manager may take part in the consensus with a message. `admits` judges that message.
    ///
    /// # Errors
    /// The reason that it may not.
    pub fn check(&self, admits: impl FnOnce(&Floor) -> bool) -> Result<(), &'static str> {
        match *self.phase.borrow() {
            Phase::Intact => Ok(()),
            Phase::CatchingUp(floor) if admits(&floor) => Ok(()),
            Phase::CatchingUp(_) => Err(
                "its copy of the cluster's state is missing or old, and it is receiving a new one",
            ),
            Phase::Contradicted => Err(CONTRADICTED),
            Phase::Asking => Err(
                "its copy of the cluster's state is missing or old, and it gets a new one once the other managers answer",
            ),
        }
    }

    /// Returns whether this manager may accept entries from a leader.
    ///
    /// # Errors
    /// The reason that it may not.
    pub fn check_entries(
        &self,
        handle: &Handle,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), &'static str> {
        if handle.is_contradicted_by(request)
            && self.phase.send_replace(Phase::Contradicted) != Phase::Contradicted
        {
            tracing::error!("this manager takes no part any more: {CONTRADICTED}");
        }
        self.check(|floor| floor.admits_leader(&request.vote))
    }

    /// Records that no entry is missing.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn mark_intact(&self) -> io::Result<()> {
        match fs::remove_file(self.dir.join(MARK)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.phase.send_replace(Phase::Intact),
        };
        Ok(())
    }

    /// Asks the managers at these addresses, `host:port`, if this one lacks entries. Waits until it takes part.
    pub async fn ask_at(&self, addresses: &[String]) {
        self.known().addresses.extend(addresses.iter().cloned());
        self.news.notify_one();
        let mut phase = self.phase.subscribe();
        // The sender lives as long as `self`.
        let _ = phase.wait_for(|phase| *phase != Phase::Asking).await;
    }

    /// Returns how far the clock of each other manager is ahead of this one's, milliseconds.
    pub fn clock_offsets(&self) -> Vec<i64> {
        let (known, now) = (self.known(), rpc::now());
        let offsets = known.clocks.values().map(|(time, at)| {
            let elapsed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            time.plus_ms(elapsed_ms).0.saturating_sub(now.0)
        });
        offsets.collect()
    }

    /// Returns the index up to which the manager with this Raft id has reported a durable log.
    pub fn confirmed_by(&self, id: u64) -> u64 {
        self.known().confirmed.get(&id).copied().unwrap_or(0)
    }

    /// Starts the recovery if the log ends before the index that another manager remembers of it.
    pub async fn notice(&self, handle: &Handle, confirmed: u64) {
        let Some(position) = handle.position(false).await else {
            return;
        };
        let last = position.last_log.map_or(0, |id| id.index);
        if last < confirmed && !self.is_recovering() {
            tracing::warn!(
                last,
                confirmed,
                "this manager's copy of the cluster's state is older than what it has confirmed, as after a restore of \
                 its disk; it gets the state again from the other managers"
            );
            self.phase.send_replace(Phase::Asking);
            self.news.notify_one();
            self.write(MARK, Vec::new()).await;
        }
    }

    /// Returns the report for another manager, which may be known only by its address.
    async fn report(&self, own: Own<'_>, to: Option<NodeId>) -> Option<LogReport> {
        let position = own.handle.position(self.is_recovering()).await?;
        let confirmed = to.map_or(0, |node| {
            (own.handle.confirmed_by(node)).max(self.confirmed_by(node.raft_id()))
        });
        Some(LogReport {
            node_id: convert::id_bytes(own.id.0),
            confirmed,
            now: rpc::now().0,
            ..wire::position(&position)
        })
    }

    /// Takes note of another manager's report, and returns its sender and position.
    async fn receive(&self, own: Own<'_>, report: &LogReport) -> Option<(NodeId, Position)> {
        let node = convert::node_id(&report.node_id).ok();
        let node = node.filter(|node| *node != own.id)?;
        let position = wire::read_position(report).ok()?;
        self.notice(own.handle, report.confirmed).await;
        let last = own.handle.position(false).await?.last_log;
        let mut known = self.known();
        let reported = known.confirmed.entry(node.raft_id()).or_default();
        *reported = match position.is_recovering {
            // Its new log may be shorter, if all managers were restored, but not shorter than this one. A further restore
            // would remove its own mark.
            true => last.map_or(0, |id| id.index).min(*reported),
            false => position.durable.max(*reported),
        };
        let time = (Timestamp(report.now), Instant::now());
        known.clocks.insert(node, time);
        let voters = position.voters.iter().map(|peer| peer.addr.clone());
        if self.is_recovering() && !voters.clone().all(|addr| known.addresses.contains(&addr)) {
            known.addresses.extend(voters);
            self.news.notify_one();
        }
        Some((node, position))
    }

    /// Answers another manager's report.
    ///
    /// # Errors
    /// If the report is invalid, or Raft has stopped.
    pub async fn answer(&self, own: Own<'_>, report: &LogReport) -> Result<LogReport, Status> {
        let sender = self.receive(own, report).await.map(|(node, _)| node);
        let reply = self.report(own, sender).await;
        reply.ok_or_else(|| Status::unavailable("this manager's consensus has ended"))
    }

    /// Compares the log with those of the others that answer within `bound`, and advances the phase.
    pub async fn compare(&self, own: Own<'_>, bound: Duration) {
        let mut peers = own.handle.peers().await;
        peers.retain(|peer| peer.node_id != own.id);
        let was_asking = *self.phase.borrow() == Phase::Asking;
        let of_peers = peers.iter();
        let mut calls = Vec::from_iter(
            of_peers.map(|it| (Some(it.node_id), own.dialer.node(&it.addr, it.node_id))),
        );
        if was_asking {
            let addresses = self.known().addresses.clone();
            calls.extend(
                addresses
                    .iter()
                    .map(|addr| (None, own.dialer.manager(addr))),
            );
        }
        let asked = calls.into_iter().map(|(node, channel)| async move {
            let (mut client, report) = (client(channel), self.report(own, node).await?);
            timeout(bound, client.compare(report)).await.ok()
        });
        let (mut positions, mut has_earlier_release) = (BTreeMap::new(), false);
        for answer in join_all(asked).await.into_iter().flatten() {
            match answer {
                Ok(report) => positions.extend(self.receive(own, report.get_ref()).await),
                Err(status) => has_earlier_release |= status.code() == Code::Unimplemented,
            }
        }
        // Managers before 0.5.0 report no position, and must still be able to add a new one.
        let floor = Floor::of(own.id, &positions).or(has_earlier_release.then(Floor::default));
        if let Some(floor) = floor.filter(|_| was_asking) {
            self.phase.send_replace(Phase::CatchingUp(floor));
        }
        let phase = *self.phase.borrow();
        if matches!(phase, Phase::CatchingUp(floor) if own.handle.has_reached(&floor))
            && let Err(error) = self.mark_intact()
        {
            tracing::error!("the end of this manager's recovery can't be stored: {error}");
        }
        let changed = {
            let mut known = self.known();
            let is_peer = |id| peers.iter().any(|peer| peer.node_id.raft_id() == id);
            known.confirmed.retain(|id, _| is_peer(*id));
            known.clocks.retain(|node, _| is_peer(node.raft_id()));
            let now = known.confirmed.clone();
            (std::mem::replace(&mut known.stored, now.clone()) != now).then_some(now)
        };
        if let Some(text) = changed.and_then(|now| serde_json::to_vec(&now).ok()) {
            self.write(CONFIRMED, text).await;
        }
    }

    /// Repeats [`Self::compare`].
    pub async fn compare_always(&self, own: Own<'_>, bound: Duration) {
        loop {
            tokio::select! {
                () = sleep(if self.is_recovering() { RECOVERY_INTERVAL } else { INTERVAL }) => {}
                () = self.news.notified() => {}
            }
            self.compare(own, bound).await;
        }
    }

    /// Writes a file that matters only after a restart.
    async fn write(&self, name: &str, content: Vec<u8>) {
        let path = self.dir.join(name);
        let write = move || support::atomic_file::write(&path, &content);
        if let Ok(Err(error)) = support::task::spawn_blocking(write).await {
            tracing::debug!(%error, name, "can't store the comparison of the managers' logs");
        }
    }
}
