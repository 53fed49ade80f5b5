//! Chooses the base backups from which databases return to a time.

use crate::refusal::Refusal;
use crate::repositories::cluster_of;
use api::model::{RestoreWindow, data_title, nearest_times, short_snapshot};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::State;
use api::text::format_timestamp;
use api::{advice, message};
use std::collections::BTreeMap;

pub fn reaches(base: &VolumeSnapshot, name: &str, at: i64) -> bool {
    base.log(name)
        .is_some_and(|log| (base.frozen_at()..=log.until).contains(&at))
}

/// Returns the last base of each archive that has a time. `all` are the volume's snapshots, the oldest first.
pub fn bases(
    state: &State,
    request: &RestoreVolumeRequest,
    all: &[VolumeSnapshot],
    at: i64,
) -> Result<Vec<VolumeSnapshot>, Refusal> {
    let (name, cluster) = (&request.name, cluster_of(state));
    let (title, time) = (data_title(name), format_timestamp(at));
    let named = Some(&request.snapshot).filter(|id| !matches!(id.as_str(), "" | "latest"));
    // Another cluster may have a volume of the same name.
    let has_own = all.iter().any(|snapshot| snapshot.cluster == cluster);
    let is_meant = |snapshot: &VolumeSnapshot| {
        named.map_or(!has_own || snapshot.cluster == cluster, |id| {
            snapshot.id.starts_with(id)
        })
    };
    let bases = all.iter().filter(|snapshot| snapshot.log(name).is_some());
    let (meant, others): (Vec<_>, Vec<_>) = bases.cloned().partition(is_meant);
    let reaching = meant.iter().filter(|base| reaches(base, name, at));
    let last =
        BTreeMap::from_iter(reaching.filter_map(|base| Some((&base.log(name)?.archive, base))));
    if !last.is_empty() {
        return Ok(last.into_values().cloned().collect());
    }
    let other = others
        .iter()
        .rfind(|base| reaches(base, name, at))
        .map(|base| {
            let of = if base.cluster == cluster {
                ""
            } else {
                ", which is from another cluster"
            };
            advice!(
                "that time works with --snapshot {}{of}",
                short_snapshot(&base.id)
            )
        });
    let cause = match named {
        _ if !meant.is_empty() => {
            message!("the archive of {title} doesn't reach {time}"; "{}", nearest_times(&meant, name, at))
        }
        Some(id) => {
            message!("{title} has no snapshot {id:?} with an archived log"; "see {command}" => volume_snapshots(Some(name)))
        }
        None if all.is_empty() && !state.volumes().contains_key(name.as_str()) => {
            message!("there is no {title}, and no snapshot of one"; "see the names in {command}" => volume_snapshots(None))
        }
        None => message!(
            "{title} has no archived log, which needs point_in_time in x-backup and a first backup";
            "choose a --snapshot from {command}" => volume_snapshots(Some(name))
        ),
    };
    Err(Refusal::first(cause.and(other.unwrap_or_default())))
}

/// Refuses to restore the end of an archive if a gap precedes it.
pub fn check_end(base: &VolumeSnapshot, name: &str, end: Option<i64>) -> Result<(), Refusal> {
    if end.is_none_or(|end| reaches(base, name, end)) {
        return Ok(());
    }
    let cause = message!(
        "the archived log of {} has a gap, so its last commits can't be restored",
        data_title(name)
    );
    Err(Refusal::first(cause.and(
        match RestoreWindow::of(base, name) {
            Some(window) => advice!(
                "for the nearest time that works, give `volume restore` the option --at {}",
                format_timestamp(window.until)
            ),
            None => advice!(
                "for the last backup, give `volume restore` the option --snapshot {}",
                short_snapshot(&base.id)
            ),
        },
    )))
}
