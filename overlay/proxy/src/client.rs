//! The state that a client's connection shares with its requests.

use crate::{Scheme, lock, peers::PeerPermit, shared::Shared};
use http::HeaderValue;
use std::{
    net::IpAddr,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// Period in which `Limits::cancellations` counts.
const CANCELLATION_PERIOD: Duration = Duration::from_secs(10);

/// The signal that connections should end soon.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    has_begun: AtomicBool,
    pub begun: Notify,
}

impl Drain {
    pub fn begin(&self) {
        self.has_begun.store(true, Release);
        self.begun.notify_waiters();
    }

    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Acquire)
    }
}

pub(crate) struct Client {
    pub shared: Arc<Shared>,
    pub drain: Arc<Drain>,
    pub peer: IpAddr,
    pub peer_text: HeaderValue,
    pub scheme: Scheme,
    /// The name in the TLS handshake, in normal form; absent without one.
    pub server_name: OnceLock<String>,
    /// Number of the connection's requests before the first with an ambiguous length.
    pub ambiguous_after: OnceLock<u64>,
    /// Absent for a trusted proxy.
    permit: Option<PeerPermit>,
    pub opened: Instant,
    begun: AtomicU64,
    ended: AtomicU64,
    /// Time from `opened` to the end of the latest request.
    last_end_ms: AtomicU64,
    /// Start of the period, and the requests that were cancelled in it.
    cancellations: Mutex<(Instant, u32)>,
    cancels_too_often: AtomicBool,
}

impl Client {
    pub fn new(
        shared: Arc<Shared>,
        drain: Arc<Drain>,
        peer: IpAddr,
        scheme: Scheme,
        permit: Option<PeerPermit>,
    ) -> Self {
        let opened = Instant::now();
        shared.counters.connections.enter(usize::MAX);
        Self {
            shared,
            drain,
            peer,
            peer_text: address_text(peer),
            scheme,
            server_name: OnceLock::new(),
            ambiguous_after: OnceLock::new(),
            permit,
            opened,
            begun: AtomicU64::new(0),
            ended: AtomicU64::new(0),
            last_end_ms: AtomicU64::new(0),
            cancellations: Mutex::new((opened, 0)),
            cancels_too_often: AtomicBool::new(false),
        }
    }

    /// Counts a request, and returns false if it exceeds a limit. The caller calls `end_request` in both cases.
    pub fn begin_request(&self) -> bool {
        let Shared {
            limits, counters, ..
        } = &*self.shared;
        self.begun.fetch_add(1, Relaxed);
        let enter = |permit: &PeerPermit| permit.requests.enter(limits.requests_per_address);
        self.permit.as_ref().is_none_or(enter) & counters.requests.enter(limits.requests)
    }

    pub fn end_request(&self, now: Instant, is_cancelled: bool) {
        self.shared.counters.requests.leave();
        if let Some(permit) = &self.permit {
            permit.requests.leave();
        }
        let end_ms = (now - self.opened).as_millis() as u64;
        self.last_end_ms.store(end_ms, Relaxed);
        self.ended.fetch_add(1, Release);
        // The connection of a trusted proxy carries the requests of many clients.
        if is_cancelled && self.permit.is_some() {
            let mut period = lock(&self.cancellations);
            if now - period.0 > CANCELLATION_PERIOD {
                *period = (now, 0);
            }
            period.1 += 1;
            if period.1 > self.shared.limits.cancellations {
                self.cancels_too_often.store(true, Relaxed);
            }
        }
    }

    pub fn cancels_too_often(&self) -> bool {
        self.cancels_too_often.load(Relaxed)
    }

    /// Returns true before the first request.
    pub fn is_unused(&self) -> bool {
        self.begun.load(Relaxed) == 0
    }

    /// Returns true if the latest request has an ambiguous length.
    pub fn is_ambiguous(&self) -> bool {
        let is_behind = |&clear: &u64| self.begun.load(Relaxed) > clear;
        self.ambiguous_after.get().is_some_and(is_behind)
    }

    /// Returns the time for which the connection may be idle between requests.
    pub fn idle_max(&self) -> Duration {
        match self.drain.has_begun() {
            true => self.shared.limits.drain_idle,
            false => self.shared.limits.next_request,
        }
    }

    /// Returns the time by which the next request has to begin, or `None` while one is in progress.
    pub fn idle_deadline(&self) -> Option<Instant> {
        let allowed = match (self.ended.load(Acquire), self.begun.load(Relaxed)) {
            (_, 0) => self.shared.limits.first_request,
            (ended, begun) if ended < begun => return None,
            _ => Duration::from_millis(self.last_end_ms.load(Relaxed)) + self.idle_max(),
        };
        Some(self.opened + allowed)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.counters.connections.leave();
    }
}

pub(crate) fn address_text(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).expect("an address consists of visible ASCII")
}
