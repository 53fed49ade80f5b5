//! Records who shares a service's data when an update begins.
//!
//! If the update drops a volume, any other service that mounts it has either shared it or is taking it over. Only in the first
//! case may the last revision that worked start again. Later, the services' configurations no longer show which case it is.

use super::Run;
use crate::model::{DataSharer, LEVEL_0_7, Mount, MountSource, Proven, Service, TaskState};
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
                for mount in self.mounts_in_use(other, &data.source) {
                    if !proven.is_shared_with(&other.spec.name, mount) {
                        proven.sharers.push(DataSharer {
                            service_name: other.spec.name.clone(),
                            source: name.to_owned(),
                            read_only: mount.read_only,
                        });
                    }
                }
            }
        }
    }

    /// Returns true if a service exists, or a rollback can create it again.
    fn exists_or_may_return(&self, name: &str) -> bool {
        self.state.service_by_name(name).is_some()
            || self.state.released_specs().any(|spec| spec.name == name)
    }

    /// Returns the mounts of a source that a service had before this transaction, and with which a task has started.
    fn mounts_in_use<'s>(&'s self, service: &'s Service, source: &MountSource) -> Vec<&'s Mount> {
        let Some(earlier) = self.before_transaction(service) else {
            return Vec::new();
        };
        let mounts = earlier.spec.template.container.mounts.iter();
        mounts
            .filter(|mount| mount.source == *source && self.has_run_with(earlier, mount))
            .collect()
    }

    /// Returns true if a task of a service has started with the source and the access of a mount.
    fn has_run_with(&self, service: &Service, mount: &Mount) -> bool {
        self.state
            .tasks_of_service(service.id)
            .filter(|task| task.status.state >= TaskState::Starting)
            .filter(|task| task.status.state != TaskState::Rejected)
            // The history may have tasks from before an earlier handover.
            .filter(|task| task.is_running() || task.template_revision == service.template_revision)
            .filter_map(|task| self.state.template(task))
            .flat_map(|template| &template.container.mounts)
            .any(|used| used.includes(mount))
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
