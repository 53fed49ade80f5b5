//! Connections of clients to a container: to its standard streams, or to one of its ports.

use crate::error::blocking;
use crate::record::Status;
use crate::{Container, Engine, Error, Result, WaitFor, chroot};
use bytes::Bytes;
use nix::sched::{CloneFlags, setns};
use runtime::Attachment;
use runtime::logs::Stream;
use std::fs::File;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};

/// Number of pieces that wait in each direction.
const QUEUE_LEN: usize = 8;
/// Number of clients that may wait for a container's start.
const WAITING_MAX: usize = 64;
/// Maximum wait for the record of a container's exit after its output has ended.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A client's side of a process's standard streams.
pub struct Streams {
    /// Dropping it ends the client's input.
    pub input: mpsc::Sender<Bytes>,
    /// Ends after the process's exit is recorded.
    pub output: mpsc::Receiver<(Stream, Vec<u8>)>,
}

/// The process's side of [`Streams`].
pub(super) struct Client {
    pub input: mpsc::Receiver<Bytes>,
    pub output: mpsc::Sender<(Stream, Vec<u8>)>,
}

pub(super) fn streams() -> (Streams, Client) {
    let (input, output) = (mpsc::channel(QUEUE_LEN), mpsc::channel(QUEUE_LEN));
    (
        Streams {
            input: input.0,
            output: output.1,
        },
        Client {
            input: input.1,
            output: output.0,
        },
    )
}

impl Engine {
    /// Attaches to a container's current run, or to its next one from the first byte on.
    pub async fn attach(&self, container: &Container, with_stdin: bool) -> Result<Streams> {
        let mut pending = container.lock().await?;
        // Before the status is read: the end of a task is recorded without the lock.
        let ended = container.wait(WaitFor::NextExit);
        let record = container.record();
        let (attached, attachment) = oneshot::channel();
        pending.attachments.retain(|client| !client.is_closed());
        match record.state.status {
            Status::Paused => {
                return Err(Error::Conflict(format!(
                    "container {} is paused; unpause it first",
                    record.name
                )));
            }
            Status::Running => match self.runtime().attach(container.runtime_id()) {
                // The container has just ended, so the output is empty.
                Err(runtime::Error::Io { source, .. })
                    if source.kind() == std::io::ErrorKind::ConnectionRefused => {}
                attachment => drop(attached.send(attachment?)),
            },
            _ if record.is_task() => return Err(Error::not_running(&record.name)),
            _ if pending.attachments.len() >= WAITING_MAX => {
                return Err(Error::Conflict(format!(
                    "{WAITING_MAX} clients wait for container {} already; start it first",
                    record.name
                )));
            }
            _ => pending.attachments.push(attached),
        }
        self.publish(container, "attach", &[]);
        let (streams, mut client) = streams();
        let with_stdin = with_stdin && record.config.spec.stdin_open;
        let closes_stdin = record.config.stdin_once && !record.config.spec.tty;
        support::task::spawn(async move {
            let has_ended = tokio::select! {
                attachment = attachment => match attachment {
                    Ok(attachment) => forward(attachment, &mut client, with_stdin, closes_stdin).await,
                    Err(_) => true,
                },
                () = client.output.closed() => false,
            };
            // Clients read the exit code, or remove the container's networks, as soon as the output ends.
            if has_ended {
                client.input.close();
                let _ = tokio::time::timeout(EXIT_TIMEOUT, ended).await;
            }
        });
        Ok(streams)
    }

    /// Opens a TCP connection to a port on a container's own loopback address.
    pub async fn connect_to_port(&self, container: &Container, port: u16) -> Result<TcpStream> {
        let record = container.running()?;
        let namespace = format!("/proc/{}/ns/net", record.state.pid);
        let open = move || {
            setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
            TcpSocket::new_v4()
        };
        let socket = blocking(move || Ok(chroot::on_new_thread(open))).await?;
        let connected = async { socket?.connect((Ipv4Addr::LOCALHOST, port).into()).await };
        connected.await.map_err(|error| {
            Error::Conflict(format!(
                "can't connect to port {port} of container {}: {error}",
                record.name
            ))
        })
    }
}

/// Copies the streams. Returns true if the container's output has ended, and false if the client has left.
async fn forward(
    mut container: Attachment,
    client: &mut Client,
    with_stdin: bool,
    closes_stdin: bool,
) -> bool {
    let output = async {
        while let Some(piece) = container.output.next().await {
            // The input learns of a client that has disconnected.
            let _ = client.output.send(piece).await;
        }
    };
    let input = async {
        if with_stdin {
            while let Some(data) = client.input.recv().await {
                container.input.write(&data).await;
            }
            if !closes_stdin {
                return;
            }
            container.input.close().await;
        }
        client.input.close();
        container.input.release();
        client.output.closed().await;
    };
    tokio::select! {
        () = output => true,
        () = input => false,
    }
}
