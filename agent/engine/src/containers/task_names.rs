//! Gives tasks the names and labels that their containers would have under Docker Compose.
//!
//! Under Compose, a replica is one container through all its stops and restarts. Here it is a series of tasks, of which only the
//! last has the name.

use crate::handle::Listings;
use crate::record::Record;
use crate::{Container, Engine};
use api::model::TaskListing;
use std::sync::Arc;

/// Number of former ids that a task keeps.
const FORMER_IDS_MAX: usize = 8;

impl Engine {
    /// Stores the listings of the assigned tasks, and updates the running ones.
    pub(super) fn set_listings(&self, listings: Listings) {
        let mut known = self.listings();
        for (task, listing) in &listings {
            if known.get(task) != Some(listing)
                && let Some(container) = self.task(*task)
                && container.status().has_process()
            {
                container.change(|record| apply_listing(record, listing.clone()));
            }
        }
        *known = listings;
    }

    /// Passes the name by Compose from the ended tasks of a slot to the last one. A stopped task leaves the list once its service
    /// is started, and its id then leads to its successor.
    pub(super) fn pass_on_names(&self, slot: &[Arc<Container>]) {
        let last = slot
            .iter()
            .max_by_key(|task| (task.status().has_process(), task.record().created));
        let Some(last) = last else {
            return;
        };
        for earlier in slot {
            let record = earlier.record();
            if earlier.id == last.id || record.state.status.has_process() {
                continue;
            }
            if record.listing.stop.is_some() && last.record().listing.stop.is_none() {
                last.change(|successor| inherit_ids(successor, &record));
                self.forget_task(earlier);
            } else if record.listing.compose.is_some() {
                earlier.change(|record| record.listing.compose = None);
            }
        }
    }
}

fn inherit_ids(successor: &mut Record, stopped: &Record) {
    let ids = &mut successor.former_ids;
    ids.extend(stopped.former_ids.iter().chain([&stopped.id]).cloned());
    ids.drain(..ids.len().saturating_sub(FORMER_IDS_MAX));
}

/// Gives a task its listing and Compose's labels.
///
/// The labels `config-hash` and `oneoff` are left out on purpose. Most commands of Compose find their own containers by them, and would replace or
/// remove the tasks of a stack with its project's name.
pub(super) fn apply_listing(record: &mut Record, listing: TaskListing) {
    if let Some(compose) = &listing.compose {
        let labels = &mut record.config.spec.labels;
        for (key, value) in [("project", &compose.project), ("service", &compose.service)] {
            labels
                .entry(format!("com.docker.compose.{key}"))
                .or_insert_with(|| value.clone());
        }
        labels.insert(
            "com.docker.compose.container-number".to_owned(),
            compose.number.to_string(),
        );
    }
    record.listing = listing;
}
