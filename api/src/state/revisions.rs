//! Queries on the revisions of services, and on the releases that they belong to.

use super::State;
use crate::model::{
    DependencyCondition, Leaving, Mount, MountSource, Proven, Release, ReleaseResult, Service,
    ServiceId, ServiceSpec, Task, TaskState, TaskTemplate, Timestamp, UpdateState,
};
use std::sync::Arc;

/// Returns a service as it is with the last revision that worked. Its tasks wait for no other service.
pub(super) fn as_proven(service: &Service) -> Option<Service> {
    let (proven, previous) = (service.proven.as_ref()?, service.previous.as_deref()?);
    Some(Service {
        id: service.id,
        meta: service.meta,
        spec: ServiceSpec {
            mode: service.spec.mode,
            depends_on: Vec::new(),
            ..previous.clone()
        },
        template_revision: proven.revision,
        vips: service.vips.clone(),
        previous: None,
        proven: None,
        update: None,
        runs: None,
        stop: None,
        is_resuming: false,
    })
}

/// Returns a service with the data that only its last revision that worked writes, if there is any.
pub(super) fn with_former_data(service: &Service) -> Option<Service> {
    let (_, previous) = (service.proven.as_ref()?, service.previous.as_deref()?);
    let own = &service.spec.template.container.mounts;
    let former = previous.template.container.mounts.iter().filter(|mount| {
        mount.is_writable_data()
            && mount.source != MountSource::Anonymous
            && own
                .iter()
                .all(|it| it.source != mount.source || it.read_only)
    });
    let former = Vec::from_iter(former.cloned());
    (!former.is_empty()).then(|| {
        let mut both = service.clone();
        let mounts = &mut both.spec.template.container.mounts;
        mounts.retain(|own| former.iter().all(|it| it.source != own.source));
        mounts.extend(former);
        both
    })
}

/// Returns the first of some releases that has not kept crashing after its success, or else the first.
fn first_stable<'a>(releases: impl Iterator<Item = &'a Release>) -> Option<&'a Release> {
    releases.min_by_key(|release| !release.watch.crashing.is_empty())
}

impl State {
    /// Returns a service with all data that its tasks write. While a revision doesn't start, the earlier tasks run on.
    #[must_use]
    pub fn with_data_in_use<'a>(&'a self, service: &'a Service) -> &'a Service {
        let both = service
            .proven
            .as_ref()
            .and_then(|_| self.indexes.with_former_data.get(&service.id));
        let is_earlier = |task: &Arc<Task>| {
            task.desired <= TaskState::Running && !self.is_current(service, task)
        };
        both.filter(|_| self.tasks_of_service(service.id).any(is_earlier))
            .map_or(service, AsRef::as_ref)
    }

