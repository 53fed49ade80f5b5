//! Closed copies of stacks, for users and for the rehearsals of backups.
//!
//! ```text
//! filling ─ all restores are done ─► running ─ it expires, or its rehearsal has a result ─► removing ─ no volume is left ─► gone or expired
//!    └─ a restore fails ────────────────┴─ `stack rm` ────────────────────────────────────────┘
//! ```
//!
//! - `close` makes a stack harmless, and `plan` creates its copy. `request` does that for a user, and `rehearsal` for a schedule.
//! - `job` advances the steps, `trial` judges the services of a rehearsal, and `room` asks nodes for their memory and disks.

mod job;
mod rehearsal;
mod request;
mod room;
mod trial;

pub(super) use request::create;

use super::Control;
use api::model::{CloneStep, StackClone};
use api::proto::CloneRow;
use api::state::State;

/// Returns the copies that a caller may see, with the progress of their data.
pub(super) fn rows(control: &Control, state: &State) -> Vec<CloneRow> {
    let visible = state.records::<StackClone>().filter(|stored| {
        stored.content.step != CloneStep::Expired
            && control.sees(Some(stored.name))
            && control.sees(Some(&stored.content.source))
    });
    Vec::from_iter(visible.map(|stored| {
        let restore = stored
            .content
            .volumes
            .iter()
            .find_map(|volume| state.volumes().get(volume.name.as_str())?.restoring());
        let mut progress = restore
            .map(|restore| control.restores.of(restore.id))
            .unwrap_or_default();
        if let Some(restore) = restore.filter(|_| !progress.report.activity.is_empty()) {
            progress
                .report
                .activity
                .insert_str(0, &format!("{}: ", restore.source));
        }
        CloneRow {
            name: stored.name.into(),
            content: Some(stored.content.into()),
            progress: Some(progress.report),
            trouble: planner::clone::job::obstacle(state, stored.content)
                .unwrap_or(progress.trouble),
        }
    }))
}
