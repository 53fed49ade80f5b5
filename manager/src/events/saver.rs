//! Writes new events to the file, on a blocking thread and after the store has applied their transactions.

use super::EventHistory;
use super::file::EventFile;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Pause between two writes. After a crash, the store applies the entries of this time again.
const PAUSE: Duration = Duration::from_millis(200);
/// Time from a write to its sync. Syncs are rare because they compete with those of the log.
const SYNC_DELAY: Duration = Duration::from_secs(5);
/// Pause after a failed write.
const RETRY: Duration = Duration::from_secs(30);

struct Saver {
    history: Arc<EventHistory>,
    file: EventFile,
    /// Revision up to which the file has the events.
    saved: u64,
    /// Number of the journal's merges that the file includes.
    merges: u64,
}

impl Saver {
    /// Writes the events that the file lacks.
    fn save(&mut self) -> io::Result<()> {
        // The remaining space is the reserve of the log.
        if self.history.handle.is_short_of_space() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let journal = self.history.current();
        let continues = journal.merges() == self.merges && journal.has_all_after(self.saved);
        let new = continues.then(|| journal.after(self.saved, usize::MAX));
        let seen = journal.seen();
        drop(journal);
        if let Some(new) = new
            && self.file.append(&new)?
        {
            self.saved = seen;
            return Ok(());
        }
        let journal = self.history.journal();
        let (all, seen, merges) = (journal.history(), journal.seen(), journal.merges());
        drop(journal);
        self.file.replace(&all)?;
        (self.saved, self.merges) = (seen, merges);
        Ok(())
    }
}

/// Runs until it is stopped, and then writes the last events. `saved` is the last revision in the file.
pub async fn run(history: Arc<EventHistory>, file: EventFile, saved: u64, stop: CancellationToken) {
    let mut changed = history.watch();
    changed.mark_changed();
    let mut saver = Saver {
        history,
        file,
        saved,
        merges: 0,
    };
    let mut sync_at: Option<Instant> = None;
    let mut is_failing = false;
    loop {
        tokio::select! {
            _ = changed.changed() => {}
            () = sleep_until(sync_at.unwrap_or_else(Instant::now)), if sync_at.is_some() => {}
            () = stop.cancelled() => {}
        }
        let is_last = stop.is_cancelled();
        let syncs = is_last || sync_at.is_some_and(|at| at <= Instant::now());
        let work = support::task::spawn_blocking(move || {
            let result = saver.save().and_then(|()| match syncs {
                true => saver.file.sync(),
                false => Ok(()),
            });
            (saver, result)
        });
        let Ok((returned, result)) = work.await else {
            return;
        };
        saver = returned;
        if let Err(error) = &result {
            if !is_failing {
                tracing::warn!(%error, "new events can't be saved, and are kept in memory meanwhile");
            }
            changed.mark_changed();
        }
        if is_last {
            return;
        }
        is_failing = result.is_err();
        sync_at = (!syncs).then(|| sync_at.unwrap_or_else(|| Instant::now() + SYNC_DELAY));
        let pause = if is_failing { RETRY } else { PAUSE };
        stop.run_until_cancelled(sleep(pause)).await;
    }
}
