//! Takes the backups that a release waits for. The release has their results.

use super::backups::Backup;
use super::{Due, Failure, History, Next, Outcome, Rules, Work, brings_policies};
use crate::leader::Leader;
use crate::leader::repositories::{find, series_suffix};
use crate::refusal::Refusal;
use api::model::{
    BackupKeep, RELEASES_KEPT, RecordKind, Release, ReleaseData, TaskId, Timestamp, release_text,
};
use api::state::{Event, State};
use scheduler::volumes::backups::{current_copies, writers};
use scheduler::volumes::{observe, policies};
use std::time::Duration;

/// Longest wait for the report that a task has ended during a backup.
const END_BOUND: Duration = Duration::from_secs(5);

/// The next backup of the release with this record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Job(String);

fn next(release: &Release) -> Option<&ReleaseData> {
    let may_go_on =
        release.restores.is_none() && release.data.iter().all(|it| it.failure.is_empty());
    release
        .data
        .iter()
        .find(|it| may_go_on && it.snapshot.is_empty())
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let stacks = || state.stacks_with_policies();
        let newest = stacks().filter_map(|stack| state.releases(&stack.name).next());
        Due {
            is_used: stacks().next().is_some(),
            ..Due::new(
                newest
                    .filter(|it| next(it.content).is_some())
                    .map(|it| Self(it.name.to_owned())),
            )
        }
    }

    /// An attempt fails only if the state lacks its result.
    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(outcome.as_ref().map_or(1_000, |()| 0))
    }
}

impl Work for Job {
    fn matters(event: &Event, is_used: bool) -> bool {
        brings_policies(event)
            || (is_used
                && matches!(event, Event::Record(key, ..) if key.kind == RecordKind::Release))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let release = state
            .record::<Release>(&self.0)
            .ok_or_else(Failure::outdated)?;
        let data = next(release.content).ok_or_else(Failure::outdated)?;
        let save = async |is_up: bool| {
            let backup = backup(&state, data, release.meta.created_at, is_up)?;
            let is_dump = backup.request.options.iter().any(|it| !it.dump.is_empty());
            let report = backup.run(leader, None, drop).await?;
            Ok::<_, tonic::Status>((
                report.saved.and_then(|it| it.snapshot).unwrap_or_default(),
                is_dump,
            ))
        };
        let running = running_writers(&state, &data.volume);
        let mut saved = save(!running.is_empty()).await;
        // A service that keeps crashing has a running task now and then, but a command fails in it.
        let have_ended = |state: &State| {
            let mut tasks = running.iter().filter_map(|id| state.tasks().get(id));
            !tasks.any(|it| it.is_running())
        };
        if saved.is_err() && !running.is_empty() && leader.wait_until(END_BOUND, have_ended).await {
            saved = save(false).await;
        }
        let note = |_: &State, release: &mut Release, _| {
            for own in release.data.iter_mut().filter(|it| it.snapshot.is_empty()) {
                match &saved {
                    // One snapshot has all volumes of a service.
                    Ok((snapshot, is_dump))
                        if own == data
                            || (own.repository == data.repository
                                && snapshot.parts.iter().any(|it| {
                                    (&it.name, &it.copy) == (&own.volume, &own.copy)
                                })) =>
                    {
                        (own.snapshot, own.taken_at, own.is_dump) =
                            (release_text(&snapshot.id), Timestamp(snapshot.at), *is_dump);
                    }
                    Err(status) if own == data => {
                        own.failure = release_text(&api::text::inert(status.message()))
                    }
                    _ => {}
                }
            }
        };
        Ok(leader.update_record(&self.0, note).await?)
    }
}

fn running_writers(state: &State, volume: &str) -> Vec<TaskId> {
    let services = writers(&observe(state), volume).into_iter();
    let tasks = services.flat_map(|it| state.tasks_of_service(it.id));
    Vec::from_iter(tasks.filter(|it| it.is_running()).map(|it| it.id))
}

/// Returns the backup for a release of this time. `is_up` means that a task can run the policy's commands.
fn backup(
    state: &State,
    data: &ReleaseData,
    at: Timestamp,
    is_up: bool,
) -> Result<Backup, Refusal> {
    let (observed, name) = (observe(state), data.volume.as_str());
    let mut copies = observed
        .volumes
        .get(name)
        .into_iter()
        .flat_map(|it| current_copies(&observed, it));
    let (_, copy) = copies
        .find(|(copy, _)| *copy == data.copy)
        .ok_or_else(|| Refusal::first("no node has its data"))?;
    let policy = policies(state).get(name).and_then(|it| it.backup.clone());
    let repository = find(state, &data.repository)?;
    let mut options = policy.unwrap_or_default().options;
    // The release may be the cure for a service that is down. Its files are then at rest, and no task could run a command.
    if !is_up {
        (options.before, options.after, options.dump) = Default::default();
    }
    let mut backup = Backup::new(state, &observed, (name, copy.node), repository, options)?;
    // A series of its own, which the policy's `keep` doesn't thin out.
    backup.request.series += &format!("+releases{}", series_suffix(state));
    backup.request.due = Some(at.0);
    backup.request.keep = Some(
        (&BackupKeep {
            last: RELEASES_KEPT as u32,
            ..BackupKeep::default()
        })
            .into(),
    );
    Ok(backup)
}
