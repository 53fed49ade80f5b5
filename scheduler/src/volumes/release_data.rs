//! The backups that a release takes before its tasks start, and the restores that a rollback with data waits for.
//!
//! Both hold up each service of the release that has no task with its configuration yet. Its earlier tasks run on meanwhile.
//! So new code never meets data without a backup, and old code never meets the new data.

use super::backups::{current_copies, writers};
use super::{observe, policies_of_stack};
use api::model::{Reason, Release, ReleaseData, RestoreStep, Service, TaskState, short_snapshot};
use api::state::State;
use api::text::shell_word;

/// Returns true if a service needs tasks, and none has started with its configuration.
fn is_unstarted(state: &State, service: &Service) -> bool {
    let mut tasks = state.tasks_of_service(service.id);
    // An ended task with the same configuration may be from before a rollback.
    let has_started = tasks.any(|it| {
        let is_current = it.template_revision == service.template_revision
            || (it.is_running() && state.is_current(service, it));
        is_current && it.node.is_some() && it.desired != TaskState::Ready
    });
    !has_started && service.spec.schedule.is_none() && service.spec.mode.replicas() != Some(0)
}

/// Returns the backups that a deploy needs. `state` has its services and policies.
#[must_use]
pub fn of_deploy(state: &State, stack: &str) -> Vec<ReleaseData> {
    let policies = state
        .stacks()
        .get(stack)
        .map(|it| policies_of_stack(state, it))
        .unwrap_or_default();
    let observed = std::cell::LazyCell::new(|| observe(state));
    let migrates = || {
        state
            .services_of_stack(stack)
            .any(|it| state.is_awaited_job(it) && is_unstarted(state, it))
    };
    let mut data = Vec::new();
    for (name, policy) in &policies {
        let backup = policy.backup.as_ref().filter(|it| it.before_release);
        let Some((backup, volume)) = backup.and_then(|it| Some((it, observed.volumes.get(name)?)))
        else {
            continue;
        };
        let changes =
            |it: &&Service| it.spec.stack.as_deref() == Some(stack) && is_unstarted(state, it);
        if migrates() || writers(&observed, name).iter().any(changes) {
            data.extend(
                current_copies(&observed, volume)
                    .into_iter()
                    .map(|(copy, _)| ReleaseData {
                        volume: name.clone(),
                        copy,
                        repository: backup.repository.clone(),
                        ..ReleaseData::default()
                    }),
            );
        }
    }
    data
}

/// Returns the backups that have the data of a release: the first one of each copy that a later release has taken.
///
/// # Errors
/// If there is none, or one can't be restored.
pub fn of_rollback(state: &State, target: &Release) -> Result<Vec<ReleaseData>, String> {
    let later = state.releases(&target.stack).rev().map(|it| it.content);
    let later = later.filter(|it| it.number > target.number && it.restores.is_none());
    let mut data: Vec<ReleaseData> = Vec::new();
    for backup in later
        .flat_map(|it| &it.data)
        .filter(|it| !it.snapshot.is_empty())
    {
        if data
            .iter()
            .any(|it| (&it.volume, &it.copy) == (&backup.volume, &backup.copy))
        {
            continue;
        }
        let (name, snapshot) = (shell_word(&backup.volume), short_snapshot(&backup.snapshot));
        if backup.is_dump {
            return Err(format!(
                "the backup of {name} is a dump, which only the database's client can load; roll back without --data, and get the dump with `clusterctl volume dump --snapshot {snapshot} {name} > dump`"
            ));
        }
        if !backup.copy.is_empty() {
            return Err(format!(
                "volume {name} has several copies; roll back without --data, and restore each: `clusterctl volume snapshots {name}`"
            ));
        }
        let last = state
            .volumes()
            .get(backup.volume.as_str())
            .and_then(|it| it.last_restore.as_ref());
        data.push(ReleaseData {
            earlier_restore: last.map(|it| it.id),
            ..backup.clone()
        });
    }
    match data.is_empty() {
        true => Err(format!(
            "no release after {} has taken a backup, which needs before_release: true in x-backup; roll back without --data, and choose a snapshot: `clusterctl volume snapshots VOLUME`",
            target.number
        )),
        false => Ok(data),
    }
}

/// Returns the release that holds up a service, with the backup or restore that is missing. A failed backup comes first.
pub(crate) fn awaited<'a>(
    state: &'a State,
    service: &Service,
) -> Option<(&'a Release, &'a ReleaseData)> {
    let release = state
        .releases(service.spec.stack.as_deref()?)
        .next()?
        .content;
    let is_missing = |data: &&ReleaseData| match release.restores {
        None => data.snapshot.is_empty(),
        Some(_) => {
            let last = state
                .volumes()
                .get(data.volume.as_str())
                .and_then(|it| it.last_restore.as_ref());
            last.is_none_or(|it| {
                it.step != RestoreStep::Done || Some(it.id) == data.earlier_restore
            })
        }
    };
    let missing = release
        .data
        .iter()
        .filter(is_missing)
        .min_by_key(|it| it.failure.is_empty())?;
    let is_held =
        release.has(&service.spec.name, &service.spec.template) && is_unstarted(state, service);
    is_held.then_some((release, missing))
}

/// Returns the failure of the backup that a service waits for.
pub(crate) fn failure(state: &State, service: &Service) -> Option<String> {
    let (_, data) = awaited(state, service).filter(|(_, it)| !it.failure.is_empty())?;
    Some(format!(
        "the backup of {} before the release has failed ({}); to release without a backup, remove before_release from its x-backup",
        data.volume, data.failure
    ))
}

/// Returns the message of a task that waits for a backup or a restore.
pub(crate) fn message(state: &State, service: &Service) -> Option<String> {
    let (release, data) = awaited(state, service)?;
    let (name, is_restoring) = (
        &data.volume,
        state
            .volumes()
            .get(data.volume.as_str())
            .is_some_and(|it| it.restoring().is_some()),
    );
    Some(match release.restores {
        None => failure(state, service)
            .unwrap_or_else(|| format!("{} backup of {name}", Reason::AwaitsData)),
        Some(_) if is_restoring => format!("{} restore of {name}", Reason::AwaitsData),
        Some(_) => format!(
            "{} restore of {name}; if none runs, start it with `clusterctl volume restore --from {} --snapshot {} {}`",
            Reason::AwaitsData,
            data.repository,
            short_snapshot(&data.snapshot),
            shell_word(name)
        ),
    })
}
