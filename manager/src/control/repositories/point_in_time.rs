//! Chooses the bases from which databases return to a time. The functions that read no repository are pure.

use super::{repository_for, restore_plan, snapshots};
use crate::control::{Control, lookup};
use crate::jobs::archives::refresh;
use crate::leader::repositories::{cluster_of, generation};
use crate::refusal::Refusal;
use api::model::{
    ReleaseData, Repository, RestoreWindow, Timestamp, data_title, nearest_times, short_snapshot,
};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::State;
use api::text::format_timestamp;
use api::{advice, message};
use scheduler::releases::restore_point;
use scheduler::volumes::{archives, rehearsals::load_options};
use std::collections::BTreeMap;
use tonic::Status;

fn reaches(base: &VolumeSnapshot, name: &str, at: i64) -> bool {
    base.log(name)
        .is_some_and(|log| (base.frozen_at()..=log.until).contains(&at))
}

/// Returns the last base of each archive that has a time. `all` are the volume's snapshots, the oldest first.
pub(super) fn bases(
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
pub(in crate::control) fn check_end(
    base: &VolumeSnapshot,
    name: &str,
    end: Option<i64>,
) -> Result<(), Refusal> {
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

/// Returns a volume's snapshots in its usual repository, or in another one whose archive has a time.
pub(super) async fn read(
    control: &Control,
    usual: Option<&Repository>,
    name: &str,
    at: i64,
) -> Result<Vec<VolumeSnapshot>, Status> {
    let own = match usual {
        Some(usual) => snapshots::read(control, usual, name).await?,
        None => Vec::new(),
    };
    if own.iter().any(|base| reaches(base, name, at)) {
        return Ok(own);
    }
    let (cluster, mut others) = control
        .read(|state| {
            (
                cluster_of(state),
                Vec::from_iter(state.repositories().values().cloned()),
            )
        })
        .await?;
    others.retain(|other| usual.is_none_or(|usual| usual.name != other.name));
    for other in others {
        let all = snapshots::read(control, &other, name)
            .await
            .unwrap_or_default();
        if all
            .iter()
            .any(|base| base.cluster == cluster && reaches(base, name, at))
        {
            return Ok(all);
        }
    }
    Ok(own)
}

/// Returns a volume's data of a time, with its size: that second of a database, or else the last snapshot before it.
pub(in crate::control) async fn of_volume(
    control: &Control,
    state: &State,
    name: &str,
    at: i64,
) -> Result<Option<(ReleaseData, u64)>, Status> {
    let usual = repository_for(state, "", name, "").ok();
    refresh(control, name).await;
    let mut all = read(control, usual.as_deref(), name, at).await?;
    all.retain(|snapshot| generation(state, snapshot).is_some());
    let replays =
        archives::policy(state, name).is_some() || all.iter().any(|base| reaches(base, name, at));
    let request = RestoreVolumeRequest {
        name: name.into(),
        ..RestoreVolumeRequest::default()
    };
    let can_load = load_options(state, name).is_some();
    let chosen = match replays {
        true => Some(
            restore_plan::choose(state, &request, &bases(state, &request, &all, at)?)?
                .0
                .clone(),
        ),
        // Lists show whole seconds.
        false => all.into_iter().rfind(|snapshot| {
            snapshot.at / 1_000 <= at / 1_000
                && snapshots::part(snapshot, name).is_some_and(|part| can_load || !part.is_dump)
        }),
    };
    Ok(chosen.and_then(|snapshot| {
        let part = snapshots::part(&snapshot, name)?.clone();
        let data = ReleaseData {
            volume: part.name,
            repository: snapshot.repository,
            snapshot: snapshot.id,
            taken_at: Timestamp(if replays { at } else { snapshot.at }),
            replays,
            is_dump: part.is_dump,
            ..ReleaseData::default()
        };
        Some((data, part.bytes.unwrap_or(0)))
    }))
}

/// Returns the release that a stack ran at a time, unless `to` names one, and its data: that second of each database, and the
/// last snapshot before it of each other volume.
pub(in crate::control) async fn of_stack(
    control: &Control,
    state: &State,
    stack: &str,
    to: Option<u32>,
    at: i64,
) -> Result<(u32, Vec<ReleaseData>), Status> {
    let mut data = Vec::new();
    lookup::releases(state, stack)?;
    let release = match to {
        Some(number) => lookup::release(state, stack, number)?,
        None => restore_point::running_at(state, stack, Timestamp(at)).ok_or_else(|| {
            Refusal::first(message!(
                "stack {stack} keeps no release that ran at {}", format_timestamp(at);
                "choose a later time, or one of {command} with --to" => stack_history(stack)
            ))
        })?,
    };
    for name in restore_point::written_by(release) {
        data.extend(
            of_volume(control, state, &name, at)
                .await?
                .map(|(data, _)| data),
        );
    }
    match data.iter().any(|volume| volume.replays) {
        true => Ok((release.number, data)),
        false => Err(Refusal::first(
            message!("no volume of stack {stack} has point_in_time in x-backup"; "leave --at out"),
        )
        .into()),
    }
}
