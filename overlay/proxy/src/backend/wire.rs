//! The socket of a connection to a back end, with the facts that show if a request can have arrived.

use socket2::{SockRef, TcpKeepalive};
use std::{
    io::{self, IoSlice},
    os::fd::{AsFd, AsRawFd, BorrowedFd},
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

/// Time after which a machine that acknowledges nothing counts as down.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(15);

/// A connection, with or without TLS.
#[derive(Debug)]
pub(crate) enum Wire {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
}

/// A socket that counts its traffic.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: TcpStream,
    traffic: Arc<Traffic>,
}

#[derive(Debug, Default)]
pub(crate) struct Traffic {
    written: AtomicU64,
    read: AtomicU64,
    /// True if the first sign of the connection's end was the peer's FIN.
    ended_by_fin: OnceLock<bool>,
}

impl Traffic {
    pub fn written(&self) -> u64 {
        self.written.load(Relaxed)
    }

    pub fn read(&self) -> u64 {
        self.read.load(Relaxed)
    }

    /// Returns false if the back end has closed the connection before it received any byte behind the first `start`.
    ///
    /// A FIN acknowledges all bytes that have arrived. A reset proves nothing: the kernel ignores its acknowledgement.
    pub(super) fn may_have_arrived(&self, start: u64, socket: BorrowedFd<'_>) -> bool {
        let sent = self.written() - start;
        let is_unacknowledged = || unacknowledged(socket).is_some_and(|bytes| bytes >= sent);
        sent > 0 && !(self.ended_by_fin.get() == Some(&true) && is_unacknowledged())
    }

    fn note_error(&self, error: &io::Error) {
        // Linux reports a reset that follows a FIN as a broken pipe.
        let is_fin = error.kind() == io::ErrorKind::BrokenPipe;
        let _ = self.ended_by_fin.set(is_fin);
    }

    fn note_write(&self, result: io::Result<usize>) -> Poll<io::Result<usize>> {
        match &result {
            Ok(bytes) => drop(self.written.fetch_add(*bytes as u64, Relaxed)),
            Err(error) => self.note_error(error),
        }
        Poll::Ready(result)
    }
}

fn unacknowledged(socket: BorrowedFd<'_>) -> Option<u64> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one `c_int`.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    u64::try_from(bytes).ok().filter(|_| result == 0)
}

/// Has the kernel end the connection if its data stays unacknowledged. That includes data which the back end doesn't
/// read, so the limit suits only traffic that fits into the back end's receive buffer.
pub(super) fn limit_unacknowledged(socket: BorrowedFd<'_>, is_limited: bool) -> io::Result<()> {
    SockRef::from(&socket).set_tcp_user_timeout(is_limited.then_some(UNACKNOWLEDGED_MAX))
}

impl Socket {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(10))
            .with_interval(Duration::from_secs(1))
            .with_retries(20);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        limit_unacknowledged(stream.as_fd(), true)?;
        let traffic = Arc::default();
        Ok(Self { stream, traffic })
    }
}

/// Calls a method of a wire's stream.
macro_rules! either {
    ($wire:expr, $($call:tt)+) => {
        match $wire.get_mut() {
            Wire::Plain(stream) => Pin::new(stream).$($call)+,
            Wire::Tls(stream) => Pin::new(stream).$($call)+,
        }
    };
}

impl Wire {
    fn socket(&self) -> &Socket {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    pub fn traffic(&self) -> Arc<Traffic> {
        self.socket().traffic.clone()
    }
}

impl AsFd for Wire {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket().stream.as_fd()
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(match ready!(either!(self, poll_read(cx, buf))) {
            // Many servers close without ending TLS. HTTP notices a body that is too short.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            result => result,
        })
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, poll_shutdown(cx))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        match (&result, room - buf.remaining()) {
            (Err(error), _) => self.traffic.note_error(error),
            (Ok(()), 0) if room > 0 => drop(self.traffic.ended_by_fin.set(true)),
            (Ok(()), bytes) => drop(self.traffic.read.fetch_add(bytes as u64, Relaxed)),
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write(cx, buf));
        self.traffic.note_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, bufs));
        self.traffic.note_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
