//! Limits the number of a job's slots that work at the same time.
//!
//! A slot works from its first task of the current configuration until the restart policy allows no further one.

use super::restart::{self, Restart};
use super::{scheduled, slot};
use crate::view::{ServiceTasks, Slot};
use api::model::{Service, Timestamp};

/// Number of slots that may begin to work in this pass.
pub(super) struct Turns(Option<usize>);

impl Turns {
    pub fn new(tasks: &ServiceTasks<'_, '_>, now: Timestamp) -> Self {
        let spec = &tasks.service.spec;
        Self(spec.max_concurrent.filter(|_| spec.job).map(|most| {
            let slots = tasks.used_slots();
            let working = slots.filter(|slot| works(tasks.service, slot, now)).count();
            (most as usize).saturating_sub(working)
        }))
    }

    /// Returns true if a further slot may begin, and counts it.
    pub fn take(&mut self) -> bool {
        match &mut self.0 {
            None => true,
            Some(0) => false,
            Some(free) => {
                *free -= 1;
                true
            }
        }
    }

    /// Returns false if a slot of an earlier run has to wait before it runs again.
    pub fn admits(&mut self, slot: &Slot<'_, '_>) -> bool {
        self.0.is_none() || !waits(slot) || self.take()
    }
}

fn has_ended(slot: &Slot<'_, '_>) -> bool {
    slot.tasks.iter().all(|t| t.task.status.state.is_ended())
}

/// Returns true if a slot's tasks have ended, and the last one had an earlier configuration.
fn waits(slot: &Slot<'_, '_>) -> bool {
    has_ended(slot) && slot.tasks.first().is_some_and(|last| !last.is_current)
}

fn works(service: &Service, slot: &Slot<'_, '_>, now: Timestamp) -> bool {
    let is_final = || {
        let ends = slot::ends(slot.tasks, false, now);
        matches!(restart::decide(service, &ends, now), Restart::Never { .. })
    };
    scheduled::outcome(service, slot, now).is_none()
        && (!has_ended(slot) || !(waits(slot) || is_final()))
}
