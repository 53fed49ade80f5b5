//! The connection to clusterd over its Unix socket.

use crate::engine::Engine;
use crate::slow_reply::NoticeChannel;
use crate::stale::StaleHeader;
use anyhow::{Context, Result, anyhow, bail};
use api::proto::{control_client::ControlClient, daemon_client::DaemonClient};
use hyper_util::rt::TokioIo;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use tokio::net::UnixStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};

/// Default of `--host`: clusterd's socket.
pub const DEFAULT_HOST: &str = "unix:///run/clusterd/clusterd.sock";

/// Largest accepted message, in bytes. A list of many thousand tasks stays below it.
const MESSAGE_LIMIT: usize = 64 << 20;

/// Unread bytes of all calls. Far above the limit of one call, so that a paused tunnel delays no other.
const CONNECTION_WINDOW: u32 = 256 << 20;

/// A connection to one clusterd.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    stale: bool,
}

impl Client {
    /// Returns a client for the cluster's API, which a manager serves.
    pub fn control(&self) -> ControlClient<InterceptedService<NoticeChannel, StaleHeader>> {
        ControlClient::with_interceptor(
            NoticeChannel(self.channel.clone()),
            StaleHeader(self.stale),
        )
        .max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// Returns a client for the Docker API of a node, or of this node.
    pub fn engine(&self, node: Option<&str>) -> Engine {
        Engine::new(self.channel.clone(), node)
    }

    /// Returns a copy whose reads any manager may answer from its local state.
    pub fn with_stale_reads(&self) -> Self {
        Self {
            stale: true,
            ..self.clone()
        }
    }

    /// Returns whether any manager may answer reads from its local state.
    pub fn has_stale_reads(&self) -> bool {
        self.stale
    }

    /// Returns a client for the API of this node's own clusterd.
    pub fn daemon(&self) -> DaemonClient<Channel> {
        DaemonClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_LIMIT)
    }
}

/// Parses the value of `--host`: `unix:///PATH` or an absolute path.
fn socket_path(host: &str) -> Result<PathBuf> {
    match host.split_once("://") {
        Some(("unix", path)) if path.starts_with('/') => Ok(path.into()),
        None if host.starts_with('/') => Ok(host.into()),
        _ => bail!(
            "invalid host {host:?}: use a socket, unix:///PATH, such as {DEFAULT_HOST}; for another machine, \
             run clusterctl there, with `ssh HOST clusterctl ...`"
        ),
    }
}

/// Connects to clusterd.
///
/// # Errors
/// Names the socket, why it can't be reached, and the cure.
pub async fn connect(host: &str, stale: bool) -> Result<Client> {
    let path = socket_path(host)?;
    // The channel's own error is the same for a missing socket and missing permissions: connect once directly.
    UnixStream::connect(&path)
        .await
        .map_err(|error| unreachable_text(&path, &error))?;
    let endpoint =
        Endpoint::from_static("http://clusterd").initial_connection_window_size(CONNECTION_WINDOW);
    let connector = tower::service_fn(move |_: Uri| {
        let path = path.clone();
        async move { Ok::<_, std::io::Error>(TokioIo::new(UnixStream::connect(path).await?)) }
    });
    let channel = endpoint
        .connect_with_connector(connector)
        .await
        .context("can't connect to clusterd")?;
    Ok(Client { channel, stale })
}

fn unreachable_text(path: &Path, error: &std::io::Error) -> anyhow::Error {
    let shown = path.display();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => anyhow!(
            "can't connect to clusterd at {shown}: it is not running; start it with `systemctl start clusterd` \
             (or run `clusterd` as root), or set CLUSTERCTL_HOST to its socket"
        ),
        ErrorKind::PermissionDenied => {
            let has_group = matches!(nix::unistd::Group::from_name("clusterd"), Ok(Some(_)));
            let first = match has_group {
                true => "",
                false => "create the group with `groupadd clusterd`, restart clusterd, ",
            };
            anyhow!(
                "permission denied on {shown}: run this as root, or {first}add yourself to the group with `usermod -aG clusterd $USER` and log in again"
            )
        }
        _ => anyhow!("can't connect to clusterd at {shown}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_must_be_an_absolute_socket_path() {
        assert_eq!(socket_path("unix:///a/b").unwrap(), Path::new("/a/b"));
        assert_eq!(socket_path("/a/b").unwrap(), Path::new("/a/b"));
        for wrong in ["tcp://1.2.3.4:2377", "unix://a", "a/b", ""] {
            assert!(
                socket_path(wrong)
                    .unwrap_err()
                    .to_string()
                    .contains("unix:///PATH"),
                "{wrong}"
            );
        }
    }
}
