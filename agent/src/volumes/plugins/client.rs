//! Calls of a volume plugin: JSON over HTTP, one connection for each.

use serde::{Deserialize, Serialize};
use socket2::{Domain, SockAddr, Socket, Type};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout of the handshake, which delays the node's report.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// Timeout of the calls that only read.
const QUERY: Duration = Duration::from_secs(20);
/// Timeout of the calls that may attach or detach a disk. Docker's is the same.
const CHANGE: Duration = Duration::from_secs(120);
/// Maximum size of a reply, bytes.
const REPLY_BYTES_MAX: usize = 4 << 20;
/// Maximum number of characters of a plugin's error in a message.
const ERROR_CHARS_MAX: usize = 400;

/// Reason why a call of a plugin has failed.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    /// The node has no such plugin, or nothing accepts connections on its socket.
    #[error("is not running on this node; start it with the socket /run/docker/plugins/{0}.sock")]
    Absent(String),
    /// The call may or may not have had its effect.
    #[error("gave no valid answer to {call}: {source}; see the plugin's log")]
    NoAnswer {
        /// Name of the call.
        call: &'static str,
        /// Error of the connection or of the reply.
        source: io::Error,
    },
    /// The plugin has returned an error.
    #[error("refused {call}: {message}")]
    Refused {
        /// Name of the call.
        call: &'static str,
        /// The plugin's words.
        message: String,
    },
}

/// A volume, as its plugin describes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Described {
    pub name: String,
    pub mountpoint: Option<PathBuf>,
}

/// Fields of all requests.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Request<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    opts: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Request<'a> {
    fn of(name: &'a str) -> Self {
        Self {
            name: Some(name),
            ..Self::default()
        }
    }
}

/// Fields of all replies. Plugins in Go send `null` for an empty list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Reply {
    err: Option<String>,
    implements: Option<Vec<String>>,
    capabilities: Option<Capabilities>,
    mountpoint: Option<PathBuf>,
    volume: Option<Described>,
    volumes: Option<Vec<Described>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Capabilities {
    scope: String,
}

/// Address of a plugin.
#[derive(Debug, Clone)]
pub(super) struct Client {
    pub name: String,
    pub socket: PathBuf,
}

impl Client {
    /// Returns true if the plugin is a volume driver.
    pub fn activate(&self) -> Result<bool, PluginError> {
        let reply = self.call("Plugin.Activate", &Request::default(), HANDSHAKE)?;
        Ok(reply
            .implements
            .iter()
            .flatten()
            .any(|kind| kind == "VolumeDriver"))
    }

