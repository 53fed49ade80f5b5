//! Decides which tasks get the traffic during a release. No visitor reaches a version before it has passed.
//!
//! The members of a release's [`ReleaseGroup`] start beside their old versions:
//!
//! ```text
//! trial ── the judge's probes pass ──► promoted ── success ──► the old tasks stop
//!   │                                     │ failure
//!   │ failure                             ▼
//!   └──────────────────────────────► the old tasks serve, and the rollback stops the new ones
//! ```
//!
//! Any other new task is *held* if it has pages: requests wait for it until these have passed. See `held.rs`.
//!
//! The release says what should be, and each task has its [`Traffic`]. `changes.rs` removes the difference.

mod changes;
mod held;

pub(crate) use changes::changes;
pub(crate) use held::leads_to_earlier_version;
pub use held::{Page, awaited_pages, awaits_back_end, has_worked};

use api::model::{Release, ReleaseGroup, ReleaseResult, Service, Task, Timestamp, Traffic};
use api::state::State;

/// Longest time beyond `monitor` for which a slow worker keeps the old tasks running.
const OVERTIME_MS: u64 = 60_000;

/// The stage of a service that runs in two versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The old tasks serve, and the new ones are candidates.
    Trial,
    /// The new tasks serve. The old ones run on for a rollback, at most until this time.
    Promoted { old_tasks_until: Timestamp },
    /// The release has failed after its promotion, or a user is rolling it back, so the old tasks serve again.
    Demoted,
}

/// Returns the stage of a member of a group. `None` for any other service, and for a member that has no old task left to protect.
#[must_use]
pub fn stage(state: &State, service: &Service) -> Option<Stage> {
    service.update.as_ref()?;
    let (release, group) = undecided_group(state, service)?;
    if !group.members.contains(&service.spec.name) {
        return None;
    }
    let stage = match (group.promoted_at, &release.rollback) {
        (None, _) => Stage::Trial,
        (Some(_), _) if is_being_left(state, release) => Stage::Demoted,
        (Some(at), None) if release.is_open() => Stage::Promoted {
            old_tasks_until: at
                .plus_ms(service.spec.update.monitor_ms)
                .plus_ms(OVERTIME_MS),
        },
        (Some(_), Some(rollback)) if !rollback.keeps_site() => Stage::Demoted,
        (Some(_), _) => return None,
    };
    let has_old_task = state.tasks_of_service(service.id).any(|task| {
        let is_old_side = task.traffic == Traffic::Admitted
            || (task.traffic == Traffic::Retired && stage != Stage::Trial);
        is_old_side && state.is_ready(task) && !state.is_current(service, task)
    });
    has_old_task.then_some(stage)
}

/// Returns the group whose promotion a service's new tasks wait for.
#[must_use]
pub fn awaited_group<'a>(state: &'a State, service: &Service) -> Option<&'a ReleaseGroup> {
    let (_, group) = undecided_group(state, service)?;
    (group.promoted_at.is_none() && group.deferred.contains(&service.spec.name)).then_some(group)
}

/// Returns the release that has given a service its configuration, with its group, until it succeeds, is replaced or is rolled back.
fn undecided_group<'a>(
    state: &'a State,
    service: &Service,
) -> Option<(&'a Release, &'a ReleaseGroup)> {
    let release = running_release(state, service)?;
    let group = release.watch.group.as_ref()?;
    let is_undecided = matches!(
        release.result,
        ReleaseResult::Deploying | ReleaseResult::Failed
    ) && release.returned().is_none();
    ((is_undecided || is_being_left(state, release))
        && release.has(&service.spec.name, &service.spec.template))
    .then_some((release, group))
}

/// Returns true while a user's rollback of the running release prepares, and will keep the data.
///
/// Its backup may take minutes. The old tasks serve meanwhile, whatever the verdict on the running release is.
pub(crate) fn is_being_left(state: &State, running: &Release) -> bool {
    let Some(newest) = state.releases(&running.stack).next() else {
        return false;
    };
    let newest = newest.content;
    newest.restores.is_some() && !newest.returns_data() && newest.is_open() && !newest.is_applied()
}

fn running_release<'a>(state: &'a State, service: &Service) -> Option<&'a Release> {
    state
        .applied_releases(service.spec.stack.as_deref()?)
        .next()
}

/// Returns true while a release, or its automatic rollback, must not run two versions of a service, because they don't fit in memory.
pub(crate) fn lacks_memory(state: &State, service: &Service) -> bool {
    running_release(state, service).is_some_and(|release| {
        release.watch.lacks_memory && (release.is_open() || release.is_returning())
    })
}

/// Returns the traffic of a new task that has its service's current configuration.
pub(crate) fn of_new_task(state: &State, service: &Service) -> Traffic {
    match stage(state, service) {
        Some(Stage::Trial | Stage::Demoted) => Traffic::Candidate,
        _ if awaited_pages(state, service).is_empty() => Traffic::Admitted,
        _ => Traffic::Held,
    }
}

/// Returns true if an earlier task doesn't delay the verdict on its service's update, because it runs on by design.
pub(crate) fn may_linger(stage: Option<Stage>, earlier: &Task) -> bool {
    stage == Some(Stage::Trial) || earlier.traffic == Traffic::Retired
}
