//! Recognises helpers: services without a restart setting that do some work and exit with 0, such as one that fills a volume.
//!
//! Docker Compose runs them once. But a worker without a restart setting may also exit with 0, for example each hour, and has to
//! restart. The file doesn't show the difference, so the time of the exit decides: a helper ends while its release is watched.

use super::State;
use crate::model::{ReleaseResult, Service, Task, TaskState};

impl State {
    /// Returns true if a task that has just ended is that of a helper. The result is stored in the task's status, because the
    /// release will end.
    pub(super) fn has_finished(&self, task: &Task) -> bool {
        if task.status.state != TaskState::Complete || !task.has_exited() {
            return false;
        }
        let Some(service) = self.services.get(&task.service) else {
            return false;
        };
        service.spec.may_finish
            && self.is_current(service, task)
            && (self.is_watched(service, task) || self.is_known_helper(service))
    }

    /// Returns true if a release or an update has watched a task until its end. One that has failed may stay open for days, and
    /// then watches each new task only for the time of `monitor`.
    fn is_watched(&self, service: &Service, task: &Task) -> bool {
        let release = self
            .unproven(service)
            .filter(|release| release.watch.changed.contains(&service.spec.name));
        if release.is_some_and(|release| release.result == ReleaseResult::Deploying) {
            return true;
        }
        let ready_ms = task.status.ready_ms.unwrap_or(0);
        let is_on_trial = release.is_some() || service.proven.is_some();
        is_on_trial && ready_ms < service.spec.update.monitor_ms
    }

    /// Returns true if an earlier task has finished with the service's present settings, as before `service restart`.
    fn is_known_helper(&self, service: &Service) -> bool {
        self.tasks_of_service(service.id)
            .filter(|earlier| earlier.status.has_finished)
            .filter_map(|earlier| self.template(earlier))
            .any(|template| template.has_same_settings(&service.spec.template))
    }
}
