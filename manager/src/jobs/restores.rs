//! The steps of restores that need a node: the download and the switch.

use super::{Cause, Due, Failure, History, Next, Outcome, Rules, Work};
use crate::leader::repositories::{
    Session, able_node, check_archives, check_release, client, find,
};
use crate::leader::{Leader, failed_on};
use crate::lookup;
use api::convert::id_bytes;
use api::model::{
    ClusterVolume, Command, CopyId, LEVEL_0_5, Node, RestoreStep, StackClone, Timestamp,
    VolumeRestore, data_title, is_folder, unnamed_slot,
};
use api::proto::{FillRequest, RepositoryReport, RestoredCopy, SwitchRequest};
use api::state::{Event, Op, State, Stored};
use api::text::printable;
use scheduler::volumes::{archives, observe, put, rehearsals::backup_options, restores};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Status;

/// Time after the first error at which a download is given up. Long enough for a reboot.
const PATIENCE_MS: u64 = 300_000;
/// Duration of a download after which its error counts as the first one again.
const RECOVERY_MS: u64 = 60_000;
/// Maximum number of such recoveries, so that an error that always comes late ends the restore too.
const RECOVERIES_MAX: u32 = 10;
/// Time for which the state keeps the result, for the command that follows the restore.
const RESULT_TIME: Duration = Duration::from_secs(120);
const RETRY_MS: u64 = 1_000;

/// Last report and last error of a restore.
#[derive(Clone, Default)]
pub(crate) struct RestoreProgress {
    pub report: RepositoryReport,
    /// A report with bytes clears it.
    pub trouble: String,
}

/// A step of a restore. That of an ended one removes its result from the state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub CopyId, pub RestoreStep);

/// Names of replaced data, by its volume.
pub type Kept = BTreeMap<String, String>;

/// A restore and its new copies.
type Restore = (VolumeRestore, Vec<RestoredCopy>);

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let volumes = || state.volumes().values();
        let held = volumes().filter_map(|it| Some(restores::failed_without_data(it)?.id));
        // The result leads a slot's next task to its restored anonymous volume, however late that task comes.
        let anonymous = volumes().filter(|volume| unnamed_slot(&volume.name).is_some());
        let untaken = anonymous.filter_map(|volume| {
            let last = volume.last_restore.as_ref()?;
            (last.step == RestoreStep::Done && volume.copy_on(last.to).is_some()).then_some(last.id)
        });
        let held = BTreeSet::from_iter(held.chain(untaken));
        // A scheduling pass ends the step `Stopping`, and the wait of a rollback's files.
        let all = volumes().flat_map(|it| &it.last_restore);
        let all = all.filter(|it| !(it.is_filled && it.step == RestoreStep::Filling));
        let due = all.filter(|it| it.step != RestoreStep::Stopping && !held.contains(&it.id));
        Due::new(BTreeSet::from_iter(due.map(|it| Self(it.id, it.step))))
    }

    fn after(&self, outcome: &Outcome, history: &mut History, now_ms: u64) -> Next {
        let Err(failure) = outcome else {
            return Next::Done;
        };
        let is_long = now_ms.saturating_sub(history.began_ms) > RECOVERY_MS;
        if failure.has_progressed && is_long && history.recoveries < RECOVERIES_MAX {
            history.forgive();
        }
        // A switch may have replaced files, so only its node can say that it is hopeless.
        let is_late = history.fail(now_ms) > PATIENCE_MS && self.1 == RestoreStep::Filling;
        match is_late
            || failure.cause == Cause::Refused
            || (failure.cause, self.1) == (Cause::NoRoom, RestoreStep::Filling)
        {
            true => Next::Undo,
            false => Next::Repeat(RETRY_MS),
        }
    }

    fn undo(&self, state: &State, reason: &str) -> Vec<Op> {
        let undone = restores::enter(&observe(state), self.0, RestoreStep::Undone, reason);
        undone.into_iter().map(put).collect()
    }
}

