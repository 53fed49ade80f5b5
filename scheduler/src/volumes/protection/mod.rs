//! The one answer to the question of what protects a piece of data: a volume, a folder, or a volume without a name.
//!
//! - [`protection`] lists the data that services mount, each with its backup and its standbys.
//! - `failover` finds the obstacles of a failover, which promotions obey, and what the loss of a node would cost.
//! - `slots` finds the data of the tasks that run, and of those that come next.
//! - `difference` compares two states, for the guard of all changes, and `lasting` tells when an effect has ended.

mod difference;
mod failover;
mod lasting;
mod slots;

pub use difference::{Side, departure, difference};
pub use failover::{Fate, Obstacle, fate, obstacles};
pub use lasting::lasts;
pub use slots::{anticipate, as_next, as_running, without_copy};

use super::backups::{Parts, command_problem, current_copies};
use super::demand::all_sources;
use super::standby::{self, Set};
use super::{Data, Observed, plugin_of, policies, unnamed};
use api::model::{
    BackupPolicy, Message, MountSource, PathKind, Service, ServiceId, StandbyPolicy, is_folder,
    unnamed_name,
};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Place of data in the containers of a service.
#[derive(Debug, Clone)]
pub struct Use<'a> {
    /// The service.
    pub service: &'a Service,
    /// Path in its containers. Empty for a volume without a name whose path no task tells.
    pub path: &'a str,
    /// Part of the volume that is mounted there.
    pub subpath: Option<&'a str>,
    /// False for a mount without write access.
    pub writes: bool,
    /// A new volume gets the files that were at its path.
    pub is_seeded: bool,
    /// Only a configuration that has not started has the mount.
    pub is_planned: bool,
    /// Result of [`without_copy`].
    pub without_copy: usize,
}

/// Protection of one piece of data.
#[derive(Debug, Default)]
pub struct Protection<'a> {
    /// Mounts of the services that stay.
    pub uses: Vec<Use<'a>>,
    /// The data is in volumes without a name, one for each slot.
    pub is_unnamed: bool,
    /// A node has the data, or may have.
    pub exists: bool,
    /// Policy of the backups that include the data: its own, or that of another volume of its services.
    pub backup: Option<&'a BackupPolicy>,
    /// Reason why its own backups can't work.
    pub backup_problem: Option<String>,
    /// Volume whose backups will include the data, once a task has created it.
    pub backup_awaits: Option<String>,
    /// Its own policy has `point_in_time`.
    pub is_archived: bool,
    /// The user has written `x-backup: false`.
    pub is_waived: bool,
    /// Policy of the standbys that include the data.
    pub standby: Option<StandbyPolicy>,
    /// Reasons why its services can't continue on a standby with their configuration.
    pub failover_problems: Vec<Message>,
}

impl Protection<'_> {
    /// Returns true if a service writes the data.
    #[must_use]
    pub fn is_written(&self) -> bool {
        self.uses.iter().any(|it| it.writes)
    }
}

