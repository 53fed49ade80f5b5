//! The bounds on time and memory. `docs/design/proxy.md` lists them.

use std::time::Duration;

/// Largest head of a request.
pub(crate) const HEAD_BYTES_MAX: u32 = 32 << 10;
/// Fields in the head of a request or a response of HTTP/1.
pub(crate) const FIELDS_MAX: usize = 1000;
/// Responses that are compressed at one time. Each needs about 400 KiB.
pub(crate) const COMPRESSIONS_MAX: usize = 128;
/// Largest buffer for one direction of an HTTP/1 connection or an HTTP/2 stream, and so the largest head of a response.
pub(crate) const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Streams of one HTTP/2 connection. RFC 9113 recommends no fewer.
pub(crate) const STREAMS_MAX: u32 = 100;
/// Bytes that the sender of an HTTP/2 stream may be ahead.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// Part of a request's body that is kept for a retry.
pub(crate) const REPLAY_BYTES_MAX: u64 = 64 << 10;

/// The limits that are fixed while a proxy runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Connections of clients. Further ones stay in the listener's queue.
    pub connections: usize,
    /// Connections of one IPv4 address or IPv6 /64 that is no trusted proxy. Further ones are closed.
    pub connections_per_address: usize,
    /// Requests in progress, including WebSockets.
    pub requests: usize,
    /// Requests in progress of one IPv4 address or IPv6 /64 that is no trusted proxy.
    pub requests_per_address: usize,
    /// Requests of one route that wait for a back end. Further ones wait while up to half of `requests` are in progress.
    pub waiting_per_route: usize,
    /// Requests that the client of one connection may cancel within 10 seconds.
    pub cancellations: u32,
    /// Wrong passwords that one address may send at once. It regains one each second.
    pub wrong_passwords: u32,
    /// Records of requests that are kept.
    pub records: usize,
    /// Time from accepting a connection to the end of its first request's head.
    pub first_request: Duration,
    /// Time from the end of a response to the end of the next request's head.
    pub next_request: Duration,
    /// Time for which a client may delay the body of a request or a response.
    pub stall: Duration,
    /// Time to connect to one back end.
    pub connect: Duration,
    /// Default of [`Timeouts::wait_ms`](crate::Timeouts::wait_ms).
    pub wait: Duration,
    /// Default of [`Timeouts::response_ms`](crate::Timeouts::response_ms), except for gRPC, where it is `silence`.
    pub response: Duration,
    /// Default of [`Timeouts::silence_ms`](crate::Timeouts::silence_ms).
    pub silence: Duration,
    /// Time for which all requests of a route must fail before the route counts as failing.
    pub failing: Duration,
    /// Replaces `next_request` during a drain.
    pub drain_idle: Duration,
    /// Time that requests in progress get after the shutdown signal.
    pub drain: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 10_000,
            connections_per_address: 1024,
            requests: 10_000,
            requests_per_address: 2048,
            waiting_per_route: 1024,
            cancellations: 1000,
            // A browser may send the right password on all its streams before the first check has ended.
            wrong_passwords: STREAMS_MAX,
            records: 4096,
            first_request: Duration::from_secs(10),
            // Longer than the 60 s of common load balancers, so that they close first.
            next_request: Duration::from_secs(75),
            stall: Duration::from_secs(60),
            // Includes the first retransmission of a SYN, after 1 s.
            connect: Duration::from_secs(2),
            // Includes the 10 s that a task gets to stop, a start that fails, and the start of the earlier version.
            wait: Duration::from_secs(60),
            response: Duration::from_secs(60),
            silence: Duration::from_secs(3600),
            // A back end that restarts is back sooner.
            failing: Duration::from_secs(10),
            drain_idle: Duration::from_secs(2),
            drain: Duration::from_secs(3600),
        }
    }
}
