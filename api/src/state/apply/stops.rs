//! Operations that stop and start services.

use super::{Outcome, Run};
use crate::model::{Service, ServiceId, ServiceStop, TaskState};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn set_stop(&mut self, id: ServiceId, stop: Option<ServiceStop>) -> Outcome {
        let old = self.service(id)?;
        if old.stop == stop {
            return Ok(());
        }
        let mut new = Service {
            stop,
            is_resuming: false,
            ..(*old).clone()
        };
        new.meta.updated_at = self.at;
        if !new.is_stopped() {
            new.is_resuming = self.awaits_dependencies(&new);
            new.runs = new.runs.map(|runs| runs.resumed(self.at));
        }
        let event = self.state.set_service(id, Some(Arc::new(new)));
        self.events.push(event);
        Ok(())
    }

    /// Returns true if a service that is being started has dependencies, and no task that has outlasted the stop.
    fn awaits_dependencies(&self, service: &Service) -> bool {
        let has_task = self
            .state
            .tasks_of_service(service.id)
            .any(|task| task.desired == TaskState::Running && !task.status.state.is_ended());
        !has_task && !service.spec.depends_on.is_empty() && service.spec.schedule.is_none()
    }

    /// Ends a service's wait for its dependencies, because one of its tasks has a node.
    pub(super) fn end_resuming(&mut self, id: ServiceId) {
        let Some(old) = self.state.services.get(&id).filter(|old| old.is_resuming) else {
            return;
        };
        let new = Service {
            is_resuming: false,
            ..(**old).clone()
        };
        let event = self.state.set_service(id, Some(Arc::new(new)));
        self.events.push(event);
    }
}
