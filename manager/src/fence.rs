//! Fencing: keeps a manager that was removed from the cluster out of the consensus.
//!
//! ```text
//! start ──► Asking ──no manager reports a removal──► Within ──one reports it──► Outside, for good
//!             └───────────────one reports it────────────────────────────────────┘
//! ```
//!
//! A cluster that has lost its majority can continue with one manager, which removes the others. If those come back,
//! they don't know of it, and may have a majority among themselves: one cluster would become two. So each manager asks
//! the others before it takes part, and then periodically. The leader of the continued cluster also sends removed
//! managers its address ([`crate::node_notifier`]), because its managers may be at new addresses.
//!
//! A manager that has the removal in its replicated state reports it. It stays there for good; for a node removed with
//! `node rm`, until the node's certificate has expired. From then on the removed manager neither sends nor accepts
//! votes and log entries, as if all its links were cut. The result is stored on disk, since the reporting manager may
//! be gone at the next start. `leave` and `init --force-new-cluster` delete it together with the state.

use crate::lost_log::{LostLog, Own};
use crate::raft_client::client;
use api::model::NodeId;
use api::proto::HealthRequest;
use futures_util::future::join_all;
use raft_store::{Handle, Peer};
use rpc::dialer::{Dialer, was_not_sent};
use rpc::removed_node::{GONE_FOR_GOOD, GONE_KEY};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

/// File in the folder of the replicated state that marks a removed manager. It holds the address of the manager that
/// reported the removal.
const MARK: &str = "given-up";
/// Timeout of the first round. An unreachable machine delays the start of the others by this much.
const FIRST_BOUND: Duration = Duration::from_millis(500);
/// Timeout of later rounds.
const BOUND: Duration = Duration::from_millis(1_500);
/// Pause between two rounds, and before the next attempt after a failed write.
const AGAIN: Duration = Duration::from_secs(10);
/// Maximum number of managers of a continued cluster to remember.
const OTHERS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Asking,
    Within,
    /// Address of the manager that reported the removal, `host:port`.
    Outside(String),
}

/// Knowledge about this manager's removal. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Fence {
    mark: Arc<PathBuf>,
    place: Arc<watch::Sender<Place>>,
    /// Managers that may have continued the cluster without this one, with their addresses, `host:port`.
    others: Arc<Mutex<BTreeMap<NodeId, String>>>,
    news: Arc<Notify>,
    /// The other reason to stay out of the consensus.
    pub log: Arc<LostLog>,
}

impl Fence {
    /// Reads the mark in the folder of a manager's state.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn look(dir: &Path) -> io::Result<Self> {
        let mark = dir.join(MARK);
        let place = match fs::read(&mark) {
            Ok(by) => Place::Outside(String::from_utf8_lossy(&by).trim().to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Place::Asking,
            Err(error) => return Err(error),
        };
        Ok(Self {
            mark: Arc::new(mark),
            place: Arc::new(watch::Sender::new(place)),
            others: Arc::default(),
            news: Arc::default(),
            log: Arc::new(LostLog::look(dir)?),
        })
    }

    /// Returns whether this manager may take part in the consensus now.
    ///
    /// # Errors
    /// The reason that it may not.
    pub fn check(&self) -> Result<(), String> {
        match &*self.place.borrow() {
            Place::Within => self.log.check(|_| true).map_err(Into::into),
            Place::Asking => {
                Err("this manager has just started and hasn't reached the others yet".into())
            }
            Place::Outside(by) => Err(format!(
                "this manager was removed from the cluster, according to the manager at {by}"
            )),
        }
    }

    /// Returns the address of the manager that reported this one's removal, `host:port`.
    pub fn outside(&self) -> Option<String> {
        match &*self.place.borrow() {
            Place::Outside(by) => Some(by.clone()),
            Place::Asking | Place::Within => None,
        }
    }

