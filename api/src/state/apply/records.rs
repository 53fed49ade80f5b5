//! Operations on records.

use super::{Outcome, Run, missing, same_revision};
use crate::model::{Record, RecordKey, RecordKind};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn put_record(&mut self, mut record: Record) -> Outcome {
        let key = record.key();
        let old = self.state.records.get(&key).map(|old| old.meta);
        same_revision(
            format!("{} {}", key.kind.as_str(), key.name).trim_end(),
            old.unwrap_or_default().revision,
            record.meta.revision,
        )?;
        let created_at = record.meta.created_at;
        record.meta = old.map_or_else(|| self.new_meta(), |old| self.changed_meta(old));
        // The releases of a removed stack return with their times.
        if old.is_none() && key.kind == RecordKind::Release && created_at.0 > 0 {
            record.meta.created_at = created_at;
        }
        let event = self.state.set_record(key, Some(Arc::new(record)));
        self.events.push(event);
        Ok(())
    }

    pub(super) fn remove_releases(&mut self, stack: &str) -> Outcome {
        let keys = self.state.releases(stack).map(|release| RecordKey {
            kind: RecordKind::Release,
            name: release.name.to_owned(),
        });
        let keys: Vec<RecordKey> = keys.collect();
        keys.into_iter().try_for_each(|key| self.remove_record(key))
    }

    pub(super) fn remove_record(&mut self, key: RecordKey) -> Outcome {
        if !self.state.records.contains_key(&key) {
            return Err(missing(key.kind.as_str(), key.name));
        }
        let event = self.state.set_record(key, None);
        self.events.push(event);
        Ok(())
    }
}
