//! The shim's side of attachments: copies the container's output to each connected client.

use crate::shim_protocol::{ATTACH_FD, CLOSE_STDIN};
use nix::poll::{PollFd, PollFlags};
use nix::sys::socket::{setsockopt, sockopt};
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsFd, FromRawFd};
use std::os::unix::net::{UnixListener, UnixStream};

/// Number of clients above which the oldest is disconnected.
const CLIENTS_MAX: usize = 128;
/// Bytes that may wait for a client once the container has ended: more than its pipes hold.
const REST_MAX: usize = 4 << 20;

/// Clients that are attached to the container. No method blocks.
pub(super) struct Attachments {
    listener: UnixListener,
    clients: Vec<Client>,
}

struct Client {
    socket: UnixStream,
    unsent: Vec<u8>,
}

impl Client {
    /// Sends as much as the socket takes. Returns false if the client has disconnected.
    fn flush(&mut self) -> bool {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(error) => return error.kind() == ErrorKind::WouldBlock,
            }
        }
        true
    }
}

impl Attachments {
    /// Takes ownership of the inherited socket. Call it once per process.
    pub fn take() -> Self {
        // SAFETY: the daemon passes the socket at this number, and nothing else in this process owns it.
        let listener = unsafe { UnixListener::from_raw_fd(ATTACH_FD) };
        Self {
            listener,
            clients: Vec::new(),
        }
    }

    /// Returns the events after which [`Self::serve`] has work.
    pub fn poll_fds(&self) -> impl Iterator<Item = PollFd<'_>> {
        let clients = self.clients.iter().map(|client| {
            let mut events = PollFlags::POLLIN;
            events.set(PollFlags::POLLOUT, !client.unsent.is_empty());
            PollFd::new(client.socket.as_fd(), events)
        });
        clients.chain([PollFd::new(self.listener.as_fd(), PollFlags::POLLIN)])
    }

    /// Returns true if a client has not taken all output yet.
    pub fn is_behind(&self) -> bool {
        self.clients.iter().any(|client| !client.unsent.is_empty())
    }

    /// Accepts clients and sends waiting output. Returns true if a client has ended the container's input.
    pub fn serve(&mut self) -> bool {
        while let Ok((socket, _)) = self.listener.accept() {
            if self.clients.len() == CLIENTS_MAX {
                self.clients.remove(0);
            }
            if socket.set_nonblocking(true).is_ok() {
                self.clients.push(Client {
                    socket,
                    unsent: Vec::new(),
                });
            }
        }
        let mut closes_stdin = false;
        self.clients.retain_mut(|client| {
            let mut message = [0];
            let is_connected = match client.socket.read(&mut message) {
                Ok(count) => count > 0,
                Err(error) => error.kind() == ErrorKind::WouldBlock,
            };
            closes_stdin |= message == [CLOSE_STDIN];
            is_connected && client.flush()
        });
        closes_stdin
    }

    /// Sends a frame of less than 64 KiB to all clients.
    pub fn send(&mut self, kind: u8, data: &[u8]) {
        self.clients.retain_mut(|client| {
            client.unsent.push(kind);
            client.unsent.extend((data.len() as u16).to_be_bytes());
            client.unsent.extend(data);
            client.flush() && client.unsent.len() < REST_MAX
        });
    }

    /// Leaves the rest of the output in the sockets' buffers, so that a slow client loses nothing and doesn't delay the end.
    pub fn finish(self) {
        for mut client in self.clients {
            // With the normal buffer, the client gets as much as fits.
            let _ = setsockopt(&client.socket, sockopt::SndBufForce, &REST_MAX);
            client.flush();
        }
    }
}
