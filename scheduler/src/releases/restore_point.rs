//! The restore point of a release: the backups that it takes before it changes a task, and that a rollback with data restores.
//!
//! A program may migrate its database over the network, so the point is not limited to the volumes of the changed services. For a
//! volume with an archive, it is a time in that archive.

use crate::volumes::backups::current_copies;
use crate::volumes::{SlotRef, data_files, observe, policies, unnamed_paths};
use api::model::{
    BackupPolicy, Command, Message, Release, ReleaseData, ReleaseResult, RestoreOwner,
    RestoreSource, RollbackStep, ServiceId, Timestamp, VolumePolicy, short_snapshot,
};
use api::state::State;
use api::text::shell_word;
use api::{message, warning};
use std::collections::BTreeSet;

/// The kind of a release, which decides on the volumes in its restore point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// The point has the volumes with `before_release: true`, and those with an archive.
    Change,
    /// A ready-made image changes, so it also has those whose `x-backup` lacks that key.
    NewImage,
    /// It has all volumes with `x-backup`.
    AutomaticUpdate,
}

impl Occasion {
    /// Returns true if the restore point has to include a volume with this policy.
    #[must_use]
    pub fn asks_for(self, backup: &BackupPolicy) -> bool {
        match self {
            Self::Change => backup.before_release,
            Self::NewImage => !backup.skips_releases,
            Self::AutomaticUpdate => true,
        }
    }
}

/// Returns the backups that a release needs. `state` has its services and policies.
#[must_use]
pub fn needed(state: &State, stack: &str, occasion: Occasion) -> Vec<ReleaseData> {
    let may_ask = |policy: &VolumePolicy| {
        policy.is_archived() || policy.backup.iter().any(|backup| occasion.asks_for(backup))
    };
    if !state.all_policies().any(|(_, policy)| may_ask(policy)) {
        return Vec::new();
    }
    let observed = observe(state);
    let mut data = Vec::new();
    for (name, policy) in policies(state) {
        let mut users = observed.demand.services(&name).iter();
        let is_mounted = users.any(|user| user.spec.stack.as_deref() == Some(stack));
        let (Some(volume), Some(backup)) = (observed.volumes.get(&name), &policy.backup) else {
            continue;
        };
        if !is_mounted || !may_ask(policy) {
            continue;
        }
        for (copy, _) in current_copies(&observed, volume) {
            let archive = volume
                .backups_of(&copy)
                .and_then(|record| record.archive.as_ref());
            if occasion.asks_for(backup) || archive.is_some_and(|archive| !archive.is_unsuitable) {
                data.push(ReleaseData {
                    volume: name.clone(),
                    copy,
                    repository: backup.repository.clone(),
                    ..ReleaseData::default()
                });
            }
        }
    }
    data
}

/// Returns the release whose restore point has the data of `target`: the first later one that has saved any, and reached the services.
///
/// If that release has left no trace, `target` has run on, perhaps for weeks. The next point then has its data, with those writes.
#[must_use]
pub fn after<'a>(state: &'a State, target: &Release) -> Option<&'a Release> {
    let later = state.applied_releases(&target.stack).rev();
    let mut point = None;
    for release in later.filter(|release| release.number > target.number) {
        if has_usable_point(release) {
            point = Some(release);
        }
        if point.is_some() && !has_left_no_trace(release, target) {
            break;
        }
    }
    point
}

/// Returns true if a failed release has run no migration, and `target` has worked again after it.
fn has_left_no_trace(release: &Release, target: &Release) -> bool {
    let has_returned = release.rollback.as_ref().is_some_and(|rollback| {
        rollback.to == target.number
            && rollback.step == RollbackStep::Done
            && rollback.is_whole()
            && rollback.problem.is_empty()
            && rollback.migrations.is_empty()
    });
    let checks = &release.watch.checks;
    has_returned && !checks.is_empty() && checks.iter().all(|check| check.after.works())
}

fn has_usable_point(release: &Release) -> bool {
    let saved = release.restore_point().count();
    // A rollback goes on if one of its backups fails. If the rollback fails too, the next release saves all of that data.
    let is_superseded = release.is_failed_rollback_of_code() && saved < release.data.len();
    saved > 0 && !is_superseded
}

