//! Operations on the runs of scheduled jobs.

use super::{Outcome, Run, same_revision};
use crate::model::{JobRuns, Service, ServiceId};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn set_runs(&mut self, id: ServiceId, mut runs: JobRuns) -> Outcome {
        let old = self.service(id)?;
        let version = old.runs.as_ref().map_or(0, |runs| runs.version);
        let what = format!("the schedule of service {}", old.spec.name);
        same_revision(&what, version, runs.version)?;
        runs.version = version.saturating_add(1);
        let new = Service {
            runs: Some(runs),
            ..(*old).clone()
        };
        let event = self.state.set_service(id, Some(Arc::new(new)));
        self.events.push(event);
        Ok(())
    }
}
