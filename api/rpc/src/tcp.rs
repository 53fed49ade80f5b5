//! Socket options of connections between nodes.

use tokio::net::TcpStream;

/// Sends small messages at once, and retransmits lost packets every 200 ms for over a second before the interval
/// doubles, so that a connection recovers soon after a short network failure. Both options only improve latency: a
/// failure is logged.
pub fn set_low_latency(stream: &TcpStream) {
    let done = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let done =
        done.and_then(|()| socket2::SockRef::from(stream).set_tcp_thin_linear_timeouts(true));
    if let Err(error) = done {
        tracing::debug!(%error, "a connection is as patient as usual");
    }
}
