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

/// Returns the backups that a deploy needs. `state` has its services and policies, but not yet its release.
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
        // A service without replicas may get some later.
        let is_new = |it: &Service| {
            state
                .releases(stack)
                .next()
                .is_some_and(|last| !last.content.has(&it.spec.name, &it.spec.template))
        };
        let changes = |it: &&Service| {
            it.spec.stack.as_deref() == Some(stack)
                && (is_unstarted(state, it) || (it.spec.mode.replicas() == Some(0) && is_new(it)))
        };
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
    let later =
        Vec::from_iter(later.filter(|it| it.number > target.number && it.restores.is_none()));
    let mut data: Vec<ReleaseData> = Vec::new();
    for (number, backup) in later
        .iter()
        .flat_map(|it| it.data.iter().map(|data| (it.number, data)))
        .filter(|it| !it.1.snapshot.is_empty())
    {
        if data
            .iter()
            .any(|it| (&it.volume, &it.copy) == (&backup.volume, &backup.copy))
        {
            continue;
        }
        let (name, snapshot) = (shell_word(&backup.volume), short_snapshot(&backup.snapshot));
        let writers = || {
            target
                .services
                .iter()
                .filter(|it| it.plain_volumes().any(|it| it == backup.volume))
        };
        let mut between = later
            .iter()
            .filter(|it| it.number < number && it.result == api::model::ReleaseResult::Succeeded);
        if let Some(other) =
            between.find(|it| writers().any(|own| !it.has(&own.name, &own.template)))
        {
            return Err(format!(
                "release {} has changed a service of {name} without a backup, so no backup before a release has the data of release {}; roll back without --data, and choose a snapshot: `clusterctl volume snapshots {name}`",
                other.number, target.number
            ));
        }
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

/// Returns true if a release lacks this backup, or as a rollback its restore.
fn is_missing(state: &State, release: &Release, data: &ReleaseData) -> bool {
    if release.restores.is_none() {
        return data.snapshot.is_empty();
    }
    let last = state
        .volumes()
        .get(data.volume.as_str())
        .and_then(|it| it.last_restore.as_ref());
    last.is_none_or(|it| it.step != RestoreStep::Done || Some(it.id) == data.earlier_restore)
}

/// Returns true if a rollback has restored a service's data, or all of its stack. The version that it has left must not start again.
pub(crate) fn is_restored(state: &State, service: &Service) -> bool {
    let spec = &service.spec;
    let newest = spec
        .stack
        .as_deref()
        .and_then(|it| state.releases(it).next())
        .map(|it| it.content);
    newest
        .filter(|it| {
            it.restores.is_some() && !it.data.is_empty() && it.has(&spec.name, &spec.template)
        })
        .is_some_and(|release| {
            let is_done = |it: &ReleaseData| !is_missing(state, release, it);
            release.data.iter().all(is_done)
                || release
                    .data
                    .iter()
                    .any(|it| is_done(it) && spec.plain_volumes().any(|own| own == it.volume))
        })
}

/// Returns the newest release of a stack if it is a rollback that waits for a restore, and none runs.
#[must_use]
pub fn interrupted<'a>(state: &'a State, stack: &str) -> Option<&'a Release> {
    let release = state.releases(stack).next()?.content;
    let runs = |it: &ReleaseData| {
        state
            .volumes()
            .get(it.volume.as_str())
            .is_some_and(|it| it.restoring().is_some())
    };
    let waits = || {
        state
            .services_of_stack(stack)
            .any(|it| awaited(state, it).is_some())
    };
    (release.restores.is_some() && !release.data.iter().any(runs) && waits()).then_some(release)
}

/// Returns a remark for each volume of a rollback that has a newer backup.
#[must_use]
pub fn newer_backups(state: &State, stack: &str, data: &[ReleaseData]) -> Vec<String> {
    let newer = |own: &ReleaseData| {
        let mut all = state
            .releases(stack)
            .map(|it| it.content)
            .filter(|it| it.restores.is_none())
            .flat_map(|it| it.data.iter().map(|data| (it.number, data)));
        let (number, newest) =
            all.find(|it| it.1.volume == own.volume && it.1.taken_at > own.taken_at)?;
        Some(format!(
            "Warning: {} has a newer backup from before release {number}, snapshot {}. If no release has changed its format until then, roll back without --data and restore that one",
            own.volume,
            short_snapshot(&newest.snapshot)
        ))
    };
    data.iter().filter_map(newer).collect()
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
    let missing = release
        .data
        .iter()
        .filter(|it| is_missing(state, release, it))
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
