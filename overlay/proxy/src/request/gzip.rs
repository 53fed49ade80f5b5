//! Compresses the body of a response. Whatever has arrived is sent when the back end pauses.

use crate::{Failure, rules::compression, shared::Shared};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{Method, request, response};
use http_body::Frame;
use std::{io::Write, task::Poll};
use tokio::sync::OwnedSemaphorePermit;

/// The fastest level that also uses dynamic codes.
const LEVEL: u32 = 2;

type Polled = Poll<Option<Result<Frame<Bytes>, Failure>>>;

pub(super) struct Gzip {
    /// Writes to memory, which can't fail.
    encoder: GzEncoder<Vec<u8>>,
    is_flushed: bool,
    /// The last frame of the back end, once the compressed data has ended.
    end: Option<Option<Frame<Bytes>>>,
    _permit: OwnedSemaphorePermit,
}

impl Gzip {
    /// Changes the head of a response and returns its compressor, if it is to be compressed.
    pub fn begin(
        shared: &Shared,
        request: &request::Parts,
        response: &mut response::Parts,
    ) -> Option<Box<Self>> {
        let is_wanted = compression::offer(response.status, &mut response.headers)
            && request.method != Method::HEAD
            && compression::accepts_gzip(&request.headers);
        let permit = is_wanted.then(|| shared.compressions.clone().try_acquire_owned().ok())??;
        compression::announce(&mut response.headers);
        Some(Box::new(Self {
            encoder: GzEncoder::new(Vec::new(), Compression::new(LEVEL)),
            is_flushed: true,
            end: None,
            _permit: permit,
        }))
    }

    pub fn is_done(&self) -> bool {
        matches!(self.end, Some(None))
    }

    /// Returns the next frame of the compressed body. `source` polls the plain one.
    pub fn poll(&mut self, mut source: impl FnMut() -> Polled) -> Polled {
        while self.encoder.get_ref().is_empty() {
            if let Some(end) = &mut self.end {
                return Poll::Ready(end.take().map(Ok));
            }
            match source()? {
                Poll::Pending if self.is_flushed => return Poll::Pending,
                Poll::Pending => self.is_flushed = self.encoder.flush().is_ok(),
                Poll::Ready(Some(frame)) if frame.is_data() => {
                    let _ = self
                        .encoder
                        .write_all(&frame.into_data().unwrap_or_default());
                    self.is_flushed = false;
                }
                Poll::Ready(end) => {
                    let _ = self.encoder.try_finish();
                    self.end = Some(end);
                }
            }
        }
        let data = std::mem::take(self.encoder.get_mut());
        Poll::Ready(Some(Ok(Frame::data(data.into()))))
    }
}
