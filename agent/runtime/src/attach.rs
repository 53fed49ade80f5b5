//! Connections to the standard streams of a container's first process.
//!
//! Output comes from the shim over a socket; see [`crate::shim_protocol`]. Input and the terminal's size go to a duplicate
//! of the shim's descriptor.

use crate::client::Runtime;
use crate::container_dir::ContainerDir;
use crate::error::{IoContext, Result};
use crate::logs::Stream;
use crate::shim_protocol::{CLOSE_STDIN, STDERR_FRAME};
use crate::terminal::{self, TerminalSize};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, pipe};

/// Socket of the shim in the container's directory.
const SOCKET: &str = "attach";

/// A connection to a container. The container waits while its output is not read.
#[derive(Debug)]
pub struct Attachment {
    pub output: AttachedOutput,
    pub input: AttachedInput,
}

/// Output of a container from the time of the attachment on.
#[derive(Debug)]
pub struct AttachedOutput(BufReader<OwnedReadHalf>);

/// Standard input of a container. Dropping it ends the attachment, and leaves the input open.
#[derive(Debug)]
pub struct AttachedInput {
    stdin: Option<pipe::Sender>,
    shim: OwnedWriteHalf,
}

impl AttachedOutput {
    /// Returns the next piece, or `None` once the container has ended. Not cancel-safe.
    pub async fn next(&mut self) -> Option<(Stream, Vec<u8>)> {
        let stream = match self.0.read_u8().await.ok()? {
            STDERR_FRAME => Stream::Stderr,
            _ => Stream::Stdout,
        };
        let mut data = vec![0; self.0.read_u16().await.ok()?.into()];
        self.0.read_exact(&mut data).await.ok()?;
        Some((stream, data))
    }
}

impl AttachedInput {
    /// Writes to the input. Discards the data if the container has no open input.
    pub async fn write(&mut self, data: &[u8]) {
        if let Some(stdin) = &mut self.stdin
            && stdin.write_all(data).await.is_err()
        {
            self.stdin = None;
        }
    }

    /// Releases the input, so that this attachment doesn't keep it open.
    pub fn release(&mut self) {
        self.stdin = None;
    }

    /// Ends the input for all attachments. The input of a terminal has no end.
    pub async fn close(&mut self) {
        self.release();
        // Fails if the container has ended.
        let _ = self.shim.write_u8(CLOSE_STDIN).await;
    }
}

/// Creates the shim's socket, with connections that wait in its queue.
pub(crate) fn listen(
    dir: &ContainerDir,
    connections: usize,
) -> io::Result<(UnixListener, Vec<UnixStream>)> {
    dir.with_socket_path(SOCKET, |path| {
        let listener = UnixListener::bind(path)?;
        listener.set_nonblocking(true)?;
        let waiting = (0..connections).map(|_| UnixStream::connect(path));
        Ok((listener, waiting.collect::<io::Result<_>>()?))
    })
}

impl Runtime {
    /// Attaches to a running container.
    ///
    /// # Errors
    /// When the container doesn't run, or was started by a release without attachments.
    pub fn attach(&self, id: &str) -> Result<Attachment> {
        self.running(id)?;
        let socket = self
            .container_dir(id)
            .with_socket_path(SOCKET, |path| UnixStream::connect(path));
        socket
            .and_then(|socket| self.attachment(id, socket))
            .context(|| format!("can't attach to container {id}"))
    }

    pub(crate) fn attachment(&self, id: &str, socket: UnixStream) -> io::Result<Attachment> {
        socket.set_nonblocking(true)?;
        let (output, shim) = tokio::net::UnixStream::from_std(socket)?.into_split();
        let stdin = self
            .stdin(id)
            .and_then(|fd| pipe::Sender::from_owned_fd_unchecked(fd).ok());
        Ok(Attachment {
            output: AttachedOutput(BufReader::new(output)),
            input: AttachedInput { stdin, shim },
        })
    }

    /// Sets the size of a container's terminal. Does nothing if the container has ended.
    ///
    /// # Errors
    /// When the container's input is not a terminal.
    pub fn resize(&self, id: &str, size: TerminalSize) -> Result<()> {
        let resized = self
            .stdin(id)
            .map_or(Ok(()), |fd| terminal::resize(&fd, size));
        resized.context(|| format!("container {id}: can't set the size of its terminal"))
    }

    fn stdin(&self, id: &str) -> Option<OwnedFd> {
        let running = self.running(id).ok()?;
        running.shim.duplicate_fd(running.stdin?).ok()
    }
}
