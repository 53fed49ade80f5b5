//! Requests after which the connection carries raw bytes in both directions.

use super::escape::Escaping;
use super::response::{self, Response};
use http::{HeaderValue, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use nix::libc;
use std::any::Any;
use std::io::Cursor;
use std::os::fd::AsRawFd;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::UnixStream;

/// Number of milliseconds for which a client may leave the response's head unread.
const HEAD_WAIT_MS: u32 = 2000;

/// Connection of a client that may use the API.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + Any {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + Any> Connection for T {}

/// Returns the response that agrees to an upgrade.
pub(crate) fn agree(content_type: &'static str) -> Response {
    let mut response = response::empty(StatusCode::SWITCHING_PROTOCOLS);
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "tcp"),
    ];
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// Returns the connection once the response is sent, or `None` if the client has disconnected.
pub(crate) async fn connection(upgrade: OnUpgrade) -> Option<impl Connection> {
    let parts = upgrade
        .await
        .ok()?
        .downcast::<TokioIo<Box<dyn Connection>>>()
        .ok()?;
    let connection = parts.io.into_inner();
    // docker-py loses the bytes that it receives together with the head.
    for _ in 0..HEAD_WAIT_MS {
        if !has_unread_output(&*connection) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (reader, writer) = tokio::io::split(connection);
    Some(tokio::io::join(
        Cursor::new(parts.read_buf).chain(reader),
        writer,
    ))
}

fn has_unread_output(connection: &dyn Any) -> bool {
    let mut unread: libc::c_int = 0;
    if let Some(escaping) = connection.downcast_ref::<Escaping>() {
        return has_unread_output(escaping.inner());
    }
    if let Some(socket) = connection.downcast_ref::<UnixStream>() {
        // SAFETY: the socket is open, and the request writes one integer.
        unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut unread) };
    }
    unread > 0
}
