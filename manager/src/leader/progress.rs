//! Progress of operations, for the commands that follow them. Only the leader has it.

use api::model::CopyId;
use api::proto::RepositoryReport;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Number of operations whose progress is kept.
const KEPT: usize = 256;

/// Progress of the last operations of one kind.
#[derive(Default)]
pub(crate) struct Progress<T>(Mutex<VecDeque<(CopyId, T)>>);

impl<T: Clone + Default> Progress<T> {
    pub fn of(&self, id: CopyId) -> T {
        self.update(id, |progress| progress.clone())
    }

    pub fn update<R>(&self, id: CopyId, change: impl FnOnce(&mut T) -> R) -> R {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = all.iter().position(|(known, _)| *known == id);
        let at = at.unwrap_or_else(|| {
            all.push_front((id, T::default()));
            all.truncate(KEPT);
            0
        });
        change(&mut all[at].1)
    }
}

/// Last report and last error of a restore.
#[derive(Clone, Default)]
pub(crate) struct RestoreProgress {
    pub report: RepositoryReport,
    /// A report with bytes clears it.
    pub trouble: String,
}