/// Returns the volumes and folders that the services of a release write.
#[must_use]
pub fn written_by(release: &Release) -> BTreeSet<String> {
    let slots = release.services.iter().flat_map(|spec| {
        (1..=spec.mode.replicas().unwrap_or(1).max(1))
            .map(|number| SlotRef::of_spec(ServiceId(0), spec, number))
    });
    slots
        .flat_map(SlotRef::data)
        .filter(|data| !data.mount.read_only)
        .map(|data| data.name)
        .collect()
}

/// Returns true if a stack's next restore point follows a failed release, and an earlier one has the data of the last that worked.
#[must_use]
pub fn is_retry(state: &State, stack: &str, now: Timestamp) -> bool {
    let works = |it: &&Release| it.result == ReleaseResult::Succeeded;
    let last = state.applied_releases(stack).next();
    let is_closing = last
        .and_then(|it| super::closed(state, it, now))
        .is_some_and(|it| works(&&it));
    let worked = state.applied_releases(stack).find(works);
    !is_closing && worked.is_some_and(|it| after(state, it).is_some())
}

/// Returns where the data of a release is, if a later rollback has replaced it with older data.
#[must_use]
pub fn replaced(state: &State, target: &Release) -> Option<String> {
    let later = (state.releases(&target.stack).map(|it| it.content))
        .filter(|it| it.number > target.number && it.data.iter().any(|it| it.restored.is_some()));
    let (rollback, older) = (later.filter_map(|it| Some((it, it.restores?))))
        .take_while(|it| it.1 != target.number)
        .find(|it| it.1 < target.number)?;
    // A user who has restored a volume since has chosen its data.
    let is_chosen = |data: &&ReleaseData| {
        let volume = state.volumes().get(data.volume.as_str());
        volume.is_some_and(|it| {
            it.last_restore
                .iter()
                .any(|restore| restore.owner() == RestoreOwner::Itself)
        })
    };
    let places = (rollback.data.iter().filter(|it| !is_chosen(it)))
        .filter_map(|it| Some(format!("{}: {}", it.volume, it.restored.as_ref()?)));
    let places = Some(Vec::from_iter(places)).filter(|it| !it.is_empty())?;
    Some(format!(
        "release {} has returned the data to release {older}, so the volumes lack what was written since. {}",
        rollback.number,
        places.join(". ")
    ))
}

/// Returns the backups that have the data of a release.
///
/// # Errors
/// If there is none, or one can't be restored.
pub fn of_rollback(state: &State, target: &Release) -> Result<Vec<ReleaseData>, Message> {
    let (stack, number) = (&target.stack, target.number);
    let point = after(state, target);
    let end = point.map_or(u32::MAX, |it| it.number);
    let between =
        (state.applied_releases(stack)).filter(|it| (number + 1..end).contains(&it.number));
    let between = Vec::from_iter(between);
    if let Some(text) =
        replaced(state, target).filter(|_| between.iter().any(|it| it.returns_data()))
    {
        return Err(message!(
            "no backup has the data of release {number}: {text}";
            "to return only the code: {command}" => stack_rollback_to(number.into(), stack)
        ));
    }
    let Some(point) = point else {
        let (why, name) = match needed(state, stack, Occasion::Change).first() {
            Some(it) => ("", shell_word(&it.volume).to_string()),
            None => (
                ", which needs before_release: true in x-backup",
                "VOLUME".into(),
            ),
        };
        return Err(message!(
            "no release after {number} has taken a backup{why}";
            "roll back without --data, and choose a snapshot: {command}" => volume_snapshots(Some(&name))
        ));
    };
    let changes = |it: &&Release| {
        it.returns_data()
            || it
                .services
                .iter()
                .any(|own| !target.has(&own.name, &own.template))
    };
    let unsaved = between
        .into_iter()
        .filter(|release| !release.is_failed_rollback_of_code())
        .filter(|release| !has_left_no_trace(release, target))
        .rfind(changes);
    for backup in point.restore_point() {
        let name = shell_word(&backup.volume);
        if let Some(other) = unsaved {
            return Err(message!(
                "release {} has changed a service without a backup, so no backup before a release has the data of release {number}",
                other.number;
                "roll back without --data, and choose a snapshot: {command}" => volume_snapshots(Some(&name))
            ));
        }
        if backup.kind() == RestoreSource::Dump
            && crate::volumes::rehearsals::load_options(state, &backup.volume).is_none()
        {
            return Err(dump_cure(state, target, backup));
        }
        if !backup.copy.is_empty() {
            return Err(message!(
                "volume {name} has several copies";
                "roll back without --data, and restore each: {command}" => volume_snapshots(Some(&name))
            ));
        }
    }
    Ok(point.restore_point().cloned().collect())
}

