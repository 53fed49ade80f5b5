//! The body of a request. It is streamed to the back end, and its start is kept for a retry.

use crate::{Failure, limits::REPLAY_BYTES_MAX, lock, rules::headers};
use bytes::Bytes;
use http::{HeaderMap, Version};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep, timeout};

/// Each kept piece may hold on to a whole read buffer.
const REPLAY_PIECES_MAX: usize = 16;
/// Waiting time that a client earns with each byte. A slower client than 100 bytes a second runs out of time.
const TIME_PER_BYTE: Duration = Duration::from_millis(10);

/// Time for which an HTTP/2 client may keep sending after its response.
const LINGER: Duration = Duration::from_secs(2);

/// A body that several attempts can read, one after another. An empty one allocates nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Upload {
    state: Option<Arc<Mutex<State>>>,
    /// Absent if the client has declared none.
    pub length: Option<u64>,
}

#[derive(Debug)]
struct State {
    /// Present until the drop.
    body: Option<Incoming>,
    is_http2: bool,
    /// All pieces so far; absent once they exceed the limits or the response has begun.
    kept: Option<Vec<Bytes>>,
    trailers: Option<HeaderMap>,
    is_complete: bool,
    failure: Option<Failure>,
    bytes: u64,
    bytes_max: u64,
    /// Number of the only attempt that may read.
    attempt: u32,
    /// Upper bound of `credit`; absent if the client may pause for any time.
    stall_max: Option<Duration>,
    /// Time for which the client may still delay the body.
    credit: Duration,
    /// Ends with the credit. Present while the client delays the body.
    timer: Option<Pin<Box<Sleep>>>,
    progress: Instant,
}

impl Upload {
    pub fn new(body: Incoming, version: Version, stall_max: Option<Duration>) -> Self {
        if body.is_end_stream() {
            return Self {
                state: None,
                length: Some(0),
            };
        }
        let length = body.size_hint().exact();
        let state = State {
            body: Some(body),
            is_http2: version == Version::HTTP_2,
            kept: Some(Vec::new()),
            trailers: None,
            is_complete: false,
            failure: None,
            bytes: 0,
            bytes_max: u64::MAX,
            attempt: 0,
            stall_max,
            credit: stall_max.unwrap_or_default(),
            timer: None,
            progress: Instant::now(),
        };
        let state = Some(Arc::new(Mutex::new(state)));
        Self { state, length }
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.state.as_ref().map(|state| f(&mut lock(state)))
    }

    /// Returns the body from its start. Earlier attempts fail from now on.
    pub fn attempt(&self, bytes_max: Option<u64>) -> Attempt {
        let number = self.with(|state| {
            state.bytes_max = bytes_max.unwrap_or(u64::MAX);
            state.attempt += 1;
            state.attempt
        });
        Attempt {
            upload: self.clone(),
            number: number.unwrap_or(0),
            position: 0,
            is_done: number.is_none(),
        }
    }

    /// Ends the current attempt. Returns true if another can send the whole body.
    pub fn rewind(&self) -> bool {
        let is_kept = self.with(|state| {
            state.attempt += 1;
            state.timer = None;
            state.kept.is_some()
        });
        is_kept.unwrap_or(true)
    }

    /// Frees the copy for retries, once the attempt has read it.
    pub fn stop_keeping(&self) {
        self.with(|state| {
            // A later attempt may get its response before it has read all kept pieces.
            if state.attempt == 1 {
                state.kept = None;
            }
        });
    }

    pub fn is_small(&self) -> bool {
        self.length.is_some_and(|length| length <= REPLAY_BYTES_MAX)
    }

    pub fn bytes(&self) -> u64 {
        self.with(|state| state.bytes).unwrap_or(0)
    }

    /// Returns the client's fault that has ended the body.
    pub fn failure(&self) -> Option<Failure> {
        self.with(|state| state.failure)?
    }

