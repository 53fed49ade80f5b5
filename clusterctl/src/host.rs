//! Address of a clusterd, as `--host` and contexts give it.

use crate::ssh;
use anyhow::{Context, Result, anyhow};
use api::message;
use api::model::Message;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;
use tokio_util::either::Either;

/// Default of `--host`: clusterd's socket.
pub const DEFAULT_HOST: &str = "unix:///run/clusterd/clusterd.sock";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    Socket(PathBuf),
    Ssh(ssh::Destination),
}

/// A connection to a clusterd.
pub type Stream = Either<UnixStream, ssh::Stream>;

impl Host {
    pub fn parse(text: &str) -> Result<Self> {
        let host = match text.split_once("://").unwrap_or(("unix", text)) {
            ("unix", path) if path.starts_with('/') => Some(Self::Socket(path.into())),
            ("ssh", rest) => ssh::Destination::parse(rest).map(Self::Ssh),
            _ => None,
        };
        host.with_context(|| format!(
            "invalid host {text:?}: use a socket, unix:///PATH, such as {DEFAULT_HOST}, or for another machine \
             ssh://[USER@]HOST[:PORT]"
        ))
    }

    /// Connects. `options` are for ssh.
    pub async fn connect(&self, options: &[&str]) -> Result<Stream> {
        match self {
            Self::Socket(path) => UnixStream::connect(path)
                .await
                .map(Either::Left)
                .map_err(|error| unreachable_text(path, &error)),
            Self::Ssh(destination) => destination.connect(options).await.map(Either::Right),
        }
    }
}

/// Returns true if this machine has clusterd, beside this program or where it is installed.
pub fn has_daemon() -> bool {
    let beside = std::env::current_exe().map(|own| own.with_file_name("clusterd"));
    let installed = ["/usr/bin/clusterd", "/usr/local/bin/clusterd"].map(Into::into);
    beside
        .into_iter()
        .chain(installed)
        .any(|path| path.is_file())
}

fn unreachable_text(path: &Path, error: &std::io::Error) -> anyhow::Error {
    let shown = path.display();
    match error.kind() {
        ErrorKind::NotFound if !has_daemon() => {
            let cures = api::findings::cures::start_daemon(false)
                .into_iter()
                .map(Message::from);
            anyhow!(
                message!(
                    "can't connect to clusterd at {shown}: it is not installed on this machine"
                )
                .and(Message::all(cures))
            )
        }
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => anyhow!(message!(
            "can't connect to clusterd at {shown}: it is not running";
            "start it with {command} (or run `clusterd` as root), or set CLUSTERCTL_HOST to its socket" => daemon_start()
        )),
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
    fn a_socket_must_have_an_absolute_path() {
        assert_eq!(
            Host::parse("unix:///a/b").unwrap(),
            Host::Socket("/a/b".into())
        );
        assert_eq!(Host::parse("/a/b").unwrap(), Host::Socket("/a/b".into()));
        for wrong in ["tcp://1.2.3.4:2377", "unix://a", "a/b", ""] {
            assert!(
                Host::parse(wrong)
                    .unwrap_err()
                    .to_string()
                    .contains("unix:///PATH"),
                "{wrong}"
            );
        }
    }
}
