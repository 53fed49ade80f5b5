//! Messages from [`Overlay`](super::Overlay) to the actor.

use crate::{Attached, Result, TaskId, TaskNet};
use std::{os::fd::OwnedFd, sync::Arc};
use tokio::sync::oneshot;

/// Channel for the result of one call. Sending fails if the caller has given up, which is ignored.
pub(super) type Reply<T> = oneshot::Sender<Result<T>>;

/// A call of one of the methods of `Overlay`.
pub(super) enum Command {
    Attach {
        task: Arc<TaskNet>,
        /// `Some` to adopt a container that runs already: the resolver sockets that its shim kept.
        adopted: Option<Vec<OwnedFd>>,
        reply: Reply<Attached>,
    },
    Detach(TaskId, Reply<()>),
    FinishAdoption(Reply<()>),
    Resync(Reply<()>),
    TakenPorts(Vec<u16>, Reply<Vec<crate::TakenPort>>),
    /// Asks for a task's namespace.
    Netns(TaskId, Reply<crate::linux::TrialTarget>),
    Purge(Reply<()>),
    Shutdown,
}