    /// Returns the time until which the back end had a reason not to respond.
    pub fn progress(&self) -> Option<Instant> {
        self.with(|state| match state.timer {
            Some(_) => Instant::now(),
            None => state.progress,
        })
    }
}

impl State {
    /// Returns the client's next piece, or `None` at the end of the body.
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let body = self.body.as_mut().ok_or(Failure::Cancelled)?;
        let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
            if self.stall_max.is_none() {
                return Poll::Pending;
            }
            let credit = self.credit;
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(credit)));
            return timer.as_mut().poll(cx).map(|()| Err(Failure::SlowClient));
        };
        self.progress = Instant::now();
        if let Some(timer) = self.timer.take() {
            self.credit = timer.deadline() - self.progress;
        }
        let frame = frame.transpose().map_err(|_| Failure::InvalidBody)?;
        Poll::Ready(match frame.map(Frame::into_data) {
            Some(Ok(piece)) => self.count(&piece).map(|()| Some(piece)),
            // hyper reports a reset without an error code as the end of the body.
            None if self.is_http2 && !body.is_end_stream() => Err(Failure::InvalidBody),
            end => {
                let trailers = end.and_then(|end| end.err()?.into_trailers().ok());
                self.trailers = trailers.as_ref().map(headers::clean_trailers);
                self.is_complete = true;
                Ok(None)
            }
        })
    }

    fn count(&mut self, piece: &Bytes) -> Result<(), Failure> {
        self.bytes += piece.len() as u64;
        if self.bytes > self.bytes_max {
            return Err(Failure::BodyTooLarge);
        }
        let earned = TIME_PER_BYTE * u32::try_from(piece.len()).unwrap_or(u32::MAX);
        self.credit = (self.credit + earned).min(self.stall_max.unwrap_or_default());
        self.is_complete = self.body.as_ref().is_some_and(Body::is_end_stream);
        match &mut self.kept {
            Some(kept) if self.bytes <= REPLAY_BYTES_MAX && kept.len() < REPLAY_PIECES_MAX => {
                kept.push(piece.clone());
            }
            _ => self.kept = None,
        }
        Ok(())
    }
}

impl Drop for State {
    /// Discards the rest of a body that the response has overtaken. Dropping it would reset the stream at once, and curl
    /// 7.88 then loses the response.
    fn drop(&mut self) {
        if !self.is_http2 || self.is_complete || self.failure.is_some() {
            return;
        }
        if let Some(mut body) = self.body.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(timeout(LINGER, async move {
                while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {}
            }));
        }
    }
}

/// The body of one request to a back end.
#[derive(Debug)]
pub(crate) struct Attempt {
    upload: Upload,
    number: u32,
    /// Number of pieces that were returned.
    position: usize,
    is_done: bool,
}

impl Attempt {
    pub fn empty() -> Self {
        Upload::default().attempt(None)
    }
}

impl Body for Attempt {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let this = &mut *self;
        let Some(state) = this.upload.state.as_ref().filter(|_| !this.is_done) else {
            return Poll::Ready(None);
        };
        let mut state = lock(state);
        if state.attempt != this.number {
            return Poll::Ready(Some(Err(Failure::Cancelled)));
        }
        let piece = match state.kept.as_ref().and_then(|kept| kept.get(this.position)) {
            Some(piece) => Some(piece.clone()),
            None if state.is_complete => None,
            None => ready!(state.poll_piece(cx)).inspect_err(|&f| state.failure = Some(f))?,
        };
        this.position += 1;
        let is_last = state
            .kept
            .as_ref()
            .is_none_or(|kept| this.position >= kept.len());
        this.is_done =
            piece.is_none() || (is_last && state.is_complete && state.trailers.is_none());
        let trailers = || state.trailers.clone().map(Frame::trailers);
        Poll::Ready(piece.map(Frame::data).or_else(trailers).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.is_done
    }

    /// hyper reads this only before the first frame.
    fn size_hint(&self) -> SizeHint {
        let length = self.upload.length.filter(|_| self.position == 0);
        length.map(SizeHint::with_exact).unwrap_or_default()
    }
}
