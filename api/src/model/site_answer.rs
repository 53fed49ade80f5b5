//! The response of a task to one probe.

use crate::wire::Proto;
use std::fmt;

/// Response of a route or a published port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub struct SiteAnswer {
    pub kind: AnswerKind,
    /// HTTP status; 0 without one.
    pub status: u16,
}

/// Kind of a [`SiteAnswer`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub enum AnswerKind {
    /// No task was ready, or its node did not try it.
    #[default]
    Untried,
    /// A program listens on the published port.
    Listens,
    /// The task has sent an HTTP status.
    Status,
    /// The port refuses connections.
    Closed,
    /// No response has come in time.
    Silent,
    /// The connection has ended without an HTTP response.
    Broken,
    /// The redirects of the page never end. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    RedirectLoop,
}

impl From<AnswerKind> for SiteAnswer {
    fn from(kind: AnswerKind) -> Self {
        Self { kind, status: 0 }
    }
}

impl SiteAnswer {
    /// Baseline of a published port whose program has sent an HTTP response, whatever its status.
    pub const SPEAKS_HTTP: Self = Self {
        kind: AnswerKind::Listens,
        status: 200,
    };

    /// Returns the answer with an HTTP status.
    #[must_use]
    pub fn with_status(status: u16) -> Self {
        Self {
            kind: AnswerKind::Status,
            status,
        }
    }

    /// Returns true if visitors get an error. A program's own 503 is a maintenance page. A probe is a valid request,
    /// so a 400 means that the program refuses the route, for example its host name.
    #[must_use]
    pub fn fails(self) -> bool {
        match self.kind {
            AnswerKind::Untried | AnswerKind::Listens => false,
            AnswerKind::Status => self.status == 400 || (self.status >= 500 && self.status != 503),
            AnswerKind::Closed
            | AnswerKind::Silent
            | AnswerKind::Broken
            | AnswerKind::RedirectLoop => true,
        }
    }

    /// Returns true for a failure that no working program shows. A program that serves no pages may answer a probe with 400 or 501.
    #[must_use]
    pub fn is_server_error(self) -> bool {
        self.status >= 500 && !matches!(self.status, 501 | 503)
    }

    /// Returns true if the task was tried, and has not failed.
    #[must_use]
    pub fn works(self) -> bool {
        self.kind != AnswerKind::Untried && !self.fails()
    }

    /// Returns true if the task has sent an HTTP response.
    #[must_use]
    pub fn is_response(self) -> bool {
        matches!(self.kind, AnswerKind::Status | AnswerKind::RedirectLoop)
    }

    /// Returns true for a failure that a program also shows while it starts, by itself or behind a web server.
    #[must_use]
    pub fn may_be_starting(self) -> bool {
        matches!(self.kind, AnswerKind::Closed | AnswerKind::Silent)
            || matches!(self.status, 502 | 504)
    }
}

/// Writes the predicate of a sentence, such as `answered 200`.
impl fmt::Display for SiteAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            AnswerKind::Untried => f.write_str("was not tried"),
            AnswerKind::Listens => f.write_str("accepted connections"),
            AnswerKind::Status => write!(f, "answered {}", self.status),
            AnswerKind::Closed => f.write_str("refused connections"),
            AnswerKind::Silent => f.write_str("gave no response in time"),
            AnswerKind::Broken => f.write_str("closed the connection without a response"),
            AnswerKind::RedirectLoop => f.write_str("redirected in a loop"),
        }
    }
}
