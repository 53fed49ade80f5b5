//! Counts connections and requests, in total and for each address.

use crate::{lock, rules::origin};
use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

/// A number of things in progress.
#[derive(Debug, Default)]
pub(crate) struct Gauge(AtomicUsize);

impl Gauge {
    /// Adds one, and returns true if the sum is at most `max`. The caller calls `leave` in both cases.
    pub fn enter(&self, max: usize) -> bool {
        self.0.fetch_add(1, Relaxed) < max
    }

    pub fn leave(&self) {
        self.0.fetch_sub(1, Relaxed);
    }

    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

/// The addresses that have a connection.
#[derive(Debug, Default)]
pub(crate) struct Peers(Mutex<HashMap<IpAddr, Peer>>);

#[derive(Debug, Default)]
struct Peer {
    connections: usize,
    requests: Arc<Gauge>,
}

/// One of the connections that an address may have.
#[derive(Debug)]
pub(crate) struct PeerPermit {
    peers: Arc<Peers>,
    key: IpAddr,
    /// Requests of all connections of the address.
    pub requests: Arc<Gauge>,
}

impl Peers {
    /// Returns a permit, unless the address has `max` connections.
    pub fn admit(self: &Arc<Self>, address: IpAddr, max: usize) -> Option<PeerPermit> {
        let key = origin::subscriber(address);
        let mut peers = lock(&self.0);
        if peers.get(&key).map_or(0, |peer| peer.connections) >= max {
            return None;
        }
        let peer = peers.entry(key).or_default();
        peer.connections += 1;
        Some(PeerPermit {
            peers: self.clone(),
            key,
            requests: peer.requests.clone(),
        })
    }
}

impl Drop for PeerPermit {
    fn drop(&mut self) {
        let mut peers = lock(&self.peers.0);
        if let Some(peer) = peers.get_mut(&self.key) {
            peer.connections -= 1;
            if peer.connections == 0 {
                peers.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_forgotten_with_its_last_connection() {
        let peers = Arc::new(Peers::default());
        let admit = |address: &str| peers.admit(address.parse().unwrap(), 2);
        let permits = ["2001:db8::1", "2001:db8::2", "192.0.2.1"].map(|a| admit(a).unwrap());
        assert!(admit("2001:db8::3").is_none());
        drop(permits);
        assert!(lock(&peers.0).is_empty());
    }
}
