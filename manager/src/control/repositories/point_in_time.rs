//! Chooses the bases from which databases return to a time. The functions that read no repository are pure.

use super::snapshots;
use crate::control::Control;
use crate::jobs::archives::refresh;
use api::message;
use api::model::{ReleaseData, Repository, Timestamp};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::State;
use api::text::format_timestamp;
use planner::lookup;
use planner::refusal::Refusal;
use planner::repositories::{cluster_of, generation, repository_for};
use planner::restore::point_in_time::{bases, reaches};
use planner::restore::restore_plan;
use scheduler::releases::restore_point;
use scheduler::volumes::{archives, rehearsals::load_options};
use tonic::Status;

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
                && planner::restore::snapshots::part(snapshot, name)
                    .is_some_and(|part| can_load || !part.is_dump)
        }),
    };
    Ok(chosen.and_then(|snapshot| {
        let part = planner::restore::snapshots::part(&snapshot, name)?.clone();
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
