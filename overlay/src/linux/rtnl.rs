//! Connection to the kernel's routing netlink in one namespace.

use super::netns::Ns;
use crate::{Error, Result};
use futures_util::{Stream, StreamExt, TryStreamExt, future};
use rtnetlink::{Handle, proto::NetlinkProtoError};
use std::ops::Deref;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::{runtime, task::JoinHandle};

/// Attempts to list objects. Each container that starts or stops at that moment can interrupt one.
const LIST_ATTEMPTS_MAX: u32 = 500;
/// Time between two such attempts.
const LIST_PAUSE: Duration = Duration::from_millis(10);

/// Netlink connection with the async task that serves it. It takes about 70 KiB of buffers, so connections to the
/// host and to networks stay open, and those to tasks' namespaces are opened when needed.
#[derive(Debug)]
pub struct Rtnl {
    handle: Handle,
    task: JoinHandle<Result<(), NetlinkProtoError>>,
    dumping: Mutex<()>,
}

impl Rtnl {
    /// Opens a connection in `ns`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// If the namespace can't be entered or the kernel refuses a socket.
    pub fn open(ns: &Ns) -> Result<Self> {
        let rt = runtime::Handle::current();
        ns.run(|| Self::open_here(&rt))
    }

    /// Opens a connection in the calling thread's namespace, served by `rt`.
    ///
    /// # Errors
    /// If the kernel refuses a socket.
    pub fn open_here(rt: &runtime::Handle) -> Result<Self> {
        let _in_runtime = rt.enter();
        let (connection, handle, _) =
            rtnetlink::new_connection().map_err(Error::io("opening a netlink socket"))?;
        Ok(Self {
            handle,
            task: rt.spawn(connection),
            dumping: Mutex::default(),
        })
    }

    /// Returns the objects that the kernel lists for the request that `dump` sends.
    ///
    /// # Errors
    /// If netlink fails, or the objects change during every attempt.
    pub async fn list<T, S>(&self, action: &str, dump: impl Fn() -> S) -> Result<Vec<T>>
    where
        S: Stream<Item = Result<T, rtnetlink::Error>>,
    {
        // The kernel refuses a second dump on one socket.
        let _turn = self.dumping.lock().await;
        let mut attempts = 1;
        loop {
            let readable = dump().filter(|reply| future::ready(!is_unreadable(reply)));
            match readable.try_collect().await {
                Err(error) if is_interrupted(&error) && attempts < LIST_ATTEMPTS_MAX => {}
                listed => return listed.map_err(Error::netlink(action)),
            }
            attempts += 1;
            tokio::time::sleep(LIST_PAUSE).await;
        }
    }
}

/// Returns true if `error` is this errno from the kernel.
pub(super) fn is_errno(error: &rtnetlink::Error, errno: i32) -> bool {
    matches!(error, rtnetlink::Error::NetlinkError(e) if e.code == -errno)
}

/// Returns true if the objects changed during a dump, or the kernel is still sending the rest of such a dump.
fn is_interrupted(error: &rtnetlink::Error) -> bool {
    matches!(error, rtnetlink::Error::IncompleteDump) || is_errno(error, libc::EBUSY)
}

/// Returns true for an object with settings that the library doesn't understand. Only other programs create such objects.
fn is_unreadable<T>(reply: &Result<T, rtnetlink::Error>) -> bool {
    matches!(
        reply,
        Err(rtnetlink::Error::NetlinkProtoError(
            NetlinkProtoError::MalformedMessage { .. }
        ))
    )
}

impl Deref for Rtnl {
    type Target = Handle;
    fn deref(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for Rtnl {
    fn drop(&mut self) {
        self.task.abort();
    }
}