impl Job {
    /// Returns the transaction after a successful attempt. `kept` has the new names of the data that a switch has replaced.
    #[must_use]
    pub fn complete(&self, state: &State, now: Timestamp, kept: &Kept) -> Vec<Op> {
        let (&Self(id, step), observed) = (self, observe(state));
        let mut all = restores::volumes_of(observed.volumes.values(), id).peekable();
        let node = all.peek().and_then(|(_, it)| state.nodes().get(&it.to));
        let changed = match (step, node) {
            (RestoreStep::Filling, _) => restores::filled(&observed, id),
            (RestoreStep::Switching, None) => Vec::new(),
            (RestoreStep::Switching, Some(node)) => {
                restores::finish(&observed, (id, node), now, |volume, restore| {
                    former_data(volume, restore, node, kept.get(&volume.name))
                })
            }
            // The node deletes unused files by itself.
            _ => Vec::from_iter(all.map(|(volume, _)| ClusterVolume {
                last_restore: None,
                ..volume.clone()
            })),
        };
        changed.into_iter().map(put).collect()
    }

    /// Returns the transaction that stores the error of a switch: the services are down, so `status` needs the cause.
    #[must_use]
    pub fn note_failure(&self, state: &State, failure: &Failure) -> Vec<Op> {
        #[cfg(feature = "sabotage")]
        if api::sabotage::has(api::sabotage::Bug::FailedSwitchIsSilent) {
            return Vec::new();
        }
        let noted = restores::note_failed_switch(&observe(state), self.0, &failure.text);
        noted.into_iter().map(put).collect()
    }
}

/// Returns the sentence that says where a restore has left a volume's data.
fn former_data(
    volume: &ClusterVolume,
    restore: &VolumeRestore,
    node: &Node,
    kept: Option<&String>,
) -> String {
    let kept = kept.map(|name| printable(name));
    let here = (kept.as_ref())
        .map(|name| format!("as {} on node {}", data_title(name), lookup::name(node)));
    let former = restore.from.filter(|from| *from != node.id);
    let former = former.and_then(|from| volume.copy_on(from));
    let there = former.map(|copy| format!("on node {}, if it still has it", copy.hostname));
    let places = Vec::from_iter(here.into_iter().chain(there)).join(", and ");
    if places.is_empty() {
        return places;
    }
    let cure = kept.filter(|name| {
        // A folder behind a symbolic link is set aside under its real path.
        !is_folder(name)
            || (api::model::aside_origin(name) == Some(&volume.name)
                && node.description.feature_level() >= api::model::LEVEL_0_6)
    });
    let cure = cure.map(|name| format!(" {} puts it back.", Command::volume_restore(None, &name)));
    let (title, cure) = (data_title(&volume.name), cure.unwrap_or_default());
    format!("The former data of {title} is kept {places}.{cure}")
}

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Volume(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let Self(id, step) = *self;
        let restore = read(&state, id, step).ok_or_else(Failure::outdated)?;
        drop(state);
        let result = match step {
            RestoreStep::Filling => fill(leader, restore).await.map(|()| Kept::new()),
            RestoreStep::Switching => switch(leader, restore).await,
            _ => {
                tokio::time::sleep(RESULT_TIME).await;
                Ok(Kept::new())
            }
        };
        let mut failure = match result {
            Ok(kept) => {
                let stored = leader.commit(|state, now| self.complete(state, now, &kept));
                return stored.await.map_err(Failure::passing);
            }
            Err(failure) => failure,
        };
        failure.text = failure.text.printable(1_000);
        if step == RestoreStep::Switching && failure.cause != Cause::Refused {
            // The next attempt stores it if this one can't.
            (leader
                .commit(|state, _| self.note_failure(state, &failure))
                .await)
                .ok();
        }
        leader.restores.update(id, |progress| {
            failure.has_progressed = progress.trouble.is_empty();
            progress.trouble = failure.text.to_string();
        });
        Err(failure)
    }
}