    /// Waits until this manager's removal is known.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut place = self.place.subscribe();
        async move {
            let outside = place.wait_for(|place| matches!(place, Place::Outside(_)));
            if outside.await.is_err() {
                // All senders are dropped, so nothing can report it any more.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Checks whether another manager's refusal reports this one's removal.
    pub fn heard(&self, addr: &str, status: &Status) {
        if is_for_good(status) {
            self.place.send_if_modified(|place| {
                let is_news = !matches!(place, Place::Outside(_));
                if is_news {
                    *place = Place::Outside(addr.to_owned());
                }
                is_news
            });
        }
    }

    /// Adds managers that are said to have continued the cluster, and asks them at once.
    pub fn went_on(&self, managers: Vec<(NodeId, String)>) {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        for (node, addr) in managers {
            if others.len() >= OTHERS && !others.contains_key(&node) {
                others.pop_first();
            }
            others.insert(node, addr);
        }
        drop(others);
        self.news.notify_one();
    }

    fn others(&self) -> BTreeMap<NodeId, String> {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        others.clone()
    }

    /// Ends the first round: no manager reported a removal.
    fn open(&self) {
        self.place.send_if_modified(|place| {
            let was_asking = *place == Place::Asking;
            if was_asking {
                *place = Place::Within;
            }
            was_asking
        });
    }

    /// Asks other managers until it is stopped, and stores a removal on disk.
    pub async fn run(self, handle: Handle, dialer: Dialer, me: NodeId, stop: CancellationToken) {
        let was_known = self.outside().is_some();
        if !was_known {
            tokio::select! {
                () = self.ask_always(&handle, &dialer, me) => {}
                () = self.closed() => {}
                () = stop.cancelled() => {}
            }
        }
        // Checked also after a stop: the removal may have been reported at that moment.
        let Some(by) = self.outside().filter(|_| !was_known) else {
            return;
        };
        tracing::error!(
            "this manager was removed from the cluster, according to the manager at {by}; it no longer takes part in the consensus"
        );
        loop {
            let (mark, by) = (self.mark.clone(), by.clone());
            match support::task::spawn_blocking(move || {
                support::atomic_file::write(&mark, by.as_bytes())
            })
            .await
            {
                Ok(Err(error)) => {
                    tracing::error!("the removal can't be stored on disk, trying again: {error}");
                }
                Ok(Ok(())) | Err(_) => return,
            }
            tokio::select! {
                () = sleep(AGAIN) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    async fn ask_always(&self, handle: &Handle, dialer: &Dialer, me: NodeId) {
        let own = Own {
            id: me,
            handle,
            dialer,
        };
        tokio::join!(
            self.ask(handle, dialer, me, FIRST_BOUND),
            self.log.compare(own, FIRST_BOUND)
        );
        self.open();
        let again = async {
            loop {
                tokio::select! {
                    () = sleep(AGAIN) => {}
                    () = self.news.notified() => {}
                }
                self.ask(handle, dialer, me, BOUND).await;
            }
        };
        tokio::select! {
            () = again => {}
            () = self.log.compare_always(own, BOUND) => {}
        }
    }

    /// Asks each other manager, and those that may have continued the cluster, whether it accepts this one's calls.
    async fn ask(&self, handle: &Handle, dialer: &Dialer, me: NodeId, bound: Duration) {
        let peers = handle.peers().await;
        let peers = peers.iter().filter(|peer| peer.node_id != me);
        let others = self.others();
        let told = join_all(peers.map(|peer| async move {
            if let Answer::Refused(status) = ask(dialer, peer, bound).await {
                self.heard(&peer.addr, &status);
            }
        }));
        let went_on = join_all(others.iter().map(|(node, addr)| async move {
            let asked = timeout(bound, answer(dialer.node(addr, *node)));
            if let Ok(Answer::Refused(status)) = asked.await {
                self.heard(addr, &status);
            }
        }));
        tokio::join!(told, went_on);
    }
}

/// Answer of another manager.
#[derive(Debug)]
pub(crate) enum Answer {
    /// It accepts this manager's calls.
    Here,
    /// It refuses them.
    Refused(Status),
    /// No answer, with the error of the connection.
    Silence(Status),
}

/// Asks another manager whether it accepts this one's calls. If another manager answers at that address, its refusal
/// counts: a cluster that was restored from a backup has a new manager at an old address.
pub(crate) async fn ask(dialer: &Dialer, peer: &Peer, bound: Duration) -> Answer {
    let asked = async {
        let first = answer(dialer.node(&peer.addr, peer.node_id)).await;
        if !matches!(first, Answer::Silence(_)) {
            return first;
        }
        match answer(dialer.manager(&peer.addr)).await {
            Answer::Refused(status) => Answer::Refused(status),
            // Another manager's acceptance doesn't show that the requested one is up.
            Answer::Here | Answer::Silence(_) => first,
        }
    };
    match timeout(bound, asked).await {
        Ok(answer) => answer,
        Err(_) => Answer::Silence(Status::unavailable(format!(
            "{} does not answer",
            peer.addr
        ))),
    }
}

/// Asks the manager at the other end of this channel.
pub(crate) async fn answer(channel: Channel) -> Answer {
    let mut client = client(channel);
    match client.health(HealthRequest {}).await {
        Ok(_) => Answer::Here,
        // An older version without this call is up, too.
        Err(status) if status.code() == tonic::Code::Unimplemented => Answer::Here,
        Err(status) if was_not_sent(&status) => Answer::Silence(status),
        Err(status) => Answer::Refused(status),
    }
}

/// Returns whether a refusal reports a removal that is in the sender's replicated state. A sender that merely doesn't
/// know the caller may have a stale state.
pub(crate) fn is_for_good(status: &Status) -> bool {
    let told = status.metadata().get(GONE_KEY);
    told.is_some_and(|told| told.as_bytes() == GONE_FOR_GOOD.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rpc::removed_node::refusal;

    impl Fence {
        /// Returns the fence of a manager that takes part.
        pub fn within() -> Self {
            let place = watch::Sender::new(Place::Within);
            Self {
                mark: Arc::default(),
                place: Arc::new(place),
                others: Arc::default(),
                news: Arc::default(),
                log: Arc::default(),
            }
        }
    }

    #[test]
    fn a_reported_removal_closes_the_fence_for_good() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("log")).unwrap();
        let fence = Fence::look(dir.path()).unwrap();
        assert!(
            fence
                .check()
                .unwrap_err()
                .contains("hasn't reached the others yet")
        );
        fence.open();
        assert_eq!(fence.check(), Ok(()));
        // A leader that doesn't know this manager may have a stale state. Other refusals don't concern removal.
        fence.heard("192.0.2.1:2377", &refusal("not known", false));
        fence.heard("192.0.2.1:2377", &Status::permission_denied("no"));
        assert_eq!(fence.check(), Ok(()));
        fence.heard("192.0.2.2:2377", &refusal("gone", true));
        fence.open();
        assert_eq!(fence.outside().as_deref(), Some("192.0.2.2:2377"));
        assert!(fence.check().is_err());
        support::atomic_file::write(&fence.mark, b"192.0.2.2:2377").unwrap();
        let again = Fence::look(dir.path()).unwrap();
        assert_eq!(again.outside().as_deref(), Some("192.0.2.2:2377"));
        again.open();
        assert!(again.check().is_err());
    }

    #[test]
    fn the_number_of_remembered_managers_is_bounded() {
        let fence = Fence::within();
        for n in 0..100 {
            fence.went_on(vec![(NodeId(n), format!("192.0.2.{n}:2377"))]);
        }
        assert_eq!(fence.others.lock().unwrap().len(), OTHERS);
    }
}
