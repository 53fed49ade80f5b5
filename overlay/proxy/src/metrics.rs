//! Counters since the start of the proxy. Those of a route last while its URL and service stay in the table.

use crate::{lock, peers::Gauge};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

/// Upper bounds of the buckets in [`RouteMetrics::durations`].
pub const DURATION_BOUNDS_MS: [u64; 11] = [1, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000];
const BUCKETS: usize = DURATION_BOUNDS_MS.len() + 1;
/// Number of the buckets in [`RouteMetrics::latencies`]. The last one begins at 93 s and has no bound.
pub const LATENCY_BUCKETS: u32 = 72;

/// Returns the bucket of a latency. Bucket N ends at 0.5 ms * 2^(N/4).
#[must_use]
pub fn latency_bucket(latency: Duration) -> u32 {
    let bucket = ((latency.as_secs_f32() * 2_000.0).log2() * 4.0).ceil();
    (bucket as u32).min(LATENCY_BUCKETS - 1)
}

/// A snapshot of all counters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metrics {
    pub open_connections: usize,
    pub accepted_connections: u64,
    /// Connections that were closed for a limit of their address, or for cancelling too many requests.
    pub refused_connections: u64,
    pub failed_handshakes: u64,
    pub requests_in_progress: usize,
    /// Requests that ended before a route was found for them.
    pub unrouted_requests: u64,
    /// In the order of their URLs.
    pub routes: Vec<RouteMetrics>,
}

/// A snapshot of one route's counters. A request counts when it ends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteMetrics {
    pub url: String,
    pub service: String,
    pub backends: usize,
    /// Requests that wait for a back end.
    pub waiting: usize,
    /// Requests by the class of their status, from 1xx to 5xx.
    pub responses: [u64; 5],
    /// Requests by duration, not cumulative. The last bucket has no bound.
    pub durations: [u64; BUCKETS],
    pub duration_sum_us: u64,
    /// Requests by the [`latency_bucket`] of the time until their response began, or until their client gave up. So a
    /// download or a WebSocket doesn't count as slow.
    pub latencies: BTreeMap<u32, u64>,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// Failed attempts at back ends, including those that a retry has hidden from the client.
    pub backend_errors: u64,
    pub last_error: Option<LastError>,
}

/// The latest failure of a route's back ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    pub time: SystemTime,
    pub message: String,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub connections: Gauge,
    pub accepted: Counter,
    pub refused: Counter,
    pub failed_handshakes: Counter,
    pub requests: Gauge,
    pub unrouted: Counter,
}

impl Counters {
    pub fn snapshot(&self, routes: Vec<RouteMetrics>) -> Metrics {
        Metrics {
            open_connections: self.connections.get(),
            accepted_connections: self.accepted.get(),
            refused_connections: self.refused.get(),
            failed_handshakes: self.failed_handshakes.get(),
            requests_in_progress: self.requests.get(),
            unrouted_requests: self.unrouted.get(),
            routes,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct RouteCounters {
    turn: AtomicUsize,
    pub waiting: Gauge,
    responses: [Counter; 5],
    durations: [Counter; BUCKETS],
    duration_sum_us: Counter,
    latencies: [[Counter; 4]; LATENCY_BUCKETS as usize / 4],
    pub request_bytes: Counter,
    pub response_bytes: Counter,
    backend_errors: Counter,
    last_error: Mutex<Option<LastError>>,
}

impl RouteCounters {
    /// Returns the number of back ends that were chosen before.
    pub fn next_turn(&self) -> usize {
        self.turn.fetch_add(1, Relaxed)
    }

    pub fn count_response(&self, status: u16, latency: Duration, duration: Duration) {
        self.latencies.as_flattened()[latency_bucket(latency) as usize].add(1);
        let micros = duration.as_micros() as u64;
        let bucket = DURATION_BOUNDS_MS.partition_point(|bound| bound * 1000 < micros);
        self.responses[usize::from(status / 100).clamp(1, 5) - 1].add(1);
        self.durations[bucket].add(1);
        self.duration_sum_us.add(micros);
    }

    pub fn count_error(&self, message: String) {
        let time = SystemTime::now();
        self.backend_errors.add(1);
        *lock(&self.last_error) = Some(LastError { time, message });
    }

    pub fn snapshot(&self, url: &str, service: &str, backends: usize) -> RouteMetrics {
        let latencies = (0..).zip(self.latencies.as_flattened().iter().map(Counter::get));
        RouteMetrics {
            url: url.into(),
            service: service.into(),
            backends,
            waiting: self.waiting.get(),
            responses: self.responses.each_ref().map(Counter::get),
            durations: self.durations.each_ref().map(Counter::get),
            duration_sum_us: self.duration_sum_us.get(),
            latencies: latencies.filter(|(_, count)| *count > 0).collect(),
            request_bytes: self.request_bytes.get(),
            response_bytes: self.response_bytes.get(),
            backend_errors: self.backend_errors.get(),
            last_error: lock(&self.last_error).clone(),
        }
    }
}