/// Returns a restore if it is in this step.
fn read(state: &State, id: CopyId, step: RestoreStep) -> Option<Restore> {
    let all = || restores::volumes_of(state.volumes().values().map(AsRef::as_ref), id);
    let copies = all().map(|(volume, restore)| RestoredCopy {
        name: volume.name.clone(),
        source: restore.source.clone(),
        id: id_bytes(restore.copy.0),
        until: restore.replays.then_some(restore.taken_at.0),
    });
    let (_, first) = all().next().filter(|(_, it)| it.step == step)?;
    Some((first.clone(), copies.collect()))
}

/// Returns the stack's copy that a restore fills.
fn clone_of<'a>(state: &'a State, restore: &VolumeRestore) -> Option<Stored<'a, StackClone>> {
    state.records::<StackClone>().find(|stored| {
        stored
            .content
            .volumes
            .iter()
            .any(|volume| volume.copy == Some(restore.copy))
    })
}

async fn fill(leader: &Leader, (restore, copies): Restore) -> Outcome {
    let (id, replays) = (restore.id, copies.iter().any(|copy| copy.until.is_some()));
    let mut session = match restore.snapshot.is_empty() {
        true => Session::without_repository(leader, restore.to)?,
        false => {
            let repository = leader.local.handle.read(|it| find(it, &restore.repository));
            Session::on(leader, &*repository?, restore.to).await?
        }
    };
    let state = leader.read_own(State::clone);
    let clone = clone_of(&state, &restore);
    let pauses = copies
        .iter()
        .filter_map(|copy| backup_options(&state, &copy.source));
    let max_pause_ms = pauses
        .filter(|options| !options.stop)
        .filter_map(|options| options.max_pause_ms)
        .max();
    let mut loader = None;
    if let Some(only) = copies.first().filter(|_| restore.loads) {
        if session.node.description.level < LEVEL_0_5 {
            return Err(Failure::new(
                Cause::Refused,
                api::message!("node {} runs a version that can't load a dump", lookup::name(&session.node); "upgrade clusterd there"),
            ));
        }
        let (described, spec) =
            super::dump_loader::describe(&state, &only.name, &restore, clone.as_ref())?;
        let container = &spec.template.container;
        // The node reports an image that it lacks.
        let _ = super::spares::pull_image(
            leader,
            &session.node,
            container,
            (container.pull_policy, spec.registry_auth.as_ref()),
        )
        .await;
        loader = Some(described);
    }
    let request = FillRequest {
        loader,
        max_pause_ms,
        clone_id: clone
            .as_ref()
            .map(|clone| clone.content.id.to_string())
            .unwrap_or_default(),
        images: replay_images(leader, &session.node, &copies).await?,
        access: session.access.take(),
        snapshot: restore.snapshot.clone(),
        copies,
    };
    let call = session.client.fill(request).await;
    let show = |report: RepositoryReport| {
        leader.restores.update(id, |progress| {
            if report.bytes > 0 {
                progress.trouble.clear();
            }
            progress.report = report;
        });
    };
    let filled = session.follow(call, show).await;
    // The restore may have found a gap in an archive that still grows.
    if filled.is_err() && replays {
        super::archives::refresh(leader, "").await;
    }
    let filled = filled.map_err(Failure::from);
    // Only this failure is a fault of the backup. The stored restore doesn't keep the cause.
    if let Some((clone, failure)) = clone.zip(
        filled
            .as_ref()
            .err()
            .filter(|failure| failure.cause == Cause::Refused),
    ) {
        let verb = if restore.snapshot.is_empty() {
            "copied"
        } else {
            "restored"
        };
        let text = failure
            .text
            .clone()
            .after(format_args!(
                "{} can't be {verb}: ",
                data_title(&restore.source)
            ))
            .printable(1_000);
        leader
            .update_record(clone.name, |_, own: &mut StackClone, _| {
                own.failure.clone_from(&text)
            })
            .await
            .map_err(Failure::passing)?;
    }
    filled?;
    (leader.restores).update(id, |progress| *progress = RestoreProgress::default());
    Ok(())
}

