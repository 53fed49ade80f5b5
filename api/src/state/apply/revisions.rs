//! Keeps track of the last revision of each service that worked.

use super::Run;
use crate::model::{
    LEVEL_0_3, LEVEL_0_4, LEVEL_0_5, Proven, ReleaseResult, Service, ServiceSpec, SlotWriter, Task,
    TaskState, UpdateStatus,
};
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
        if self.has_worked(old) {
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

    /// Returns true if a service's revision has worked. A job may run rarely, so its releases decide if it has any.
    fn has_worked(&self, service: &Service) -> bool {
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

    /// Records that a task of a revision that has not worked yet may have changed the data of its slot. A slot whose earlier
    /// task outlives that task has never left its revision, nor has one whose only such task has changed no file.
    pub(super) fn note_writes(&mut self, task: &Task) {
        let state = &*self.state;
        let Some(service) = state.services.get(&task.service) else {
            return;
        };
        let (Some(proven), Some(previous)) = (&service.proven, &service.previous) else {
            return;
        };
        if task.template_revision <= proven.revision
            || task.status.state < TaskState::Starting
            || task.status.state == TaskState::Rejected
            || task.desired == TaskState::Ready
        {
            return;
        }
        let earlier = &previous.template.container.mounts;
        let template = state.template(task).into_iter();
        let mut mounts = template.flat_map(|template| &template.container.mounts);
        let writes = !task.status.slot_data.is_empty()
            || mounts.any(|mount| {
                mount.is_writable_data() && earlier.iter().any(|it| it.source == mount.source)
            });
        let is_outlived = || {
            let mut tasks = state.tasks_of_service(service.id);
            tasks.any(|other| {
                other.slot == task.slot
                    && other.template_revision <= proven.revision
                    && other.is_running()
            })
        };
        // A migration, or another changed service, may have changed the data.
        let is_shared = || {
            let own = &service.spec.template.container.mounts;
            let since = service.update.as_ref().map(|it| it.started_at);
            let others = service
                .spec
                .stack
                .iter()
                .flat_map(|it| state.services_of_stack(it));
            others.filter(|it| it.id != service.id).any(|other| {
                let mut mounts = other.spec.template.container.mounts.iter();
                mounts.any(|mount| {
                    mount.is_writable_data() && own.iter().any(|it| it.source == mount.source)
                }) && state.tasks_of_service(other.id).any(|it| {
                    let is_recent = Some(it.meta.created_at) >= since;
                    // The restart of an unchanged service changes nothing. An unchanged migration may run again.
                    let is_change = it.template_revision >= task.template_revision
                        || other
                            .proven
                            .iter()
                            .any(|old| it.template_revision > old.revision)
                        || (is_recent && other.spec.job && other.spec.schedule.is_none());
                    let counts = if state.level < LEVEL_0_5 {
                        is_recent
                    } else {
                        is_change
                    };
                    counts && it.status.state >= TaskState::Starting
                })
            })
        };
        let (known, mut proven) = (proven, proven.clone());
        let own = SlotWriter {
            slot: task.slot,
            task: task.id,
        };
        if task.status.state.is_ended() && is_outlived() {
            proven.written.remove(&task.slot);
            proven.only_writers.retain(|it| it.slot != task.slot);
        } else if writes {
            let is_only = proven.written.insert(task.slot) || proven.only_writers.contains(&own);
            proven
                .only_writers
                .retain(|it| it.slot != task.slot || (*it == own && !task.status.state.is_ended()));
            match task.status.state.is_ended() {
                _ if !is_only || state.level < LEVEL_0_4 => {}
                true if task.status.is_data_unchanged && !is_shared() => {
                    proven.written.remove(&task.slot);
                }
                false if !proven.only_writers.contains(&own) => proven.only_writers.push(own),
                _ => {}
            }
        }
        if proven != *known {
            let service = service.clone();
            self.set_proven(&service, proven);
        }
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
    fn set_proven(&mut self, service: &Service, proven: Proven) {
        let new = Service {
            proven: Some(proven),
            ..service.clone()
        };
        let event = self.state.set_service(service.id, Some(Arc::new(new)));
        self.events.push(event);
    }
}
