//! Connections to back ends.

mod connector;
mod http1;
mod http2;
mod pool;
mod probe;
mod tls;
mod wire;

pub use connector::{Connecting, Connector, Tcp};
pub(crate) use pool::{Download, Link, Need, Pool};
pub use probe::{Probe, ProbeResponse};
pub(crate) use wire::Wire;

use crate::rules::retry::Loss;
use std::task::{Context, Poll, Waker};

/// Reason for which a request that was sent has no response.
#[derive(Debug)]
pub(crate) enum SendError {
    Lost(Loss),
    InvalidResponse(hyper::Error),
}

/// Polls without registering a waker.
fn poll_now<T>(poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
    poll(&mut Context::from_waker(Waker::noop()))
}