/// Gives a node the present images of the databases whose log it replays, since they may need a login. Returns their names.
async fn replay_images(
    leader: &Leader,
    node: &Node,
    copies: &[RestoredCopy],
) -> Result<Vec<String>, Failure> {
    let (state, mut images, mut specs) = (
        leader.local.handle.read(State::clone),
        Vec::new(),
        Vec::new(),
    );
    for copy in copies.iter().filter(|copy| copy.until.is_some()) {
        check_archives(&state, [node.id])?;
        let observed = observe(&state);
        images.extend(archives::images(&state, &observed, &copy.source));
        specs.extend(
            archives::services(&observed, &copy.source)
                .into_iter()
                .map(|service| state.working_spec(service)),
        );
    }
    for spec in specs {
        let (container, login) = (&spec.template.container, spec.registry_auth.as_ref());
        // The node reports an image that it needs and can't get.
        let _ = super::spares::pull_image(leader, node, container, (container.pull_policy, login))
            .await;
    }
    Ok(images)
}

async fn switch(leader: &Leader, (restore, copies): Restore) -> Result<Kept, Failure> {
    let node = leader.local.handle.read(|it| able_node(it, restore.to));
    let node = node.map_err(Failure::passing)?;
    let request = SwitchRequest {
        snapshot: restore.snapshot,
        copies: copies.clone(),
        undo: false,
    };
    let switched = client(leader, &node).switch(request).await;
    let kept = switched.map_err(failed_on(&node))?.into_inner().kept;
    // With an earlier report, the new copies would count as missing. They become present with a later one in any case.
    leader
        .wait_for_report(node.id, |known| {
            let mut volumes = copies.iter().filter(|copy| !is_folder(&copy.name));
            volumes.all(|copy| {
                let report = known.volume_reports.get(&copy.name);
                report.is_some_and(|report| id_bytes(report.id.0) == copy.id)
            })
        })
        .await;
    Ok(kept.into_iter().collect())
}

/// Lets the node take an incomplete switch back.
pub(crate) async fn undo_switch(leader: &Leader, id: CopyId) -> Result<(), Status> {
    let found = leader
        .read(|state| read(state, id, RestoreStep::Switching))
        .await?;
    let (restore, copies) =
        found.ok_or_else(|| Status::aborted("the restore has left this step"))?;
    (leader.local.handle).read(|state| check_release(state, restore.to))?;
    let mut session = Session::without_repository(leader, restore.to)?;
    let request = SwitchRequest {
        snapshot: restore.snapshot,
        copies: copies.clone(),
        undo: true,
    };
    (session.client.switch(request).await).map_err(failed_on(&session.node))?;
    // With an earlier report, the standbys would count as those of other data.
    leader
        .wait_for_report(restore.to, |known| {
            let mut reports = copies
                .iter()
                .filter_map(|it| Some((it, known.volume_reports.get(&it.name)?)));
            reports.all(|(copy, report)| id_bytes(report.id.0) != copy.id)
        })
        .await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use Cause::{Gone, Other, Refused};
    use RestoreStep::{Filling, Switching};

    /// Returns the number of failed attempts of this length after which the restore is undone.
    fn attempts(step: RestoreStep, failure: &Failure, length_ms: u64) -> Option<u64> {
        let (job, history) = (Job(CopyId(1), step), &mut History::default());
        (1..1_000).find(|number| {
            history.began_ms = (number - 1) * length_ms;
            job.after(&Err(failure.clone()), history, number * length_ms) == Next::Undo
        })
    }

    #[test]
    fn a_download_is_given_up_in_time_and_a_switch_only_after_a_refusal() {
        for (step, cause, has_progressed, length_ms, expected) in [
            (Filling, Refused, false, 1, Some(1)),
            (Filling, Gone, false, 100_000, Some(5)),
            (Filling, Other, true, 50_000, Some(8)),
            (Filling, Other, true, 100_000, Some(14)),
            (Switching, Refused, false, 1, Some(1)),
            (Switching, Gone, false, 100_000, None),
        ] {
            let failure = Failure {
                has_progressed,
                ..Failure::new(cause, "")
            };
            assert_eq!(attempts(step, &failure, length_ms), expected, "{failure:?}");
        }
    }
}