/// Returns the protection of all data that `services` mount, by its name. `observed` has to cover these services.
pub fn protection<'a>(
    state: &'a State,
    observed: &Observed<'a>,
    services: impl Iterator<Item = &'a Service>,
) -> BTreeMap<String, Protection<'a>> {
    let mut all: BTreeMap<String, Protection<'a>> = BTreeMap::new();
    for service in services.filter(|service| state.stays(service)) {
        add_uses(
            state,
            observed,
            service,
            all_sources(state, service),
            &mut all,
        );
        add_unnamed(state, service, unnamed::paths(state, service), &mut all);
    }
    let policies = policies(state);
    let standbys = policies.values().any(|it| it.standby.is_some());
    let sets = if standbys {
        standby::sets(state, observed)
    } else {
        Vec::new()
    };
    for (name, policy) in &policies {
        let volume = observed.volumes.get(name);
        let mut covered = BTreeSet::from([name.clone()]);
        if let Some(own) = all.get_mut(name) {
            own.is_waived = policy.skips_backup;
            own.is_archived = policy.is_archived();
            if policy.standby.is_some() {
                let has_data =
                    volume.filter(|it| it.copies.iter().any(|copy| copy.state.holds_data()));
                own.standby = policy.standby;
                own.failover_problems
                    .extend(has_data.and_then(|it| Set::of(state, observed, it).err()));
            }
        } else if volume.is_none() {
            continue;
        }
        let Some(backup) = policy
            .backup
            .as_ref()
            .filter(|_| plugin_of(state, name).is_none())
        else {
            continue;
        };
        if let Some(problem) = command_problem(state, observed, name, &backup.options) {
            all.entry(name.clone())
                .and_modify(|own| own.backup_problem = Some(problem));
            continue;
        }
        for (_, copy) in volume
            .into_iter()
            .flat_map(|it| current_copies(observed, it))
        {
            covered.extend(
                Parts::of(state, observed, name, copy.node, backup.options.binds)
                    .copies
                    .into_keys(),
            );
        }
        let mut users = volume.into_iter().flat_map(|volume| volume.users.values());
        let is_anticipated = users.any(|user| user.task == slots::NO_TASK);
        for other in covered {
            match all.get_mut(&other) {
                Some(own) if is_anticipated && other != *name => {
                    own.backup_awaits = Some(name.clone())
                }
                Some(own) => own.backup = Some(backup),
                None => {}
            }
        }
    }
    for set in sets.iter().filter(|set| set.policy.is_some()) {
        let lasting = obstacles(state, observed, set)
            .into_iter()
            .filter(Obstacle::is_configured);
        let problems = Vec::from_iter(lasting.map(|it| it.text(state, set)));
        for name in &set.group.volumes {
            all.entry(name.clone()).and_modify(|own| {
                (own.standby, own.failover_problems) = (set.policy, problems.clone());
            });
        }
    }
    all
}

fn add_uses<'a>(
    state: &'a State,
    observed: &Observed<'a>,
    service: &'a Service,
    sources: impl Iterator<Item = Data<'a>>,
    all: &mut BTreeMap<String, Protection<'a>>,
) {
    for data in sources.filter(|data| data.holds_task()) {
        let mut kinds = state
            .nodes()
            .values()
            .filter_map(|node| node.description.paths.get(&data.name));
        if is_folder(&data.name) && kinds.any(|kind| *kind == PathKind::File) {
            continue;
        }
        let mut copies = observed
            .volumes
            .get(&data.name)
            .into_iter()
            .flat_map(|it| &it.copies);
        // The state has no copies of a global service's folders.
        let is_untracked = is_folder(&data.name) && service.spec.mode.replicas().is_none();
        let exists = copies.any(|copy| copy.state.holds_data())
            || (is_untracked
                && state
                    .tasks_of_service(service.id)
                    .any(|task| task.node.is_some()));
        let (own, mount) = (all.entry(data.name.clone()).or_default(), data.mount);
        own.exists |= exists;
        let path = mount.target.trim_end_matches('/');
        if !own
            .uses
            .iter()
            .any(|it| it.service.id == service.id && it.path == path && !it.is_planned)
        {
            let options = &mount.options;
            own.uses.push(Use {
                service,
                path,
                subpath: options.subpath.as_deref(),
                writes: !mount.read_only,
                is_seeded: matches!(mount.source, MountSource::Volume(_))
                    && !options.no_copy
                    && options.subpath.is_none()
                    && options.driver_opts.is_empty()
                    && !mount.has_plugin(),
                is_planned: false,
                without_copy: without_copy(state, observed, service, &data),
            });
        }
    }
}

fn add_unnamed<'a>(
    state: &State,
    service: &'a Service,
    paths: BTreeSet<&'a str>,
    all: &mut BTreeMap<String, Protection<'a>>,
) {
    for path in paths {
        let own = Protection {
            uses: vec![Use {
                service,
                path,
                subpath: None,
                writes: true,
                is_seeded: false,
                is_planned: false,
                without_copy: 0,
            }],
            is_unnamed: true,
            exists: has_slot_files(state, service.id)
                || state
                    .tasks_of_service(service.id)
                    .any(|task| task.node.is_some()),
            ..Protection::default()
        };
        all.insert(unnamed_name(&service.spec.name, path), own);
    }
}

fn has_slot_files(state: &State, service: ServiceId) -> bool {
    unnamed::of_service(state, service).next().is_some()
}

/// Returns true if a service has data, or shares a node with a service that may have some. Cheap.
#[must_use]
pub fn may_have_data(state: &State, service: &Service) -> bool {
    let template = &service.spec.template;
    !template.container.mounts.is_empty()
        || template.host_service().is_some()
        || !unnamed::paths(state, service).is_empty()
}
