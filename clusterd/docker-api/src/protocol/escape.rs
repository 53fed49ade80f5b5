//! Escapes the characters in a request's target that dockerd accepts and the HTTP parser refuses. Scripts send
//! `filters={"health":["unhealthy"]}` with its quotes as they are.

use super::upgrade::Connection;
use bytes::{Buf, Bytes};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Number of bytes of a header line that are examined.
const LINE_LEN_MAX: usize = 64;

/// Part of a request that the next byte belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Part {
    #[default]
    RequestLine,
    Headers,
    Body,
    /// Everything after a request whose end isn't followed: one with chunks or an upgrade.
    Rest,
}

/// Follows the requests of a connection. Pure.
#[derive(Default)]
struct Scanner {
    part: Part,
    /// Beginning of the current line, in lower case.
    line: Vec<u8>,
    /// Bytes of the body that are still to come; absent if the headers don't give their number.
    body_left: Option<u64>,
}

impl Scanner {
    /// Returns the input with escapes, or `None` if it needs none.
    fn scan(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let (mut escaped, mut copied, mut at) = (Vec::new(), 0, 0);
        while at < input.len() && self.part != Part::Rest {
            if self.part == Part::Body {
                let left = self.body_left.unwrap_or(0);
                let count = left.min((input.len() - at) as u64);
                self.body_left = Some(left - count);
                at += count as usize;
                if left == count {
                    self.part = Part::RequestLine;
                }
                continue;
            }
            let byte = input[at];
            if self.part == Part::RequestLine && b"\"<>`".contains(&byte) {
                escaped.extend_from_slice(&input[copied..at]);
                escaped.extend_from_slice(format!("%{byte:02X}").as_bytes());
                copied = at + 1;
            }
            match byte {
                b'\n' => self.end_line(),
                _ if self.line.len() < LINE_LEN_MAX => self.line.push(byte.to_ascii_lowercase()),
                _ => {}
            }
            at += 1;
        }
        (copied > 0).then(|| [escaped.as_slice(), &input[copied..]].concat())
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&self.line);
        match (self.part, line.trim().split_once(':')) {
            (Part::RequestLine, _) if line.trim().is_empty() => {}
            (Part::RequestLine, _) => (self.part, self.body_left) = (Part::Headers, Some(0)),
            (_, Some(("content-length", length))) if self.line.len() < LINE_LEN_MAX => {
                self.body_left = self.body_left.and(length.trim().parse().ok());
            }
            (_, Some(("content-length" | "transfer-encoding" | "upgrade", _))) => {
                self.body_left = None
            }
            _ if line.trim().is_empty() => {
                self.part = self.body_left.map_or(Part::Rest, |_| Part::Body)
            }
            _ => {}
        }
        self.line.clear();
    }
}

/// Connection whose request lines are escaped.
pub(super) struct Escaping {
    inner: Box<dyn Connection>,
    scanner: Scanner,
    /// Escaped input that the server hasn't read yet.
    pending: Bytes,
}

/// Returns the connection for the HTTP server.
pub(crate) fn escape_targets(inner: Box<dyn Connection>) -> Box<dyn Connection> {
    Box::new(Escaping {
        inner,
        scanner: Scanner::default(),
        pending: Bytes::new(),
    })
}

impl Escaping {
    pub fn inner(&self) -> &dyn Connection {
        &*self.inner
    }
}

impl AsyncRead for Escaping {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.pending.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
            if let Some(escaped) = self.scanner.scan(&buffer.filled()[start..]) {
                buffer.set_filled(start);
                self.pending = escaped.into();
            }
        }
        let count = self.pending.len().min(buffer.remaining());
        buffer.put_slice(&self.pending[..count]);
        self.pending.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Escaping {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the output for each size of the pieces in which the input arrives.
    fn check(input: &str, expected: &str) {
        for size in 1..=input.len() {
            let mut scanner = Scanner::default();
            let pieces = input.as_bytes().chunks(size);
            let output =
                pieces.flat_map(|piece| scanner.scan(piece).unwrap_or_else(|| piece.to_vec()));
            assert_eq!(
                String::from_utf8(output.collect()).unwrap(),
                expected,
                "{size}"
            );
        }
    }

    #[test]
    fn only_request_lines_are_escaped() {
        let requests = |quote: &str| {
            format!(
                "POST /a?{quote} HTTP/1.1\r\nX: \"\r\nContent-Length: 6\r\n\r\n\"\n\r\n\"\"\
                 GET /b?{quote}{quote} HTTP/1.1\r\n\r\n\r\nGET /{quote} HTTP/1.1\r\n\r\n"
            )
        };
        check(&requests("\""), &requests("%22"));
    }

    #[test]
    fn nothing_changes_after_chunks_or_an_upgrade() {
        for header in [
            "Transfer-Encoding: chunked\r\nContent-Length: 0",
            "UPGRADE: tcp",
            "Content-Length: x",
        ] {
            let request = format!("POST / HTTP/1.1\r\n{header}\r\n\r\nGET /\" HTTP/1.1\r\n\r\n\"");
            check(&request, &request);
        }
    }
}
