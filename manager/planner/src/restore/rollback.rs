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
use crate::{lookup, repositories, timeline};
use api::model::{ClusterVolume, Release, ReleaseData, RestoreOwner, RestoreSource, Timestamp};
use api::state::State;
use api::text::format_timestamp;
use api::{advice, message};
use scheduler::volumes::observe;

/// Returns the release that a stack ran at a time, unless `to` names one.
///
/// # Errors
/// If the stack doesn't keep that release.
pub fn release_at(
    state: &State,
    stack: &str,
    to: Option<u32>,
    at: i64,
) -> Result<Release, Refusal> {
    lookup::releases(state, stack)?;
    if let Some(number) = to {
        return lookup::release(state, stack, number).cloned();
    }
    timeline::ran_at(state, stack, Timestamp(at)).map_err(|refusal| {
        Refusal::first(refusal.text.and(
            advice!("choose another time, or one of {command} with --to" => stack_history(stack)),
        ))
    })
}

/// Returns the time whose code fits a stack's data of `at`. Without a WAL archive, that is the time of the last snapshot.
///
/// # Errors
/// If there is no such data.
pub fn time_of_data(stack: &str, data: &[ReleaseData], at: i64) -> Result<i64, Refusal> {
    if data
        .iter()
        .any(|volume| volume.kind() == RestoreSource::PointInTime)
    {
        return Ok(at);
    }
    data.iter()
        .map(|volume| volume.taken_at.0)
        .max()
        .ok_or_else(|| {
            Refusal::first(message!(
                "no volume of stack {stack} has a backup from before {}", format_timestamp(at);
                "choose a time from {command}" => volume_snapshots(None)
            ))
        })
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
