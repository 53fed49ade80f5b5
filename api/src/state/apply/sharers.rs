//! Records who shares a service's data when an update begins.
//!
//! If the update drops a volume, any other service that mounts it has either shared it or is taking it over. Only in the first
//! case may the last revision that worked start again. Later, the services' configurations no longer show which case it is.

use super::Run;
use crate::model::{DataSharer, LEVEL_0_7, MountSource, Proven, Service, TaskState, TaskTemplate};
use crate::state::Event;

impl Run<'_> {
    /// Adds the services that mount the data of `old`, which is a service before its update.
    pub(super) fn note_sharers(&self, old: &Service, proven: &mut Proven) {
        if self.state.level < LEVEL_0_7 {
            return;
        }
        proven
            .sharers
            .retain(|sharer| self.exists_or_may_return(&sharer.service_name));

        let services = &self.state.services;
        let mounts = old.spec.template.container.mounts.iter();
        for data in mounts.filter(|mount| mount.is_writable_data()) {
            let Some(name) = data.source.name() else {
                continue;
            };
            for other in services.values().filter(|other| other.id != old.id) {
                if self.has_run_with(other, &data.source)
                    && !proven.is_shared_with(&other.spec.name, &data.source)
                {
                    proven.sharers.push(DataSharer {
                        service_name: other.spec.name.clone(),
                        source: name.to_owned(),
                    });
                }
            }
        }
    }

    /// Returns true if a service exists, or a rollback can create it again.
    fn exists_or_may_return(&self, name: &str) -> bool {
        self.state.service_by_name(name).is_some()
            || self.state.released_specs().any(|spec| spec.name == name)
    }

    /// Returns true if a service has mounted a source before this transaction, and a task has started with it.
    fn has_run_with(&self, service: &Service, source: &MountSource) -> bool {
        let has_source = |template: &TaskTemplate| {
            let mounts = &template.container.mounts;
            mounts.iter().any(|mount| mount.source == *source)
        };
        let Some(earlier) = self.before_transaction(service) else {
            return false;
        };
        if !has_source(&earlier.spec.template) {
            return false;
        }
        self.state
            .tasks_of_service(service.id)
            .filter(|task| task.status.state >= TaskState::Starting)
            .filter(|task| task.status.state != TaskState::Rejected)
            // The history may have tasks from before an earlier handover.
            .filter(|task| task.is_running() || task.template_revision == earlier.template_revision)
            .filter_map(|task| self.state.template(task))
            .any(|template| has_source(template))
    }

    /// Returns a service as it was before this transaction, or `None` if the transaction has created it.
    fn before_transaction<'s>(&'s self, service: &'s Service) -> Option<&'s Service> {
        if service.template_revision != self.revision {
            return Some(service);
        }
        let first_change = self.events.iter().find_map(|event| match event {
            Event::Service(id, before, _) if *id == service.id => Some(before),
            _ => None,
        });
        first_change?.as_deref()
    }
}