    /// Returns all services that may mount a volume or path, or join the namespaces of a service, and some others.
    pub fn services_linked_to<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a Service> + use<'a> {
        let ids = [name, ""].map(|it| self.indexes.services_by_link.get(it));
        let services = ids
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|id| self.services.get(id));
        services.map(|it| self.with_data_in_use(it))
    }

    /// Lets [`Self::with_data_in_use`] answer as if a service's earlier tasks had ended. For a copy of the state that looks ahead.
    pub fn assume_updated(&mut self, service: ServiceId) {
        self.indexes.with_former_data.remove(&service);
    }

    /// Returns a service as it is with the last revision that worked, if it has a later one that has not worked yet. `None`
    /// also if no task of that revision may start: a rollback is leaving it, something that it needs is gone, or its data has
    /// passed to another service.
    #[must_use]
    pub fn fallback(&self, service: &Service) -> Option<&Arc<Service>> {
        if service
            .update
            .iter()
            .any(|update| update.state.is_rollback())
        {
            return None;
        }
        let recorded = service.proven.as_ref()?;
        let proven = self.indexes.proven_services.get(&service.id)?;
        let template = &proven.spec.template;
        let (mut networks, mut files) = (template.networks.iter(), template.payloads.iter());
        let mut mounts = template.container.mounts.iter();
        (networks.all(|on| self.networks.contains_key(&on.network))
            && files.all(|file| self.payloads.contains_key(&file.payload))
            && !mounts.any(|data| self.has_passed_on(service, recorded, data)))
        .then_some(proven)
    }

    /// Returns true if a service has dropped a mount of its last revision that worked, and another service takes the data over.
    fn has_passed_on(&self, service: &Service, proven: &Proven, data: &Mount) -> bool {
        if !data.is_writable_data() || data.source == MountSource::Anonymous {
            return false;
        }
        let own_mounts = &service.spec.template.container.mounts;
        if own_mounts.iter().any(|mount| mount.source == data.source) {
            return false;
        }
        self.services
            .values()
            // Managers before 0.7.0 record no sharers. A service that has not changed since the revision is one.
            .filter(|other| other.template_revision > proven.revision)
            .any(|other| {
                let mut mounts = other.spec.template.container.mounts.iter();
                mounts.any(|mount| {
                    mount.source == data.source && !proven.is_shared_with(&other.spec.name, mount)
                })
            })
    }

    /// Returns the configuration that a service's next task gets if no rollout is in progress.
    #[must_use]
    pub fn working_spec<'a>(&'a self, service: &'a Service) -> &'a ServiceSpec {
        let has_returned = service.paused().is_some() && service.may_return_all();
        let proven = self.fallback(service).filter(|_| has_returned);
        proven.map_or(&service.spec, |proven| &proven.spec)
    }

    /// Returns true if a service's current revision has worked, as far as is known at the moment of its next change. A task
    /// that is still being watched counts only if it is no restart, and no earlier revision is known to work.
    #[must_use]
    pub fn has_worked(&self, service: &Service, now: Timestamp) -> bool {
        let (spec, monitor_ms) = (&service.spec, service.spec.update.monitor_ms);
        let tasks = self.tasks_of_service(service.id);
        let tasks = tasks.filter(|task| task.desired < TaskState::Remove);
        let (own, earlier): (Vec<_>, Vec<_>) = tasks.partition(|t| self.is_current(service, t));
        let has_worked = |task: &Task| match task.status.ready_ms {
            _ if task.status.state == TaskState::Running => {
                (task.restarts == 0 && service.proven.is_none())
                    || now.since_ms(task.meta.updated_at) >= monitor_ms
            }
            _ if task.status.state == TaskState::Complete && task.has_exited() => {
                spec.is_done_by(task)
            }
            ready_ms => ready_ms.is_some_and(|ms| ms >= monitor_ms),
        };
        if service.proven.is_some() {
            return service.paused().is_none()
                && !earlier.iter().any(|task| task.is_running())
                && own.iter().any(|task| has_worked(task));
        }
        // The task history may no longer show it. The update of a job completes before the job has run.
        let is_known = service
            .update
            .as_ref()
            .is_some_and(|update| match update.state {
                UpdateState::Completed => !spec.job,
                state => state.is_rollback() && service.paused().is_none(),
            });
        own.is_empty() || is_known || own.iter().any(|task| has_worked(task))
    }

    /// Returns true if a service belongs to a stack that was deployed from Compose files. `docker stack deploy` makes no release.
    #[must_use]
    pub fn is_of_compose_project(&self, service: &Service) -> bool {
        let stack = service.spec.stack.as_deref();
        stack.is_some_and(|stack| self.releases(stack).next().is_some())
    }

    /// Returns true if another service of its stack waits for a job to complete.
    #[must_use]
    pub fn is_awaited_job(&self, job: &Service) -> bool {
        let stack = job.spec.stack.iter().filter(|_| job.spec.job);
        let others = stack.flat_map(|stack| self.services_of_stack(stack));
        let mut dependencies = others.flat_map(|other| &other.spec.depends_on);
        dependencies
            .any(|on| on.condition == DependencyCondition::Completed && on.service == job.spec.name)
    }

    /// Returns the number of the newest release that gives a service this template. A release that was undone comes last.
    #[must_use]
    pub fn release_of(&self, service: &Service, template: &TaskTemplate) -> Option<u32> {
        let mut undone = None;
        let releases = self.applied_releases(service.spec.stack.as_deref()?);
        for release in releases.filter(|release| release.has(&service.spec.name, template)) {
            let is_kept = release.returned().is_none_or(|rollback| {
                rollback.keeps_site() && rollback.leaves_out(&service.spec.name)
            });
            if is_kept {
                return Some(release.number);
            }
            undone = undone.or(Some(release.number));
        }
        undone
    }

    /// Returns the open release that has given a service its new configuration, if a failure returns the whole stack.
    #[must_use]
    pub fn revertible_release(&self, service: &Service) -> Option<&Release> {
        let spec = &service.spec;
        let release = self.applied_releases(spec.stack.as_deref()?).next()?;
        let is_on_trial = release.is_open()
            && release.watch.changed.contains(&spec.name)
            && release.has(&spec.name, &spec.template)
            && self.automatic_rollback_target(release).is_some();
        is_on_trial.then_some(release)
    }

    /// Returns the release to which a stack returns by itself if this one fails.
    #[must_use]
    pub fn automatic_rollback_target(&self, release: &Release) -> Option<&Release> {
        if release.restores.is_some() || !release.watch.allows_rollback() {
            return None;
        }
        if let Some(served) = self.served_despite_failure(release)
            && !self.has_failed_unwatched(served, release)
        {
            return Some(served);
        }
        // A user has left the version before an unfinished rollback, and may have replaced its data.
        let earlier = self.applied_releases(&release.stack).take_while(|other| {
            other.restores.is_none()
                || other.result == ReleaseResult::Succeeded
                || other.is_failed_rollback_of_code()
        });
        first_stable(
            earlier.filter(|other| other.number < release.number && self.has_passed(other)),
        )
    }

    /// Returns true if a release has succeeded, or if the next one has cut its watch short, and a return to it has made up for that.
    fn has_passed(&self, release: &Release) -> bool {
        if release.result != ReleaseResult::Replaced {
            return release.result == ReleaseResult::Succeeded;
        }
        self.applied_releases(&release.stack).any(|later| {
            later.has_returned_well()
                && later
                    .returned()
                    .is_some_and(|back| back.to == release.number)
        })
    }

    /// Returns true if `next` has ended the watch of a promoted release, whose tasks or pages have failed since.
    fn has_failed_unwatched(&self, promoted: &Release, next: &Release) -> bool {
        if promoted.result != ReleaseResult::Replaced || self.has_passed(promoted) {
            return false;
        }
        let mut groups = next.watch.group.iter();
        let has_failing_page = groups.any(|group| !group.failing_urls.is_empty());
        let has_crashed_task = promoted
            .watch
            .changed
            .iter()
            .filter_map(|name| self.service_by_name(name))
            .flat_map(|service| self.tasks_of_service(service.id))
            .filter(|task| task.status.state == TaskState::Failed && !task.status.interrupted)
            // An earlier release may have had the same configuration.
            .filter(|task| Some(task.meta.created_at) >= promoted.watch.switched_at)
            .any(|task| {
                self.template(task)
                    .is_some_and(|template| promoted.has(&task.service_name, template))
            });
        has_failing_page || has_crashed_task
    }

    /// Returns the release that served before this one: the last that has succeeded, or a later one in which only workers failed.
    #[must_use]
    pub fn served_before(&self, release: &Release) -> Option<&Release> {
        self.served_despite_failure(release).or_else(|| {
            self.applied_releases(&release.stack)
                .find(|other| other.number < release.number && self.has_passed(other))
        })
    }

    fn served_despite_failure(&self, release: &Release) -> Option<&Release> {
        self.applied_release(&release.stack, release.watch.served_before?)
    }

    fn applied_release(&self, stack: &str, number: u32) -> Option<&Release> {
        self.applied_releases(stack)
            .find(|release| release.number == number)
    }

    /// Returns a release with the services that it has left running. Workers that were rolled back alone have their earlier version.
    #[must_use]
    pub fn as_served(&self, release: &Release) -> Release {
        let mut served = release.clone();
        let Some(rollback) = release.returned().filter(|rollback| rollback.keeps_site()) else {
            return served;
        };
        let target = self
            .applied_releases(&release.stack)
            .find(|other| other.number == rollback.to)
            .or_else(|| self.served_before(release));
        let Some(target) = target else {
            return served;
        };
        let mut earlier = self.as_served(target).services;
        earlier.retain(|spec| !rollback.leaves_out(&spec.name));
        served
            .services
            .retain(|spec| rollback.leaves_out(&spec.name));
        served.services.extend(earlier);
        served.services.sort_by(|a, b| a.name.cmp(&b.name));
        served
    }

    /// Returns the digests of the project files by which later deploys have replaced those of a template.
    #[must_use]
    pub fn later_project_files(&self, service: &Service, template: &TaskTemplate) -> Vec<String> {
        let own: Vec<&str> = template.project_digests().collect();
        let mut later = Vec::new();
        let releases = service
            .spec
            .stack
            .iter()
            .flat_map(|stack| self.applied_releases(stack));
        for deploy in releases.filter(|release| release.is_from_files()) {
            let Some(spec) = deploy.service(&service.spec.name) else {
                continue;
            };
            let deployed: Vec<&str> = spec.template.project_digests().collect();
            if own.iter().all(|digest| deployed.contains(digest)) {
                break;
            }
            later.extend(
                deployed
                    .into_iter()
                    .filter(|digest| !own.contains(digest))
                    .map(String::from),
            );
        }
        later
    }

    /// Returns the entry of a service that runs only until its stack's newest release has worked.
    #[must_use]
    pub fn leaving(&self, service: &Service) -> Option<&Leaving> {
        let newest = self
            .applied_releases(service.spec.stack.as_deref()?)
            .next()?;
        let mut leaving = newest.leaving.iter();
        leaving.find(|it| it.service == service.id)
    }

    /// Returns false for a one-off command, and for a service that a release or the removal of its stack is ending.
    #[must_use]
    pub fn stays(&self, service: &Service) -> bool {
        service.spec.template.one_off.is_none()
            && self.removed_stack(service).is_none()
            && self.leaving(service).is_none()
    }

    /// Returns true if other commands have changed, added or removed services of a release. Scaling doesn't count.
    #[must_use]
    pub fn has_left(&self, release: &Release) -> bool {
        let services = Vec::from_iter(
            self.services_of_stack(&release.stack)
                .filter(|it| self.stays(it)),
        );
        let is_released = |spec: &ServiceSpec| {
            let own = release.service(&spec.name);
            release.has(&spec.name, &spec.template)
                && own.is_some_and(|own| {
                    (
                        &own.ports,
                        &own.ingress_ports,
                        &own.port_access,
                        &own.routes,
                    ) == (
                        &spec.ports,
                        &spec.ingress_ports,
                        &spec.port_access,
                        &spec.routes,
                    )
                })
        };
        services.len() != release.services.len() || !services.iter().all(|it| is_released(&it.spec))
    }

    /// Returns the release that ran before the last change of a stack: the current one after a change by other commands, and
    /// else the last one that worked before it. After a rollback, that is a release before the restored one: the user has left
    /// those in between.
    #[must_use]
    pub fn rollback_target(&self, stack: &str) -> Option<&Release> {
        let releases = self.releases(stack).map(|stored| stored.content);
        // A rollback that has not reached the services has left nothing.
        let mut releases = releases.filter(|it| it.is_applied() || it.restores.is_none());
        let current = releases.next()?;
        if current.is_applied()
            && current.returned().is_none()
            && !self.is_unproven(current)
            && self.has_left(current)
            && !crate::is_sabotaged!(RollbackSkipsRelease)
        {
            return Some(current);
        }
        if let Some(left) = self.left_deploy(current)
            && let Some(served) = self.served_despite_failure(left)
        {
            // An automatic rollback passes over a promoted release that has failed since.
            let number = left.returned().map_or(served.number, |back| back.to);
            return self.applied_release(stack, number);
        }
        // Like any automatic rollback, the one after an automatic update doesn't make the user's go further back.
        let restored = current.restores.filter(|_| !current.is_automatic);
        let mut before = restored.filter(|_| current.result != ReleaseResult::Failed);
        first_stable(releases.filter(|release| {
            if before == Some(release.number) {
                before = release.restores.or(before);
            }
            self.has_passed(release) && before.is_none_or(|before| release.number < before)
        }))
    }

    /// Returns the deploy that a user's rollback leaves. `None` after a rollback that has failed, or that no user has asked for.
    fn left_deploy<'a>(&'a self, newest: &'a Release) -> Option<&'a Release> {
        let mut left = newest;
        while let Some(restored) = left.restores {
            if left.is_automatic || left.result == ReleaseResult::Failed {
                return None;
            }
            left = self.applied_release(&newest.stack, restored)?;
        }
        Some(left)
    }

    /// Returns true if a service has the configuration of a release that has not worked, and an earlier one has.
    #[must_use]
    pub fn is_of_bad_release(&self, service: &Service) -> bool {
        let spec = &service.spec;
        spec.stack.as_deref().is_some_and(|stack| {
            let is_bad = |release: &Release| {
                release.result != ReleaseResult::Succeeded
                    && release.has(&spec.name, &spec.template)
            };
            let newest = self.applied_releases(stack).next();
            newest.is_some_and(is_bad) && self.rollback_target(stack).is_some()
        })
    }

    /// Returns all configurations that run or that a rollback can restore. The objects and files that they refer to are kept.
    pub fn kept_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let of_services = self.services.values().flat_map(|service| service.specs());
        of_services.chain(self.released_specs())
    }

    /// Returns the configurations of removed stacks that can still return. Their project files and images are kept.
    pub fn removed_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let stacks = self.records::<crate::model::RemovedStack>();
        let releases = stacks.flat_map(|stack| &stack.content.releases);
        let changed = self.changed_specs().filter(|spec| !self.has_stack_of(spec));
        releases
            .flat_map(|dated| &dated.release.services)
            .chain(changed)
    }

    /// Returns the configurations of all releases, and those that have run between them.
    pub fn released_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let releases = self.records::<Release>();
        let changed = self.changed_specs().filter(|spec| self.has_stack_of(spec));
        releases
            .flat_map(|release| &release.content.services)
            .chain(changed)
    }

    /// Returns the configurations that only timelines have.
    fn changed_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let timelines = self.records::<crate::model::Timeline>();
        timelines
            .flat_map(|timeline| &timeline.content.entries)
            .flat_map(|entry| &entry.changed)
    }

    fn has_stack_of(&self, spec: &ServiceSpec) -> bool {
        spec.stack
            .as_deref()
            .is_some_and(|stack| self.stacks().contains_key(stack))
    }
}