    /// Returns true for the scope `global`. A plugin need not implement the call.
    pub fn is_global(&self) -> Result<bool, PluginError> {
        match self.call("VolumeDriver.Capabilities", &Request::default(), HANDSHAKE) {
            Ok(reply) => Ok(reply
                .capabilities
                .is_some_and(|has| has.scope.eq_ignore_ascii_case("global"))),
            Err(PluginError::Refused { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub fn create(
        &self,
        name: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<(), PluginError> {
        let request = Request {
            opts: Some(options),
            ..Request::of(name)
        };
        self.call("VolumeDriver.Create", &request, CHANGE).map(drop)
    }

    pub fn remove(&self, name: &str) -> Result<(), PluginError> {
        self.call("VolumeDriver.Remove", &Request::of(name), CHANGE)
            .map(drop)
    }

    /// Returns a volume. The protocol has no error of its own for one that doesn't exist: that is any refusal.
    pub fn get(&self, name: &str) -> Result<Described, PluginError> {
        let call = "VolumeDriver.Get";
        let volume = self.call(call, &Request::of(name), QUERY)?.volume;
        volume
            .filter(|volume| !volume.name.is_empty())
            .ok_or(PluginError::Refused {
                call,
                message: "no such volume".into(),
            })
    }

    pub fn list(&self) -> Result<Vec<Described>, PluginError> {
        let reply = self.call("VolumeDriver.List", &Request::default(), QUERY)?;
        Ok(reply.volumes.unwrap_or_default())
    }

    /// Returns the directory of a volume; empty unless it is mounted.
    pub fn path(&self, name: &str) -> Result<PathBuf, PluginError> {
        let reply = self.call("VolumeDriver.Path", &Request::of(name), QUERY)?;
        Ok(reply.mountpoint.unwrap_or_default())
    }

    /// Mounts a volume for the container with this id, and returns its directory.
    pub fn mount(&self, name: &str, id: &str) -> Result<PathBuf, PluginError> {
        let call = "VolumeDriver.Mount";
        let request = Request {
            id: Some(id),
            ..Request::of(name)
        };
        let path = match self.call(call, &request, CHANGE)?.mountpoint {
            Some(path) if !path.as_os_str().is_empty() => path,
            _ => self.path(name)?,
        };
        if !path.is_absolute() || !path.is_dir() {
            let source = invalid(format!("{path:?} is no directory of this node"));
            return Err(PluginError::NoAnswer { call, source });
        }
        Ok(path)
    }

    pub fn unmount(&self, name: &str, id: &str) -> Result<(), PluginError> {
        let request = Request {
            id: Some(id),
            ..Request::of(name)
        };
        self.call("VolumeDriver.Unmount", &request, CHANGE)
            .map(drop)
    }

    pub fn connect(&self) -> Result<Socket, PluginError> {
        connect(&self.socket).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
                PluginError::Absent(self.name.clone())
            }
            _ => PluginError::NoAnswer {
                call: "a connection",
                source,
            },
        })
    }

    fn call(
        &self,
        call: &'static str,
        request: &Request<'_>,
        timeout: Duration,
    ) -> Result<Reply, PluginError> {
        let no_answer = |source| PluginError::NoAnswer { call, source };
        let (is_ok, body) = post(&self.connect()?, call, request, timeout).map_err(no_answer)?;
        let message = match parse(&body) {
            Ok(Reply {
                err: Some(error), ..
            }) if !error.is_empty() => error,
            Ok(reply) if is_ok => return Ok(reply),
            Err(error) if is_ok => return Err(no_answer(error)),
            _ => String::from_utf8_lossy(&body).into_owned(),
        };
        let message = api::text::printable_within(message.trim(), ERROR_CHARS_MAX);
        Err(PluginError::Refused { call, message })
    }
}

fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

/// Reads a body. Plugins answer calls without a result with nothing, `null` or `{}`.
fn parse(body: &[u8]) -> io::Result<Reply> {
    if body.trim_ascii().is_empty() {
        return Ok(Reply::default());
    }
    Ok(serde_json::from_slice::<Option<Reply>>(body)?.unwrap_or_default())
}

fn connect(path: &Path) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // Also limits the wait for a plugin that accepts no connections.
    socket.set_write_timeout(Some(HANDSHAKE))?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket)
}

/// Sends a request. Returns true for the status 200, and the body. HTTP/1.0 keeps the reply from being chunked.
fn post(
    mut socket: &Socket,
    call: &str,
    request: &Request<'_>,
    timeout: Duration,
) -> io::Result<(bool, Vec<u8>)> {
    let deadline = Instant::now() + timeout;
    let body = serde_json::to_string(request)?;
    let kind = "application/vnd.docker.plugins.v1.2+json";
    let length = body.len();
    let text = format!(
        "POST /{call} HTTP/1.0\r\nHost: plugin\r\nAccept: {kind}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    socket.write_all(text.as_bytes())?;
    let timed_out = || {
        io::Error::new(
            io::ErrorKind::TimedOut,
            format!("timed out after {} s", timeout.as_secs()),
        )
    };
    let (mut reply, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        // The socket takes a timeout of 0 for none.
        if left < Duration::from_millis(1) {
            return Err(timed_out());
        }
        socket.set_read_timeout(Some(left))?;
        let count = match socket.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(timed_out()),
            count => count?,
        };
        reply.extend(buffer.iter().take(count));
        if reply.len() > REPLY_BYTES_MAX {
            return Err(invalid(format!(
                "the reply is larger than {} MiB",
                REPLY_BYTES_MAX >> 20
            )));
        }
        if let Some((is_ok, body)) = split_reply(&reply, count == 0)? {
            return Ok((is_ok, body.to_vec()));
        }
    }
}

/// Returns the status and the body once a reply is complete.
fn split_reply(reply: &[u8], is_closed: bool) -> io::Result<Option<(bool, &[u8])>> {
    let incomplete = || match is_closed {
        true => Err(invalid(
            "the connection was closed before the end of the reply",
        )),
        false => Ok(None),
    };
    let Some(at) = reply.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
        return incomplete();
    };
    let (head, body) = reply.split_at(at + 4);
    let head = String::from_utf8_lossy(head).to_ascii_lowercase();
    let status = head
        .strip_prefix("http/1.")
        .and_then(|line| line.split_whitespace().nth(1));
    let is_ok = status.ok_or_else(|| invalid("the reply is not HTTP"))? == "200";
    let length = head.lines().find_map(|line| {
        line.strip_prefix("content-length:")?
            .trim()
            .parse::<usize>()
            .ok()
    });
    match length {
        Some(length) => body
            .get(..length)
            .map_or_else(incomplete, |body| Ok(Some((is_ok, body)))),
        None => Ok(is_closed.then_some((is_ok, body))),
    }
}
