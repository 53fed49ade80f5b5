//! Shows the bytes of a connection to the scanner of its protocol on their way to hyper, and applies its edits.

use crate::{
    client::Client,
    rules::{escape::Frames, framing::Scanner},
};
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(super) struct Scanned<S> {
    pub stream: S,
    pub scanner: Scanner,
    /// Replaces the scanner for HTTP/2.
    frames: Option<Frames>,
    /// Bytes that edits have pushed out of the last read.
    rest: bytes::Bytes,
    client: Arc<Client>,
    is_shut_down: bool,
}

impl<S> Scanned<S> {
    pub fn new(stream: S, client: Arc<Client>, is_http2: bool) -> Self {
        Self {
            stream,
            scanner: Scanner::new(),
            frames: is_http2.then(Frames::new),
            rest: bytes::Bytes::new(),
            client,
            is_shut_down: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Scanned<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.rest.is_empty() {
            let start = buf.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            let read = &buf.filled()[start..];
            let edits = match &mut self.frames {
                Some(frames) => frames.feed(read),
                None => self.scanner.feed(read),
            };
            if let Some(clear) = self.scanner.ambiguous_after() {
                let _ = self.client.ambiguous_after.set(clear);
            }
            if edits.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let (mut edited, mut at) = (Vec::new(), 0);
            for (range, bytes) in edits {
                edited.extend(read[at..range.start].iter().chain(&bytes));
                at = range.end;
            }
            edited.extend(&read[at..]);
            self.rest = edited.into();
            buf.set_filled(start);
        }
        let length = self.rest.len().min(buf.remaining());
        buf.put_slice(&self.rest.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Scanned<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_shut_down {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.is_shut_down = true;
        }
        Poll::Ready(Ok(()))
    }
}
