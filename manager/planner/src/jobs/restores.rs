//! The rules of the steps of restores.

use super::agenda::History;
use super::failure::{Cause, Failure, Outcome};
use super::{Due, Next, Rules};
use crate::lookup;
use api::model::{
    ClusterVolume, Command, CopyId, Node, RestoreStep, Timestamp, VolumeRestore, data_title,
    is_folder, unnamed_slot,
};
use api::state::{Op, State};
use api::text::printable;
use scheduler::volumes::{observe, put, restores};
use std::collections::{BTreeMap, BTreeSet};

/// Time after the first error at which a download is given up. Long enough for a reboot.
const PATIENCE_MS: u64 = 300_000;
/// Duration of a download after which its error counts as the first one again.
const RECOVERY_MS: u64 = 60_000;
/// Maximum number of such recoveries, so that an error that always comes late ends the restore too.
const RECOVERIES_MAX: u32 = 10;
const RETRY_MS: u64 = 1_000;

/// A step of a restore. That of an ended one removes its result from the state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub CopyId, pub RestoreStep);

/// Names of replaced data, by its volume.
pub type Kept = BTreeMap<String, String>;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::failure::Cause::{Gone, Other, Refused};
    use api::model::RestoreStep::{Filling, Switching};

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
