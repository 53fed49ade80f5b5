//! The data of `stack rollback --data`. The whole operation takes these steps:
//!
//! 1. With `--at`, [`release_at`] chooses the release, and [`super::point_in_time::data_at`] the data of each volume that it writes.
//!    Otherwise the data is the restore point that the following release has taken.
//! 2. [`crate::deploy::rollback`] stores a new release in the phase `preparing`, with the restores of [`begin`]. No service changes.
//! 3. The nodes download the data beside the volumes, and replay the WAL, while the site runs.
//! 4. `scheduler/src/releases/data_switch.rs` stops the services that can reach the data, and then lets all volumes switch.
//!    The nodes set the replaced files aside.
//! 5. [`crate::release::Switch`] gives the services the earlier configurations. Jobs don't run again.

use super::target::{Parts, Target};
use crate::refusal::Refusal;
use crate::{lookup, repositories};
use api::message;
use api::model::{ClusterVolume, Release, ReleaseData, RestoreOwner, RestoreSource, Timestamp};
use api::state::State;
use api::text::format_timestamp;
use scheduler::releases::restore_point::running_at;
use scheduler::volumes::observe;

/// Returns the release that a stack ran at a time, unless `to` names one.
///
/// # Errors
/// If the stack doesn't keep that release.
pub fn release_at<'a>(
    state: &'a State,
    stack: &'a str,
    to: Option<u32>,
    at: i64,
) -> Result<&'a Release, Refusal> {
    lookup::releases(state, stack)?;
    if let Some(number) = to {
        return lookup::release(state, stack, number);
    }
    running_at(state, stack, Timestamp(at)).ok_or_else(|| {
        Refusal::first(message!(
            "stack {stack} keeps no release that ran at {}", format_timestamp(at);
            "choose a later time, or one of {command} with --to" => stack_history(stack)
        ))
    })
}

/// Refuses `--at` if no volume would return to exactly that time.
pub fn check_has_archive(stack: &str, data: &[ReleaseData]) -> Result<(), Refusal> {
    if data
        .iter()
        .any(|volume| volume.kind() == RestoreSource::PointInTime)
    {
        return Ok(());
    }
    Err(Refusal::first(message!(
        "no volume of stack {stack} has point_in_time in x-backup";
        "leave --at out"
    )))
}

/// Returns the volumes of a rollback with their restores, whose ids it gives to the release. Each snapshot has one restore.
///
/// # Errors
/// If a repository is gone, no node suits, or a volume is being moved or restored.
pub fn begin(
    state: &State,
    release: &mut Release,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Vec<ClusterVolume>, Refusal> {
    let observed = observe(state);
    let mut volumes = Vec::new();
    release.data.sort_by(|a, b| a.snapshot.cmp(&b.snapshot));
    for entries in release.data.chunk_by(|a, b| a.snapshot == b.snapshot) {
        let first = &entries[0];
        repositories::find(state, &first.repository)?;
        let target = Target {
            owner: RestoreOwner::Rollback(&release.stack),
            ..Target::new(state, &observed, &first.volume)
        };
        let parts: Parts = entries
            .iter()
            .map(|entry| (entry.volume.clone(), entry.into()))
            .collect();
        let from = target.replaced(None)?.node;
        volumes.extend(target.begin(&parts, from, &mut Vec::new(), ids)?);
    }
    for entry in &mut release.data {
        let volume = volumes.iter().find(|volume| volume.name == entry.volume);
        entry.restore = volume
            .and_then(ClusterVolume::restoring)
            .map(|restore| restore.id);
    }
    Ok(volumes)
}
