//! An HTTP/2 connection without TLS to a back end, which several requests share.

use super::{SendError, wire::Wire};
use crate::{
    limits::{BUFFER_BYTES_MAX, STREAM_WINDOW_BYTES, STREAMS_MAX},
    rules::retry::Loss,
    upload::Attempt,
};
use h2::Reason;
use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::http2::{Builder, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::{
    error::Error,
    future::poll_fn,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

/// The pool's handle of a connection. The connection ends after its last handle and stream.
#[derive(Debug)]
pub(super) struct Http2 {
    /// Each request in progress holds a reference.
    sender: Arc<SendRequest<Attempt>>,
    /// The back end's limit, as of the latest request.
    streams_max: Arc<AtomicUsize>,
    pub last_used: Instant,
}

/// One of the streams that a connection allows.
#[derive(Debug)]
pub(crate) struct Stream {
    sender: Arc<SendRequest<Attempt>>,
    is_reused: bool,
}

impl Http2 {
    /// Returns a connection and its first stream.
    pub async fn new(wire: Wire) -> io::Result<(Self, Stream)> {
        let (sender, mut connection) = Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            // Room for all streams, so that slow clients don't block the responses of others.
            .initial_connection_window_size(STREAM_WINDOW_BYTES * (STREAMS_MAX + 1))
            .max_header_list_size(BUFFER_BYTES_MAX as u32)
            .max_send_buf_size(BUFFER_BYTES_MAX)
            .handshake(TokioIo::new(wire))
            .await
            .map_err(io::Error::other)?;
        let streams_max = Arc::new(AtomicUsize::new(STREAMS_MAX as usize));
        let announced = streams_max.clone();
        tokio::spawn(poll_fn(move |cx| {
            announced.store(connection.current_max_send_streams(), Relaxed);
            Pin::new(&mut connection).poll(cx)
        }));
        let sender = Arc::new(sender);
        let first = Stream {
            sender: sender.clone(),
            is_reused: false,
        };
        let this = Self {
            sender,
            streams_max,
            last_used: Instant::now(),
        };
        Ok((this, first))
    }

    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    pub fn streams(&self) -> usize {
        Arc::strong_count(&self.sender) - 1
    }

    /// Returns a stream, unless the connection is closed or full.
    pub fn stream(&mut self) -> Option<Stream> {
        let streams_max = self.streams_max.load(Relaxed);
        if self.is_closed() || self.streams() >= streams_max.min(STREAMS_MAX as usize) {
            return None;
        }
        self.last_used = Instant::now();
        Some(Stream {
            sender: self.sender.clone(),
            is_reused: true,
        })
    }
}

impl Stream {
    pub(super) async fn send(
        &self,
        request: Request<Attempt>,
    ) -> Result<Response<Incoming>, SendError> {
        let mut sender = SendRequest::clone(&self.sender);
        sender.try_send_request(request).await.map_err(|error| {
            SendError::Lost(Loss {
                may_have_arrived: error.message().is_none() && !is_unprocessed(error.error()),
                was_reused: self.is_reused,
            })
        })
    }
}

/// Returns true if the back end guarantees that it has not processed the request (RFC 9113, section 8.7).
fn is_unprocessed(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|e| e.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        let is_behind_last = cause.is_go_away() && cause.reason() == Some(Reason::NO_ERROR);
        cause.is_remote() && (is_behind_last || cause.reason() == Some(Reason::REFUSED_STREAM))
    })
}
