//! `restore --from --at`: gives the stacks of a restored state the releases of a time, before anything runs.

use super::{Author, Rollback};
use crate::refusal::Refusal;
use crate::restore::point_in_time::data_at;
use crate::restore::{rollback, snapshots};
use crate::timeline;
use api::model::{Release, ReleaseData, RemovedStack, StackClone, Timestamp};
use api::proto::VolumeSnapshot;
use api::state::{Op, State};
use api::text::format_timestamp;
use api::{advice, message};
use scheduler::releases::restore_point::written_by;

/// Returns the names of the stacks, with those that were removed after a time.
#[must_use]
pub fn stacks(state: &State, at: Timestamp) -> Vec<String> {
    let removed = state.records::<RemovedStack>().filter(|stored| {
        stored.meta.updated_at > at
            && !state.stacks().contains_key(stored.name)
            && !timeline::began_after(state, stored.name, at)
    });
    let present = state.stacks().values().map(|stack| stack.name.as_str());
    let names = present.chain(removed.map(|stored| stored.name));
    names
        .filter(|name| state.record::<StackClone>(name).is_none())
        .map(String::from)
        .collect()
}

/// Refuses a time before all stacks. It is a mistake, and would bring the newest data.
pub fn check_time(state: &State, at: Timestamp) -> Result<(), Refusal> {
    let stacks = stacks(state, at);
    if !stacks.is_empty()
        && stacks
            .iter()
            .all(|stack| timeline::began_after(state, stack, at))
    {
        return Err(Refusal::first(message!(
            "no stack ran at {}", format_timestamp(at.0);
            "choose a later time"
        )));
    }
    Ok(())
}

/// The return of one stack.
#[derive(Default)]
pub struct Return {
    pub ops: Vec<Op>,
    /// Line for the user.
    pub text: String,
    /// Volumes that get their newest data, because they are younger than the time.
    pub later_volumes: Vec<String>,
}

/// Plans the return of a stack. `all` are the cluster's snapshots in the repository of the restore, the oldest first.
///
/// # Errors
/// If the release or the data of that time is gone.
pub fn plan(
    state: &State,
    stack: &str,
    all: &[VolumeSnapshot],
    at: Timestamp,
    now: Timestamp,
    new_id: impl FnMut() -> u128,
) -> Result<Return, Refusal> {
    let Some(newest) = state.applied_releases(stack).next() else {
        let text =
            format!("stack {stack} has no releases, so its services keep their newest settings");
        return Ok(Return {
            text,
            ..Return::default()
        });
    };
    if timeline::began_after(state, stack, at) {
        return Ok(Return {
            ops: Vec::new(),
            text: format!(
                "stack {stack} began after that time, so it keeps its newest release and data"
            ),
            later_volumes: written_by(newest).into_iter().collect(),
        });
    }
    let data = data_of(state, &ran_at(state, stack, at)?, all, at)?;
    let time = rollback::time_of_data(stack, &data, at.0).unwrap_or(at.0);
    let ran = ran_at(state, stack, Timestamp(time))?;
    let mut text = format!(
        "stack {stack} returns to release {}, which ran at {}",
        ran.number,
        format_timestamp(time)
    );
    for note in super::rollback::snapshots_of_other_releases(state, &ran, &data) {
        text += &format!("; {note}");
    }
    let later_volumes = later_volumes(newest, &ran, all, at);
    let request = Rollback {
        stack,
        ran: Some(ran),
        is_offline: true,
        ..Rollback::default()
    };
    let author = Author {
        message: format!("restored as of {}", format_timestamp(at.0)),
        ..Author::default()
    };
    let (ops, _) = super::rollback(state, &request, &author, now, new_id)?;
    Ok(Return {
        ops,
        text,
        later_volumes,
    })
}

/// Returns the volumes that were added after the release that `ran` at a time, and that have no snapshot of that time.
fn later_volumes(
    newest: &Release,
    ran: &Release,
    all: &[VolumeSnapshot],
    at: Timestamp,
) -> Vec<String> {
    let used = written_by(ran);
    written_by(newest)
        .into_iter()
        .filter(|name| !used.contains(name))
        .filter(|name| {
            !all.iter()
                .any(|snapshot| snapshot.at <= at.0 && snapshots::part(snapshot, name).is_some())
        })
        .collect()
}

fn ran_at(state: &State, stack: &str, at: Timestamp) -> Result<Release, Refusal> {
    timeline::ran_at(state, stack, at).map_err(|refusal| {
        Refusal::first(refusal.text.and(advice!(
            "choose another time, or restore without --at and then roll the other stacks back"
        )))
    })
}

/// Returns the data of a time that this repository has for a release.
fn data_of(
    state: &State,
    release: &Release,
    all: &[VolumeSnapshot],
    at: Timestamp,
) -> Result<Vec<ReleaseData>, Refusal> {
    let mut data = Vec::new();
    for name in written_by(release) {
        let own: Vec<VolumeSnapshot> = all
            .iter()
            .filter(|snapshot| snapshots::part(snapshot, &name).is_some())
            .cloned()
            .collect();
        if !own.is_empty() {
            data.extend(
                data_at(state, &name, own, at.0)?.map(|found| ReleaseData::from(found.data)),
            );
        }
    }
    Ok(data)
}
