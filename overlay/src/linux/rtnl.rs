//! Connection to the kernel's routing netlink in one namespace.

use super::netns::Ns;
use crate::{Error, Result};
use rtnetlink::Handle;
use std::ops::Deref;
use tokio::sync::{Mutex, MutexGuard};
use tokio::{runtime, task::JoinHandle};

/// Netlink connection with the async task that serves it. It takes about 70 KiB of buffers, so connections to the
/// host and to networks stay open, and those to tasks' namespaces are opened when needed.
#[derive(Debug)]
pub struct Rtnl {
    handle: Handle,
    task: JoinHandle<()>,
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

    /// Waits for the turn to list objects. The kernel refuses a second dump on one socket with `EBUSY`.
    pub async fn dump_turn(&self) -> MutexGuard<'_, ()> {
        self.dumping.lock().await
    }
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
