//! Listeners of the daemon: TCP with TLS for other nodes, and a Unix socket for this machine's users.

use anyhow::{Context, Result, bail};
use futures_util::Stream;
use nix::unistd::{Gid, Group, chown};
use rpc::places::Place;
use rpc::revoked::{Guarded, node_of};
use rpc::tcp::set_low_latency;
use rpc::tls::Tls;
use std::io;
use std::net::{IpAddr, SocketAddrV4};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// Group whose members may use the socket.
pub const GROUP: &str = "clusterd";
/// Timeout of a TLS handshake.
const HANDSHAKE_BOUND: Duration = Duration::from_secs(5);
/// Queue length for new connections: after a stall of a manager, all agents connect at once. The system's limit may be
/// lower.
const BACKLOG: u32 = 4_096;

/// Opens the TCP port.
///
/// # Errors
/// The likely cause, and its cure.
pub async fn bind_tcp(addr: SocketAddrV4) -> Result<TcpListener> {
    let listen = || {
        let socket = TcpSocket::new_v4()?;
        // Connections of the previous process may still be closing.
        socket.set_reuseaddr(true)?;
        socket.bind(addr.into())?;
        socket.listen(BACKLOG)
    };
    listen().map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => anyhow::anyhow!(
            "port {} is taken by another program (see `ss -ltnp sport = :{0}`); stop it, or start clusterd with \
             another --listen-addr",
            addr.port()
        ),
        io::ErrorKind::AddrNotAvailable => {
            anyhow::anyhow!("{} is not an address of this machine; start clusterd with another --listen-addr", addr.ip())
        }
        _ => anyhow::Error::new(error).context(format!("can't listen on {addr}")),
    })
}

/// Returns the connections whose handshake is done. Each handshake uses the current certificate. A slow peer doesn't
/// delay others.
pub fn tls_incoming(
    listener: TcpListener,
    tls: Arc<Tls>,
    stop: CancellationToken,
) -> impl Stream<Item = io::Result<Guarded<TlsStream<TcpStream>>>> {
    let (tx, rx) = mpsc::channel(64);
    support::task::spawn(async move {
        while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Most likely there are no free file descriptors, which passes.
                    tracing::warn!(%error, "can't accept a connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let Some(place) = stop.run_until_cancelled(tls.places().take(peer.ip())).await else {
                return;
            };
            let (tx, tls) = (tx.clone(), tls.clone());
            support::task::spawn(async move {
                match handshake(stream, peer.ip(), place, &tls).await {
                    // The server may have stopped.
                    Ok(stream) => drop(tx.send(Ok(stream)).await),
                    Err(error) => tracing::debug!(%peer, %error, "no TLS handshake"),
                }
            });
            // Lets a displaced connection close before the next one is accepted.
            tokio::task::yield_now().await;
        }
    });
    ReceiverStream::new(rx)
}

/// Runs the handshake. A node's certificate frees the place, and makes the address that of a member.
async fn handshake(
    stream: TcpStream,
    addr: IpAddr,
    place: Place,
    tls: &Tls,
) -> Result<Guarded<TlsStream<TcpStream>>> {
    set_low_latency(&stream);
    let accept = TlsAcceptor::from(tls.server()).accept(stream);
    let stream = tokio::select! {
        stream = tokio::time::timeout(HANDSHAKE_BOUND, accept) => stream??,
        () = place.lost() => bail!("a newer connection has taken its place"),
    };
    let peer = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
    let stream = tls.revoked().guard_caller(stream, peer.as_deref());
    match node_of(peer.as_deref()) {
        Some(node) if tls.revoked().is_gone(node) => tls.places().forget_member(node),
        Some(node) => tls.places().note_member(node, addr),
        None => return Ok(stream.holding(place.into_strangers())),
    }
    Ok(stream)
}

/// Opens the Unix socket for root and the group, if the group exists.
///
/// # Errors
/// If another clusterd uses the socket, or it can't be created.
pub async fn bind_unix(path: &Path) -> Result<UnixListener> {
    let shown = path.display();
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("can't make {}", parent.display()))?;
    }
    if path.exists() {
        if UnixStream::connect(path).await.is_ok() {
            bail!(
                "another clusterd listens on {shown}; stop it, or give this one its own --socket"
            );
        }
        let kind = std::fs::symlink_metadata(path)
            .with_context(|| format!("can't look at {shown}"))?
            .file_type();
        if !kind.is_socket() {
            bail!("{shown} exists and is not a socket; remove it, or give another --socket");
        }
        std::fs::remove_file(path)
            .with_context(|| format!("can't remove the old socket {shown}"))?;
    }
    let listener = UnixListener::bind(path).with_context(|| format!("can't listen on {shown}"))?;
    set_access(path)?;
    Ok(listener)
}

/// Lets root use a socket, and the group if it exists.
///
/// # Errors
/// If the file can't be changed.
pub fn set_access(path: &Path) -> Result<()> {
    let shown = path.display();
    let group = Group::from_name(GROUP).ok().flatten().map(|g| g.gid);
    let mode = if group.is_some() { 0o660 } else { 0o600 };
    chown(path, None, Some(group.unwrap_or(Gid::from_raw(0))))
        .with_context(|| format!("can't give {shown} its group"))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
        .with_context(|| format!("can't set the mode of {shown}"))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_in_use_is_reported() {
        let first = bind_tcp("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let std::net::SocketAddr::V4(addr) = first.local_addr().unwrap() else {
            panic!()
        };
        let error = bind_tcp(addr).await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("port {} is taken", addr.port())),
            "{error}"
        );
        assert!(error.contains("--listen-addr"), "{error}");
    }

    #[tokio::test]
    async fn a_socket_in_use_is_kept_and_a_stale_one_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/clusterd.sock");
        let first = bind_unix(&path).await.unwrap();
        assert!(
            bind_unix(&path)
                .await
                .unwrap_err()
                .to_string()
                .contains("another clusterd")
        );
        drop(first);
        bind_unix(&path).await.unwrap();
    }

    #[tokio::test]
    async fn a_file_that_is_not_a_socket_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        std::fs::write(&path, "mine").unwrap();
        let error = bind_unix(&path).await.unwrap_err().to_string();
        assert!(error.contains("not a socket"), "{error}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
    }
}
