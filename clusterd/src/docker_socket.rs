//! The socket of the Docker Engine API.

use crate::listen;
use anyhow::{Result, bail};
use docker_api::Parts;
use hyper_util::rt::TokioIo;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use rpc::auth::Principal;
use std::io::IoSlice;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

/// Name of the socket in systemd's store of file descriptors.
const FD_NAME: &str = "docker";

/// Returns a channel to this daemon's own socket. Calls through it have the rights of this node's users, and no more.
pub fn daemon_channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connect = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://clusterd").connect_with_connector_lazy(connect)
}

/// Accepts connections until `stop` is cancelled.
pub async fn serve(parts: Arc<Parts>, listener: UnixListener, stop: CancellationToken) {
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        match accepted.and_then(|(stream, _)| Ok((stream.peer_cred()?, stream))) {
            Ok((peer, stream)) => drop(support::task::spawn(docker_api::serve(
                parts.clone(),
                Principal::of_uid(peer.uid()).through(rpc::auth::Via::DockerApi),
                Box::new(stream),
            ))),
            Err(error) => {
                // Most likely there are no free file descriptors, which passes.
                tracing::warn!(%error, "can't accept a connection to the Docker socket");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Opens the socket, or takes over the one that systemd has kept.
///
/// A container that mounts the socket stays bound to that file, so a new one would be out of its reach.
///
/// # Errors
/// If the socket can't be created.
pub async fn bind(path: &Path) -> Result<UnixListener> {
    if let Some(listener) = inherited(path) {
        listen::set_access(path)?;
        return Ok(listener);
    }
    let listener = listen::bind_unix(path).await?;
    if let Err(error) = store(&listener) {
        tracing::warn!(%error, "can't pass the Docker socket to systemd");
    }
    Ok(listener)
}

/// Replaces the socket that systemd keeps. Does nothing unless systemd started the daemon.
fn store(listener: &UnixListener) -> Result<()> {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return Ok(());
    };
    let systemd = UnixDatagram::unbound()?;
    systemd.connect(path)?;
    systemd.send(format!("FDSTOREREMOVE=1\nFDNAME={FD_NAME}\n").as_bytes())?;
    let text = format!("FDSTORE=1\nFDNAME={FD_NAME}\n");
    sendmsg::<()>(
        systemd.as_raw_fd(),
        &[IoSlice::new(text.as_bytes())],
        &[ControlMessage::ScmRights(&[listener.as_raw_fd()])],
        MsgFlags::empty(),
        None,
    )?;
    Ok(())
}

fn inherited(path: &Path) -> Option<UnixListener> {
    let (fd, _) = sd_notify::listen_fds_with_names()
        .ok()?
        .find(|(_, name)| name == FD_NAME)?;
    // SAFETY: systemd passed this open descriptor to this process, which takes it only here, once.
    let listener = unsafe { std::os::unix::net::UnixListener::from_raw_fd(fd) };
    if listener.local_addr().ok()?.as_pathname() != Some(path) || !path.exists() {
        return None;
    }
    listener.set_nonblocking(true).ok()?;
    UnixListener::from_std(listener).ok()
}

/// Makes `link` a symbolic link to the socket. It is relative if possible, so that it works wherever its folder is mounted.
///
/// # Errors
/// If something else is at that path, or the path belongs to an installed Docker, which may start later.
pub fn link(socket: &Path, link: &Path) -> Result<()> {
    let folder = link.parent().and_then(|folder| folder.canonicalize().ok());
    let relative = folder.and_then(|folder| socket.strip_prefix(folder).ok());
    let target = relative.unwrap_or(socket);
    match link.read_link() {
        Ok(known) if known == target => return Ok(()),
        // The absolute link of an earlier release.
        Ok(known) if known == socket => std::fs::remove_file(link)?,
        _ if ["/var/run/docker.sock", "/run/docker.sock"]
            .map(Path::new)
            .contains(&link)
            && agent::shared::is_docker_installed() =>
        {
            bail!("Docker is installed")
        }
        _ => {}
    }
    Ok(std::os::unix::fs::symlink(target, link)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_replaces_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        let [ours, other, path] = ["ours", "other", "link"].map(|name| dir.join(name));
        std::os::unix::fs::symlink(&ours, &path).unwrap();
        link(&ours, &path).unwrap();
        link(&ours, &path).unwrap();
        assert!(link(&other, &path).is_err());
        assert_eq!(path.read_link().unwrap(), Path::new("ours"));
    }
}
