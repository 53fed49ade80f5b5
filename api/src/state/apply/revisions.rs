//! Keeps track of the last revision of each service that worked.

use super::Run;
use crate::model::{LEVEL_0_3, Proven, ReleaseResult, Service, ServiceSpec, Task, UpdateStatus};
use std::sync::Arc;

fn has_same_tasks(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    a.template == b.template && a.ports == b.ports
}

impl Run<'_> {
    /// Returns `previous` and `proven` of a service that gets this configuration and this state of its update.
    pub(super) fn previous_after(
        &self,
        old: &Service,
        spec: &ServiceSpec,
        update: Option<&UpdateStatus>,
    ) -> (Option<Box<ServiceSpec>>, Option<Proven>) {
        let (kept, replaced) = (|| old.previous.clone(), || Some(Box::new(old.spec.clone())));
        // A job runs no earlier revision by itself: that would repeat a migration.
        let is_open = !spec.job
            && !self.is_left_over(old)
            && update.is_none_or(|update| !update.state.has_ended());
        let proven = old.proven.clone().filter(|_| is_open);
        let is_rollback = update.is_some_and(|update| update.state.is_rollback());
        if *spec == old.spec {
            return (kept(), proven);
        }
        if has_same_tasks(spec, &old.spec) || self.state.level < LEVEL_0_3 {
            let keeps = old.proven.is_some() || (!is_rollback && self.is_under_way(old, spec));
            return (if keeps { kept() } else { replaced() }, proven);
        }
        if self.is_worth_keeping(old) {
            let proven = Proven {
                revision: old.template_revision,
                ..Proven::default()
            };
            return (replaced(), (is_open && !old.spec.job).then_some(proven));
        }
        match old.previous.as_deref() {
            Some(previous) if !has_same_tasks(previous, spec) => (kept(), proven),
            Some(_) if !is_rollback => (kept(), None),
            _ => (replaced(), None),
        }
    }

    /// Returns true if an update is open, and none of its tasks are ready or the change concerns no task. Managers below
    /// [`LEVEL_0_3`] keep `previous` by this rule alone, and all must apply the log alike.
    fn is_under_way(&self, old: &Service, spec: &ServiceSpec) -> bool {
        let is_forward =
            |update: &UpdateStatus| !update.state.has_ended() && !update.state.is_rollback();
        let is_new = |task: &Task| self.state.is_ready(task) && self.state.is_current(old, task);
        let mut tasks = self.state.tasks_of_service(old.id);
        old.previous.is_some()
            && old.update.as_ref().is_some_and(is_forward)
            && (spec.template == old.spec.template || !tasks.any(|task| is_new(task)))
    }

    /// Returns true if a service's revision becomes its `previous` one. A job may run rarely, so its releases decide if it has any.
    fn is_worth_keeping(&self, service: &Service) -> bool {
        let spec = &service.spec;
        let releases = spec
            .stack
            .iter()
            .flat_map(|stack| self.state.applied_releases(stack));
        let own = releases.filter(|release| release.has(&spec.name, &spec.template));
        let results = own.map(|release| release.result == ReleaseResult::Succeeded);
        match results.max() {
            Some(has_succeeded) if spec.job => has_succeeded,
            Some(true) if service.proven.is_none() => true,
            _ => self.state.has_worked(service, self.at),
        }
    }

    /// Returns true for a service that is left of a removed stack, which this transaction has created again.
    fn is_left_over(&self, service: &Service) -> bool {
        let stack = service.spec.stack.as_deref();
        let stack = stack.and_then(|name| self.state.stacks.get(name));
        stack.is_some_and(|stack| {
            stack.meta.revision == self.revision && stack.meta.created_at > service.meta.updated_at
        })
    }

    /// Finds the revisions that worked for the updates that were open when the cluster reached [`LEVEL_0_3`].
    pub(super) fn find_proven_revisions(&mut self) {
        for service in self.state.services.clone().values() {
            let is_open = service.update.iter().any(|it| !it.state.has_ended());
            let previous = service.previous.as_deref().filter(|previous| {
                is_open && !service.spec.job && !has_same_tasks(previous, &service.spec)
            });
            let Some(previous) = previous else { continue };
            let tasks: Vec<_> = self.state.tasks_of_service(service.id).cloned().collect();
            let worked = tasks.iter().filter(|task| {
                let template = self.state.template(task);
                task.is_ready() && template.is_some_and(|it| **it == previous.template)
            });
            let Some(revision) = worked.map(|task| task.template_revision).max() else {
                continue;
            };
            let proven = Proven {
                revision,
                ..Proven::default()
            };
            self.set_proven(service, proven);
            tasks.iter().for_each(|task| self.note_writes(task));
        }
    }

    /// Keeps the service's revision, so that it conflicts with no update.
    pub(super) fn set_proven(&mut self, service: &Service, proven: Proven) {
        let new = Service {
            proven: Some(proven),
            ..service.clone()
        };
        let event = self.state.set_service(service.id, Some(Arc::new(new)));
        self.events.push(event);
    }
}
