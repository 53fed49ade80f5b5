//! Published ports: `8080:80`, `127.0.0.1:8000-8002:80-82/udp`.

use crate::model::Protocol;
use crate::yaml::shorten;
use std::net::IpAddr;

/// First and last port.
pub type Range = (u16, u16);

/// Ports of a container with those of the node. The ranges may differ in length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mapping<'a> {
    /// IP address of the node, without brackets; empty for all.
    pub host: &'a str,
    /// Absent for any free port.
    pub published: Option<Range>,
    pub target: Range,
    pub protocol: Protocol,
}

/// Reason that a text is no mapping. Each has the wrong part, shortened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the protocol {0:?} is not supported")]
    Protocol(String),
    #[error("{0:?} is not a port mapping")]
    Address(String),
    #[error("{0:?} is not a port from 1 to 65535")]
    Port(String),
    #[error("the range {0}-{1} starts with the larger port")]
    Order(u16, u16),
}

impl<'a> Mapping<'a> {
    /// Reads `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`.
    ///
    /// # Errors
    /// The first wrong part.
    pub fn parse(text: &'a str) -> Result<Self, Error> {
        let (numbers, name) = text.split_once('/').unwrap_or((text, ""));
        let protocol = protocol(name).ok_or_else(|| Error::Protocol(shorten(name)))?;
        let (left, target) = numbers.rsplit_once(':').unwrap_or(("", numbers));
        let (host, published) = left.rsplit_once(':').unwrap_or(("", left));
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if !host.is_empty() && host.parse::<IpAddr>().is_err() {
            return Err(Error::Address(shorten(text)));
        }
        Ok(Self {
            host,
            published: match published {
                "" | "0" => None,
                text => Some(range(text)?),
            },
            target: range(target)?,
            protocol,
        })
    }
}

/// Returns the protocol of a name in any case. An empty name is TCP.
#[must_use]
pub fn protocol(name: &str) -> Option<Protocol> {
    match name.to_ascii_lowercase().as_str() {
        "tcp" | "" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        "sctp" => Some(Protocol::Sctp),
        _ => None,
    }
}

/// Reads `80` or `80-82`.
///
/// # Errors
/// If a number is no port, or the range is reversed.
pub fn range(text: &str) -> Result<Range, Error> {
    let port = |text: &str| match text.parse() {
        Ok(port @ 1..) if text.bytes().all(|byte| byte.is_ascii_digit()) => Ok(port),
        _ => Err(Error::Port(shorten(text))),
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (port(first)?, port(last)?) {
        (first, last) if first <= last => Ok((first, last)),
        (first, last) => Err(Error::Order(first, last)),
    }
}
