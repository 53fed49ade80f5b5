//! Reads from a request's head what it asks for, and refuses heads with more than one meaning.

use super::{host, path};
use crate::Failure;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Version,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING},
    request::Parts,
};
use std::borrow::Cow;

/// The resource that a request asks for.
#[derive(Debug, PartialEq, Eq)]
pub struct Target<'a> {
    /// Host name and port as the client has sent them.
    pub authority: &'a str,
    /// Host name in normal form.
    pub host: Cow<'a, str>,
    pub port: Option<&'a str>,
    /// Path in normal form.
    pub path: Cow<'a, str>,
    /// Path as the client has sent it.
    pub sent_path: &'a str,
    pub query: Option<&'a str>,
}

impl<'a> Target<'a> {
    pub fn read(head: &'a Parts) -> Result<Self, Failure> {
        if head.method == Method::CONNECT {
            return Err(Failure::Connect);
        }
        if !has_clear_length(&head.headers) {
            return Err(Failure::AmbiguousLength);
        }
        let authority = authority(head).ok_or(Failure::InvalidHost)?;
        let (host, port) = host::split(authority).ok_or(Failure::InvalidHost)?;
        Ok(Self {
            authority,
            host,
            port,
            path: path::normalise(head.uri.path()).ok_or(Failure::InvalidPath)?,
            sent_path: head.uri.path(),
            query: head.uri.query(),
        })
    }

    /// Returns `start` followed by the query.
    pub fn with_query(&self, start: &str) -> String {
        match self.query {
            Some(query) => [start, "?", query].concat(),
            None => start.to_owned(),
        }
    }
}

/// Returns the only value of a header, or `Err` if it has several.
fn single(headers: &HeaderMap, name: HeaderName) -> Result<Option<&HeaderValue>, ()> {
    let mut values = headers.get_all(name).into_iter();
    match (values.next(), values.next()) {
        (value, None) => Ok(value),
        _ => Err(()),
    }
}

fn authority(head: &Parts) -> Option<&str> {
    let header = single(&head.headers, HOST).ok()?;
    let Some(in_uri) = head.uri.authority().map(|authority| authority.as_str()) else {
        return header?.to_str().ok();
    };
    let agrees = |header: &HeaderValue| header.as_bytes().eq_ignore_ascii_case(in_uri.as_bytes());
    header.is_none_or(agrees).then_some(in_uri)
}

/// Returns true if a request or response has one length, or only the coding `chunked`, or neither.
pub fn has_clear_length(headers: &HeaderMap) -> bool {
    let is_number = |value: &HeaderValue| value.as_bytes().iter().all(u8::is_ascii_digit);
    let mut lengths = headers.get_all(CONTENT_LENGTH).into_iter();
    match (lengths.next(), single(headers, TRANSFER_ENCODING)) {
        (None, Ok(None)) => true,
        (None, Ok(Some(coding))) => coding.as_bytes().eq_ignore_ascii_case(b"chunked"),
        (Some(first), Ok(None)) => is_number(first) && lengths.all(|other| other == first),
        _ => false,
    }
}

/// Returns true for a call of gRPC, which needs HTTP/2 up to the back end. gRPC-Web doesn't.
pub fn is_grpc(head: &Parts) -> bool {
    let subtype = || {
        let content_type = head.headers.get(CONTENT_TYPE)?.as_bytes();
        content_type.strip_prefix(b"application/grpc")
    };
    head.version == Version::HTTP_2 && matches!(subtype(), Some([] | [b'+' | b';', ..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = http::Request::get(uri).version(Version::HTTP_2);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_request_has_one_host() {
        let host =
            |uri, headers: &[_]| Target::read(&head(uri, headers)).map(|t| t.host.to_string());
        assert_eq!(host("/", &[("host", "A.:1")]), Ok("a".into()));
        assert_eq!(host("http://a/", &[]), Ok("a".into()));
        assert_eq!(host("http://a/", &[("host", "A")]), Ok("a".into()));
        let refused = Err(Failure::InvalidHost);
        assert_eq!(host("/", &[]), refused);
        assert_eq!(host("/", &[("host", "a"), ("host", "a")]), refused);
        assert_eq!(host("http://a/", &[("host", "b")]), refused);
        assert_eq!(host("http://b@a/", &[]), refused);
    }

    #[test]
    fn a_message_has_one_length() {
        let (length, coding) = ("content-length", "transfer-encoding");
        let is_clear = |headers: &[_]| has_clear_length(&head("/", headers).headers);
        assert!(is_clear(&[(length, "1"), (length, "1")]));
        assert!(is_clear(&[(coding, "Chunked")]));
        assert!(!is_clear(&[(length, "1"), (length, "2")]));
        assert!(!is_clear(&[(length, "+1")]));
        assert!(!is_clear(&[(length, "1"), (coding, "chunked")]));
        assert!(!is_clear(&[(coding, "gzip, chunked")]));
        assert!(!is_clear(&[(coding, "chunked"), (coding, "chunked")]));
    }

    #[test]
    fn grpc_is_recognised_by_its_content_type() {
        let is_grpc = |value| is_grpc(&head("/", &[("content-type", value)]));
        assert!(is_grpc("application/grpc") && is_grpc("application/grpc+proto"));
        assert!(!is_grpc("application/grpc-web") && !is_grpc("text/plain"));
    }
}
