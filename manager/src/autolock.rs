//! Applies the cluster's autolock setting to this manager's keys: with autolock, the unlock key encrypts them on disk.
//!
//! Compares the keys with the state, so a manager that was down applies the setting after it has caught up.

use api::state::State;
use disk_encryption::KeyFile;
use raft_store::Handle;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pause before the next attempt after a failed write.
const RETRY: Duration = Duration::from_secs(2);

/// Applies the current setting once.
pub(crate) async fn follow(handle: &Handle, keys: &Arc<KeyFile>) -> io::Result<()> {
    let lock = |state: &State| state.cluster().map(|cluster| cluster.lock.clone());
    let Some(lock) = handle.read(lock) else {
        return Ok(());
    };
    let keys = keys.clone();
    let work = move || {
        let has_written = keys.follow(lock.version, lock.key.as_ref().map(|key| key.bytes()))?;
        if has_written {
            tracing::info!(
                locks = lock.key.is_some(),
                "this manager's keys were encrypted again"
            );
        }
        Ok(())
    };
    support::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)?
}

/// Applies each change of the setting until it is stopped.
pub(crate) async fn follow_always(handle: Handle, keys: Arc<KeyFile>, stop: CancellationToken) {
    let mut changes = handle.cluster_changes();
    let mut failed = false;
    loop {
        tokio::select! {
            changed = changes.changed() => if changed.is_err() {
                return;
            },
            () = tokio::time::sleep(RETRY), if failed => {}
            () = stop.cancelled() => return,
        }
        let done = follow(&handle, &keys).await;
        failed = done.is_err();
        if let Err(error) = done {
            tracing::error!(%error, "the autolock setting can't be applied yet; trying again");
        }
    }
}