/// Returns the refusal of a rollback to a dump, with the steps that do the same by hand. No program may meet the empty database.
fn dump_cure(state: &State, target: &Release, backup: &ReleaseData) -> Message {
    let (name, snapshot) = (&backup.volume, short_snapshot(&backup.snapshot));
    let users = observe(state).demand.services(&backup.volume).to_vec();
    let users = Vec::from_iter(users.iter().map(|it| it.spec.name.as_str()));
    let reaching = super::reaching_data(state, &target.stack, std::slice::from_ref(backup));
    let (mut stop, mut start) = (Vec::new(), Vec::new());
    for spec in reaching
        .iter()
        .filter_map(|it| Some(&state.service_by_name(it)?.spec))
    {
        if let Some(replicas) = spec.mode.replicas().filter(|_| !spec.job) {
            stop.push(format!("{}=0", spec.name));
            let is_client = !users.contains(&&*spec.name) && target.service(&spec.name).is_some();
            start.extend(is_client.then(|| format!("{}={replicas}", spec.name)));
        }
    }
    let go_back = Command::volume_dump_to_file(snapshot, name)
        .then(Command::service_scale_all(stop))
        .then(Command::volume_backup(name))
        .then(Command::service_rm_all(Vec::from_iter(
            users.iter().map(ToString::to_string),
        )))
        .then(Command::volume_rm(None, name))
        .then(Command::stack_rollback_to(
            target.number.into(),
            &target.stack,
        ));
    let mut load = Command::exec_with_dump(users.first().unwrap_or(&"SERVICE"));
    if !start.is_empty() {
        load = load.then(Command::service_scale_all(start));
    }
    message!(
        "the backup of {name} is a dump, and its x-backup has no load command, so nothing was changed. The following steps \
         take the site down, and go back to the time of the dump.";
        "Get the dump, back up the present files, and go back with an empty volume: {command}." => go_back;
        "Then load the dump, with the database's client in place of CLIENT: {command}" => load
    )
}

/// Returns the volumes and folders that a stack writes before or after a rollback, and that these backups leave as they are.
#[must_use]
pub fn kept(states: [&State; 2], stack: &str, data: &[ReleaseData]) -> Vec<String> {
    let mut names = BTreeSet::new();
    let services = |state| std::iter::repeat(state).zip(State::services_of_stack(state, stack));
    for (state, service) in states.into_iter().flat_map(services) {
        for slot in 1..=service.spec.mode.replicas().unwrap_or(1).max(1) {
            let written = SlotRef::new(service, slot)
                .data()
                .filter(|it| !it.mount.read_only);
            names.extend(written.map(|it| it.name));
        }
        let files = data_files::written(state, &service.spec.template);
        names.extend(files.into_iter().map(|file| file.name));
        let mut tasks = state.tasks_of_service(service.id);
        if tasks.any(|task| unnamed_paths(state, task).next().is_some()) {
            names.insert(format!("the anonymous volumes of {}", service.spec.name));
        }
    }
    names.retain(|name| data.iter().all(|it| it.volume != *name));
    Vec::from_iter(names)
}

/// Returns a remark for each volume of a rollback that has a newer backup.
#[must_use]
pub fn newer_backups(state: &State, stack: &str, data: &[ReleaseData]) -> Vec<Message> {
    let newer = |own: &ReleaseData| {
        let deploys = state
            .applied_releases(stack)
            .filter(|it| it.restores.is_none());
        let mut all = deploys.flat_map(|it| it.restore_point().map(|data| (it.number, data)));
        let (number, newest) = all.find(|it| {
            it.1.volume == own.volume
                && it.1.kind() != RestoreSource::PointInTime
                && it.1.taken_at > own.taken_at
        })?;
        Some(warning!(
            "{} has a newer backup from before release {number}, snapshot {}. If no release has changed its format until then, roll \
             back without --data and restore that one",
            own.volume,
            short_snapshot(&newest.snapshot)
        ))
    };
    data.iter().filter_map(newer).collect()
}
