//! The alerts that have got a lost quorum from this manager, in a file. The loss often ends with a restart, or with
//! `init --force-new-cluster`, and its end has to be reported all the same.
//!
//! Each line has the id of an alert and the beginning of the loss.

use api::model::Timestamp;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Name of the file in the folder of the replicated state.
pub(crate) const QUORUM_FILE: &str = "quorum-alerts";

type Table = BTreeMap<String, Timestamp>;

#[derive(Debug)]
pub struct Marks {
    path: PathBuf,
    table: Mutex<Table>,
}

impl Marks {
    /// Reads the file. A missing or damaged one has no marks.
    pub fn read(dir: &Path) -> Self {
        let path = dir.join(QUORUM_FILE);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let table = text.lines().filter_map(|line| {
            let (id, since) = line.split_once(' ')?;
            Some((id.to_owned(), Timestamp(since.parse().ok()?)))
        });
        Self {
            table: Mutex::new(table.collect()),
            path,
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, id: &str) -> Option<Timestamp> {
        self.table().get(id).copied()
    }

    /// Sets or removes the mark of an alert.
    pub fn set(&self, id: String, since: Option<Timestamp>) {
        self.change(|table| {
            match since {
                Some(since) => table.insert(id, since),
                None => table.remove(&id),
            };
        });
    }

    /// Removes the marks of the alerts that no longer exist.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.change(|table| table.retain(|id, _| exists(id)));
    }

    fn change(&self, edit: impl FnOnce(&mut Table)) {
        let mut table = self.table();
        let before = table.clone();
        edit(&mut table);
        if *table == before {
            return;
        }
        let lines = table.iter().map(|(id, at)| format!("{id} {}\n", at.0));
        let text: String = lines.collect();
        let written = rpc::blocking(|| match text.is_empty() {
            true => std::fs::remove_file(&self.path),
            false => support::atomic_file::write(&self.path, text.as_bytes()),
        });
        if let Err(error) = written {
            tracing::warn!(%error, "{} can't be changed", self.path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_outlast_a_restart_and_the_last_one_takes_the_file_along() {
        let dir = tempfile::tempdir().unwrap();
        let marks = Marks::read(dir.path());
        marks.set("a".into(), Some(Timestamp(7)));
        marks.set("b".into(), Some(Timestamp(8)));
        marks.retain(|id| id == "a");
        let again = Marks::read(dir.path());
        assert_eq!((again.get("a"), again.get("b")), (Some(Timestamp(7)), None));
        again.set("a".into(), None);
        assert!(!dir.path().join(QUORUM_FILE).exists());
    }
}
