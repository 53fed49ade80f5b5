//! Use of processors, memory, network and disk by this node and its services, and the requests of routes: now, and during the
//! last week.
//!
//! ```text
//! tasks, machine ──► rates ─────┬──► store ──► file
//! proxy ───────────► requests ──┤      └──► points for the leader
//!    counters       every 10 s  └──► strains ──► the node's description
//! ```
//!
//! One thread measures and writes. It sleeps in between, and no other part of the node waits for it or for its file.

mod file;
mod machine;
mod rates;
mod recorder;
mod requests;
mod store;
#[cfg(test)]
mod strain_tests;
mod strains;
mod tasks;
#[cfg(test)]
mod tests;

pub use machine::{MachineUsage, Traffic};
pub(crate) use recorder::Recorder;
pub use tasks::{TaskMeters, TaskUsage};

use api::convert;
use api::proto::{AgentHistory, AgentHistoryRequest};
use file::{NODE, service_key};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use store::{Query, Store};
use tonic::Status;

/// Names of the files in the state directory.
const FILE: &str = "history";
const REQUESTS_FILE: &str = "request-history";

struct Stores {
    usage: Store,
    requests: Store,
}

/// History of this node.
pub(crate) struct History {
    state_dir: PathBuf,
    stores: Arc<Mutex<Stores>>,
    /// The thread ends when the sender is dropped.
    thread: Mutex<Option<(mpsc::Sender<()>, JoinHandle<()>)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl History {
    /// Uses the files of an earlier daemon, if there are any.
    pub fn new(state_dir: &Path) -> Self {
        let stores = Stores {
            usage: Store::new(state_dir.join(FILE)),
            requests: Store::of_counts(state_dir.join(REQUESTS_FILE)),
        };
        Self {
            stores: Arc::new(Mutex::new(stores)),
            state_dir: state_dir.to_owned(),
            thread: Mutex::default(),
        }
    }

    /// Starts to measure.
    pub fn start(&self, recorder: Recorder) {
        let (stop, stopped) = mpsc::channel();
        let stores = self.stores.clone();
        let thread = std::thread::Builder::new().name("history".into());
        match thread.spawn(move || recorder.run(&stores, &stopped)) {
            Ok(thread) => *lock(&self.thread) = Some((stop, thread)),
            Err(error) => tracing::warn!(%error, "can't start the thread that records the history"),
        }
    }

    /// Stops measuring, and writes the last measurements.
    pub async fn stop(&self) {
        let Some((stop, thread)) = lock(&self.thread).take() else {
            return;
        };
        drop(stop);
        let joined = support::task::spawn_blocking(move || thread.join().is_ok());
        if !joined.await.unwrap_or(false) {
            tracing::error!("the thread that records the history failed");
        }
    }

    /// Stops measuring, and deletes the files.
    pub async fn remove(&self) {
        self.stop().await;
        for name in [FILE, REQUESTS_FILE] {
            // There is no file before the first write.
            let _ = std::fs::remove_file(self.state_dir.join(name));
        }
    }

    /// Returns the points of this node, of a service, or of routes.
    pub async fn read(&self, request: AgentHistoryRequest) -> Result<AgentHistory, Status> {
        if lock(&self.thread).is_none() {
            return Err(Status::failed_precondition("this node keeps no history"));
        }
        let key = match request.service.is_empty() {
            true => NODE,
            false => convert::service_id(&request.service)
                .map(service_key)
                .map_err(|error| Status::invalid_argument(error.to_string()))?,
        };
        let query = Query::new(&request, rpc::now())
            .ok_or_else(|| Status::invalid_argument("the times of the history are out of range"))?;
        let stores = self.stores.clone();
        let read = support::task::spawn_blocking(move || {
            if !request.routes.is_empty() {
                let requests = Some(requests::read(
                    &lock(&stores).requests,
                    &query,
                    &request.routes,
                ));
                return AgentHistory {
                    requests,
                    ..AgentHistory::default()
                };
            }
            let points = lock(&stores).usage.points(key, &query);
            let disks = if key == NODE {
                machine::disks()
            } else {
                Vec::new()
            };
            AgentHistory {
                points,
                disks,
                requests: None,
            }
        });
        read.await
            .map_err(|error| Status::internal(error.to_string()))
    }
}
