//! Blocking work of async functions.

use std::path::Path;

use support::task::spawn_blocking;

use crate::error::{Error, Result};

/// Runs `work` on a blocking thread. Continues a panic on the calling task.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    match spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(error) => Err(Error::io("finish", Path::new("transfer"))(
                std::io::Error::other(error),
            )),
        },
    }
}
