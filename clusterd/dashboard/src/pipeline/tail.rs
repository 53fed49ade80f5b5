//! The end of an output of any length.

use crate::response::{self, Response};
use http::StatusCode;
use std::collections::VecDeque;

const BYTES_MAX: usize = 1_000_000;

#[derive(Default)]
pub(super) struct Tail {
    bytes: VecDeque<u8>,
    is_cut: bool,
}

impl Tail {
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        if self.bytes.len() > BYTES_MAX {
            self.bytes.drain(..self.bytes.len() - BYTES_MAX);
            self.is_cut = true;
        }
    }

    /// Adds text on a line of its own.
    pub fn push_line(&mut self, text: &str) {
        if self.bytes.back().is_some_and(|last| *last != b'\n') {
            self.push(b"\n");
        }
        self.push(format!("{text}\n").as_bytes());
    }

    /// Drops all but the last lines.
    pub fn keep_lines(&mut self, count: usize) {
        let mut ends = (0..self.bytes.len())
            .rev()
            .filter(|index| self.bytes[*index] == b'\n');
        if let Some(end) = ends.nth(count) {
            self.bytes.drain(..=end);
            self.is_cut = false;
        }
    }

    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    pub fn into_response(self, status: StatusCode) -> Response {
        let mut body = Vec::new();
        if self.is_cut {
            body.extend(b"[only the last 1 MB of the output follows]\n");
        }
        body.extend(self.bytes);
        response::with_body(status, "text/plain; charset=utf-8", response::whole(body))
    }
}
