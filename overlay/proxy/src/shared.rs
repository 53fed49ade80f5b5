//! The state that all connections share.

use crate::{
    Connector, Limits, Problem, Table, active::Active, lock, metrics::Counters,
    passwords::Passwords, peers::Peers, records::Records,
};
use arc_swap::ArcSwap;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, Semaphore};

pub(crate) struct Shared {
    pub limits: Limits,
    pub connector: Box<dyn Connector>,
    pub active: ArcSwap<Active>,
    /// Held while a table is replaced.
    replacing: Mutex<()>,
    replaced: Notify,
    /// One permit for each connection that may still be accepted.
    pub vacancies: Arc<Semaphore>,
    pub peers: Arc<Peers>,
    pub passwords: Passwords,
    pub records: Records,
    pub counters: Counters,
}

impl Shared {
    pub fn new(limits: Limits, connector: Box<dyn Connector>) -> Self {
        let connections = limits.connections.min(Semaphore::MAX_PERMITS);
        Self {
            connector,
            active: ArcSwap::default(),
            replacing: Mutex::default(),
            replaced: Notify::new(),
            vacancies: Arc::new(Semaphore::new(connections)),
            peers: Arc::default(),
            passwords: Passwords::new(limits.wrong_passwords),
            records: Records::new(limits.records),
            counters: Counters::default(),
            limits,
        }
    }

    pub fn replace(&self, table: &Table) -> Vec<Problem> {
        let _replacing = lock(&self.replacing);
        let previous = self.active.load_full();
        let (next, problems) = previous.successor(table);
        let next = Arc::new(next);
        self.active.store(next.clone());
        self.replaced.notify_waiters();
        for (backend, pool) in &previous.pools {
            if !next.pools.contains_key(backend) {
                pool.retire();
            }
        }
        problems
    }

    /// Waits until the table has another version.
    pub async fn table_changed(&self, version: u64) {
        let replaced = self.replaced.notified();
        if self.active.load().version == version {
            replaced.await;
        }
    }
}
