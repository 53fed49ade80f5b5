//! Use of processors, memory and network by this node and its services: now, and during the last week.
//!
//! ```text
//! tasks, machine ──► rates ──► store ──► file
//!    counters      every 10 s    └──► points for the leader
//! ```
//!
//! One thread measures and writes. It sleeps in between, and no other part of the node waits for it or for its file.

mod file;
mod machine;
mod rates;
mod store;
mod tasks;
#[cfg(test)]
mod tests;

pub use machine::{MachineUsage, Traffic};
pub use tasks::{TaskMeters, TaskUsage};

use api::convert;
use api::proto::{AgentHistory, AgentHistoryRequest};
use file::{FINE, NODE, service_key};
use rates::Counters;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use store::{Query, Store};
use tonic::Status;

/// Name of the file in the state directory.
const FILE: &str = "history";
/// Shortest time between two measurements. A shorter one would give imprecise rates.
const INTERVAL_MIN_MS: i64 = 1_000;

/// History of this node.
pub(crate) struct History {
    path: PathBuf,
    store: Arc<Mutex<Store>>,
    /// The thread ends when the sender is dropped.
    thread: Mutex<Option<(mpsc::Sender<()>, JoinHandle<()>)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl History {
    /// Uses the file of an earlier daemon, if there is one.
    pub fn new(state_dir: &Path) -> Self {
        let path = state_dir.join(FILE);
        Self {
            store: Arc::new(Mutex::new(Store::new(path.clone()))),
            path,
            thread: Mutex::default(),
        }
    }

    /// Starts to measure. `addr` is the address of the interface that leads to the other nodes.
    pub fn start(&self, tasks: TaskMeters, addr: Ipv4Addr) {
        let (stop, stopped) = mpsc::channel();
        let store = self.store.clone();
        let thread = std::thread::Builder::new().name("history".into());
        match thread.spawn(move || record(&store, &tasks, addr, &stopped)) {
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
        let joined = tokio::task::spawn_blocking(move || thread.join().is_ok());
        if !joined.await.unwrap_or(false) {
            tracing::error!("the thread that records the history failed");
        }
    }

    /// Stops measuring, and deletes the file.
    pub async fn remove(&self) {
        self.stop().await;
        // There is no file before the first write.
        let _ = std::fs::remove_file(&self.path);
    }

    /// Returns the points of this node or of a service.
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
        let query = Query::new(key, &request, rpc::now())
            .ok_or_else(|| Status::invalid_argument("the times of the history are out of range"))?;
        let store = self.store.clone();
        let read = tokio::task::spawn_blocking(move || {
            let points = lock(&store).points(&query);
            let disks = if key == NODE {
                machine::disks()
            } else {
                Vec::new()
            };
            AgentHistory { points, disks }
        });
        read.await
            .map_err(|error| Status::internal(error.to_string()))
    }
}

/// Measures at each multiple of the step by the wall clock, so that the points of all nodes show the same times. Rates are
/// computed with the monotonic clock.
fn record(store: &Mutex<Store>, tasks: &TaskMeters, addr: Ipv4Addr, stopped: &mpsc::Receiver<()>) {
    let measure = || Counters {
        at: Instant::now(),
        wall: rpc::now(),
        machine: MachineUsage::read(),
        links: machine::outer_links(addr),
        tasks: tasks.read(),
    };
    let mut before = measure();
    while stopped.recv_timeout(pause(rpc::now().0)) == Err(RecvTimeoutError::Timeout) {
        // The middle of the step that has just ended, even if the thread wakes a little early or late.
        let at_ms = rpc::now().0 - FINE.step_ms / 2;
        let now = measure();
        lock(store).add(at_ms, now.rates_since(&before));
        before = now;
    }
    lock(store).flush();
}

/// Returns the time until the next measurement.
fn pause(now_ms: i64) -> Duration {
    let left_ms = FINE.step_ms - (now_ms + INTERVAL_MIN_MS).rem_euclid(FINE.step_ms);
    Duration::from_millis((left_ms + INTERVAL_MIN_MS).unsigned_abs())
}
