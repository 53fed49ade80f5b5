//! TCP connections over IPv6.

use super::{Target, bind_ipv6};
use nix::sys::socket::{Backlog, SockType, listen as start_listening, setsockopt, sockopt};
use std::{io, net::SocketAddr, os::fd::OwnedFd, time::Duration};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpSocket, TcpStream},
    sync::oneshot,
    task::JoinSet,
    time::sleep,
};

/// Maximum number of connections of one port. Above it, clients wait in the backlog.
const CONNECTIONS_MAX: usize = 4_096;
/// Time without data after which a client has to show that it is there, and then between two attempts.
const KEEPALIVE_SECONDS: u32 = 30;
/// Pause after a socket error, which keeps a lasting error from using up the processor.
const PAUSE: Duration = Duration::from_millis(100);

/// Listens on a port of all IPv6 addresses.
pub(super) fn listen(port: u16) -> io::Result<OwnedFd> {
    let socket = bind_ipv6(SockType::Stream, port)?;
    start_listening(&socket, Backlog::MAXCONN)?;
    Ok(socket)
}

/// Accepts connections until `finishing` ends, and passes them on.
pub(super) async fn serve(
    listener: TcpListener,
    target: Target,
    mut finishing: oneshot::Receiver<()>,
) {
    let to = target.to;
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
            _ = &mut finishing => break,
        };
        match accepted {
            Ok((client, _)) => {
                connections.spawn(async move {
                    if let Err(error) = pass_on(client, target).await {
                        tracing::debug!(%to, %error, "a connection over IPv6 ended");
                    }
                });
            }
            Err(error) => {
                tracing::debug!(%to, %error, "accepting a connection over IPv6 failed");
                sleep(PAUSE).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Sets if closing the socket sends a reset.
fn reset_on_close(stream: &TcpStream, reset: bool) -> io::Result<()> {
    let linger = libc::linger {
        l_onoff: reset.into(),
        l_linger: 0,
    };
    Ok(setsockopt(stream, sockopt::Linger, &linger)?)
}

/// Unless both sides close in order, the other one gets a reset, and so doesn't take a part of the data for all of it.
async fn pass_on(mut client: TcpStream, target: Target) -> io::Result<()> {
    reset_on_close(&client, true)?;
    // The container's own keepalives end here, so clients that have vanished must be found here too.
    setsockopt(&client, sockopt::KeepAlive, &true)?;
    setsockopt(&client, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
    setsockopt(&client, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((target.source(), 0)))?;
    let mut server = socket.connect(target.to.into()).await?;
    reset_on_close(&server, true)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut server).await?;
    reset_on_close(&client, false)?;
    reset_on_close(&server, false)
}
