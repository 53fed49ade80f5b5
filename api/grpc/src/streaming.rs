//! The receiving end of a stream.

use crate::codec::{Payload, decode};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;

/// Messages that the other side of a call sends.
#[derive(Debug)]
pub struct Streaming<M> {
    encoded: tonic::Streaming<Bytes>,
    message: PhantomData<fn() -> M>,
}

impl<M: Payload> Streaming<M> {
    pub(crate) fn new(encoded: tonic::Streaming<Bytes>) -> Self {
        Self {
            encoded,
            message: PhantomData,
        }
    }

    /// Returns the next message, or `None` at the end of the stream. Cancel-safe.
    pub async fn message(&mut self) -> Result<Option<M>, Status> {
        self.next().await.transpose()
    }
}

impl<M: Payload> Stream for Streaming<M> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let received = ready!(self.encoded.poll_next_unpin(context));
        Poll::Ready(received.map(|bytes| decode(bytes?)))
    }
}
