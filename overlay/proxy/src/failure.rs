//! The reasons for which a request gets no complete response from a back end.

use serde::{Deserialize, Serialize};

/// Reason for a refused or failed request. Clients see the text, so it names no back end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Failure {
    #[error("the request needs exactly one valid host name")]
    InvalidHost,
    #[error("the path has an invalid escape or a zero byte")]
    InvalidPath,
    #[error(
        "some servers would read the path as that of another route; check its case, escapes and `..`"
    )]
    AmbiguousPath,
    #[error("the request's head is malformed")]
    InvalidHead,
    #[error("the request's head is too large")]
    HeadTooLarge,
    #[error("the connection doesn't begin with a header of the PROXY protocol")]
    NoProxyHeader,
    #[error("the length of the request's body is ambiguous")]
    AmbiguousLength,
    #[error("the request's body is incomplete or malformed")]
    InvalidBody,
    #[error("a user name and password are required")]
    Unauthorized,
    #[error("the client's address is not allowed")]
    Forbidden,
    #[error("no route has this host name and path")]
    NoRoute,
    #[error("the method CONNECT is not supported")]
    Connect,
    #[error("the client sent the request's body too slowly")]
    SlowClient,
    #[error("the request's body is larger than the route allows")]
    BodyTooLarge,
    #[error("this node has no route for the host name; open a new connection")]
    Misdirected,
    #[error(
        "this request has sent its token unencrypted; begin the URL with https://, and replace the token"
    )]
    PlainToken,
    #[error("too many passwords were tried; retry later")]
    TooManyPasswords,
    #[error("too many requests; retry later")]
    RateLimited,
    #[error("the client left, or stopped reading, before the end of the response")]
    Cancelled,
    #[error("the route's settings are invalid")]
    InvalidRoute,
    #[error("the service accepts no connection")]
    Unreachable,
    #[error("the service closed the connection before the end of its response")]
    BackendClosed,
    #[error("the service sent an invalid response")]
    InvalidResponse,
    #[error("the service is not ready; retry later")]
    NoBackend,
    #[error("the service that checks requests is not ready; retry later")]
    NoChecker,
    #[error("too many requests are in progress; retry later")]
    Overloaded,
    #[error("the service did not respond within the route's response_timeout")]
    Timeout,
}

impl Failure {
    /// Returns the HTTP status for a request that fails before its response has begun.
    #[must_use]
    pub fn status(self) -> u16 {
        match self {
            Self::InvalidHost
            | Self::InvalidPath
            | Self::AmbiguousPath
            | Self::InvalidHead
            | Self::NoProxyHeader
            | Self::AmbiguousLength
            | Self::InvalidBody => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NoRoute => 404,
            Self::SlowClient => 408,
            Self::BodyTooLarge => 413,
            Self::PlainToken => 403,
            Self::Misdirected => 421,
            Self::TooManyPasswords | Self::RateLimited => 429,
            Self::HeadTooLarge => 431,
            // Appears in records only. nginx uses the same number.
            Self::Cancelled => 499,
            Self::InvalidRoute => 500,
            Self::Connect => 501,
            Self::Unreachable | Self::BackendClosed | Self::InvalidResponse => 502,
            Self::NoBackend | Self::NoChecker | Self::Overloaded => 503,
            Self::Timeout => 504,
        }
    }
}
