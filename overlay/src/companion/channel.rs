//! Connection between the daemon and a companion: one JSON message per packet, with sockets attached.
//!
//! A daemon reads the entries of an earlier release's companion, so messages and settings only grow by optional fields.

use crate::linux::register;
use nix::{
    cmsg_space,
    sys::socket::{
        AddressFamily, Backlog, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType,
        UnixAddr, accept4, bind, connect, listen, recv, recvmsg, sendmsg, socket,
    },
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, IoSlice, IoSliceMut},
    os::{
        fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
        unix::fs::{MetadataExt, PermissionsExt},
    },
    path::Path,
    time::Duration,
};
use tokio::io::{Interest, unix::AsyncFd};

/// Interval of the daemon's heartbeats.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);
/// Maximum number of sockets of one entry.
const FDS_MAX: usize = 8;
const FLAGS: SockFlag = SockFlag::SOCK_CLOEXEC.union(SockFlag::SOCK_NONBLOCK);

/// Sockets with the settings to serve them by.
#[derive(Debug)]
pub struct Entry {
    /// Settings in JSON.
    pub settings: String,
    /// At most 8 sockets.
    pub fds: Vec<OwnedFd>,
}

impl Entry {
    /// Returns true if both have the same settings and duplicates of the same sockets.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let inode = |fd| nix::sys::stat::fstat(fd).map(|stat| stat.st_ino);
        self.settings == other.settings
            && self.fds.iter().map(inode).eq(other.fds.iter().map(inode))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// Adds or replaces an entry, whose sockets are attached. A companion sends all its entries to each new daemon.
    Put {
        key: String,
        settings: String,
        /// True if the daemon serves the sockets itself.
        attended: bool,
    },
    /// Follows the companion's entries.
    Hello {
        build: String,
    },
    Remove {
        key: String,
    },
    /// Has the companion apply the changes so far and send this message back. Also the daemon's heartbeat.
    Sync,
    Retire,
}

/// Returns a text that identifies the file that this process runs from.
pub(super) fn build() -> String {
    let file = fs::metadata("/proc/self/exe");
    file.map(|file| format!("{}:{}:{}", file.dev(), file.ino(), file.mtime()))
        .unwrap_or_default()
}

/// Listens at `path`, in place of any other socket. Only root can connect.
pub(super) fn listen_at(path: &Path) -> io::Result<OwnedFd> {
    let fd = socket(AddressFamily::Unix, SockType::SeqPacket, FLAGS, None)?;
    // Missing before the first companion.
    let _ = fs::remove_file(path);
    bind(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    listen(&fd, Backlog::MAXCONN)?;
    Ok(fd)
}

#[derive(Debug)]
pub(super) struct Channel(AsyncFd<OwnedFd>);

impl Channel {
    pub fn connect(path: &Path) -> io::Result<Self> {
        let fd = socket(AddressFamily::Unix, SockType::SeqPacket, FLAGS, None)?;
        connect(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
        register(fd).map(Self)
    }

    /// Waits for a daemon. Cancel-safe.
    pub async fn accept(listener: &AsyncFd<OwnedFd>) -> io::Result<Self> {
        let accept = |listener: &OwnedFd| Ok(accept4(listener, FLAGS)?);
        let fd = listener.async_io(Interest::READABLE, accept).await?;
        register(fd).map(Self)
    }

    pub async fn send(&self, message: &Message) -> io::Result<()> {
        self.send_with(message, &[]).await
    }

    pub async fn put(&self, key: &str, entry: &Entry, attended: bool) -> io::Result<()> {
        let (key, settings) = (key.to_owned(), entry.settings.clone());
        let message = Message::Put {
            key,
            settings,
            attended,
        };
        self.send_with(&message, &entry.fds).await
    }

    async fn send_with(&self, message: &Message, fds: &[OwnedFd]) -> io::Result<()> {
        let bytes = serde_json::to_vec(message)?;
        let fds: Vec<RawFd> = fds.iter().map(AsRawFd::as_raw_fd).collect();
        let send = |fd: &OwnedFd| {
            let (parts, rights) = ([IoSlice::new(&bytes)], [ControlMessage::ScmRights(&fds)]);
            sendmsg::<()>(
                fd.as_raw_fd(),
                &parts,
                &rights,
                MsgFlags::MSG_NOSIGNAL,
                None,
            )?;
            Ok(())
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }

    /// Waits for a message. Fails once the other process has ended. Cancel-safe.
    pub async fn receive(&self) -> io::Result<(Message, Vec<OwnedFd>)> {
        self.0.async_io(Interest::READABLE, receive).await
    }
}

fn receive(fd: &OwnedFd) -> io::Result<(Message, Vec<OwnedFd>)> {
    let len = recv(
        fd.as_raw_fd(),
        &mut [],
        MsgFlags::MSG_PEEK | MsgFlags::MSG_TRUNC,
    )?;
    if len == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let (mut bytes, mut space) = (vec![0; len], cmsg_space!([RawFd; FDS_MAX]));
    let mut parts = [IoSliceMut::new(&mut bytes)];
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let mut fds = Vec::new();
    for part in recvmsg::<()>(fd.as_raw_fd(), &mut parts, Some(&mut space), flags)?.cmsgs()? {
        if let ControlMessageOwned::ScmRights(received) = part {
            // SAFETY: the kernel has just opened the descriptors for this process, so nothing else owns them.
            fds.extend(
                received
                    .into_iter()
                    .map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }),
            );
        }
    }
    Ok((serde_json::from_slice(&bytes)?, fds))
}
