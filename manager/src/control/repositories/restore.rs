//! Starts, shows and cancels restores of volumes.

use super::snapshots;
use crate::control::{Change, Control};
use crate::jobs::restores::undo_switch;
use crate::leader::progress::RestoreProgress;
use api::message;
use api::model::{Doubt, LATEST, Message, RestoreStep, VolumeRestore, bin_origin, data_title};
use api::proto::{RestoreStatus, RestoreVolumeRequest, VolumePlace, VolumeSnapshot};
use api::state::State;
use api::wire::Marked;
use planner::findings::backups::restore_wait;
use planner::refusal::Refusal;
use planner::repositories::{find, repository_for};
use planner::restore::restore_plan::choose;
use planner::restore::{point_in_time, put_back, restore_plan};
use planner::volumes::bin;
use planner::{lookup, volumes};
use rpc::messages::{of_status, refusal};
use rpc::remarks::InDoubt;
use scheduler::volumes::{observe, put, restores};
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::{Code, Status};

/// Longest time to wait until a node reports a volume that has just reached its bin.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Lets the name of a removed volume stand for its files in the bin, unless it has snapshots. Returns a remark in that case.
async fn consider_bin(
    control: &Control,
    request: &mut RestoreVolumeRequest,
) -> Result<Option<Message>, Status> {
    if bin_origin(&request.name).is_some() {
        let is_reported = |state: &State| bin::all(state).any(|(_, name)| name == request.name);
        control.wait_until(REPORT_TIMEOUT, is_reported).await;
    }
    let state = control.read(State::clone).await?;
    let is_open =
        request.repository.is_empty() && request.snapshot.is_empty() && request.at.is_none();
    let Some((_, name)) = bin::newest(&state, &request.name).filter(|_| is_open) else {
        return Ok(None);
    };
    if let Ok(repository) = repository_for(&state, "", &request.name, "--from") {
        let remark = bin::remark(&state, &request.name);
        let saved = snapshots::read(control, &repository, &request.name).await;
        let with_remark = |status: Status| {
            refusal(
                status.code(),
                of_status(&status).and(remark.clone().unwrap_or_default()),
            )
        };
        if !saved.map_err(with_remark)?.is_empty() {
            return Ok(remark);
        }
    }
    request.name = name.into();
    Ok(None)
}

pub async fn start(
    control: &Control,
    mut request: RestoreVolumeRequest,
) -> Result<RestoreStatus, Status> {
    let remark = consider_bin(control, &mut request).await?;
    let origin = put_back::origin(&request);
    if let Some(origin) = origin.filter(|_| request.at.is_some()) {
        return Err(Refusal::invalid(format!(
            "{} has only the files of one moment; give --at the name {origin}",
            request.name
        ))
        .into());
    }
    let target = origin.unwrap_or_else(|| restore_plan::target(&request));
    // The same command follows a restore that is in progress.
    let is_same = |state: &State| {
        let restore = state.volumes().get(target).and_then(|it| it.restoring());
        restore.is_some_and(|restore| repeats(state, &request, restore))
    };
    let mut notes = Vec::new();
    let is_new = !control.read(is_same).await?;
    if let Some(origin) = origin.filter(|_| is_new) {
        let begin = |state: &State, _| {
            let (ops, answer) = put_back::begin(state, (&request, origin), &mut rand::random)?;
            Ok(Change { ops, answer })
        };
        notes = control.change(begin).await?;
    } else if is_new {
        (control.local.handle).read(|state| volumes::refuse_plugin(state, target))?;
        let chosen =
            |state: &State| repository_for(state, &request.repository, &request.name, "--from");
        let repository = control.local.handle.read(chosen)?;
        crate::jobs::archives::refresh(control, &request.name).await;
        let time = request.at.filter(|at| *at != LATEST);
        let mut snapshots = match time.filter(|_| request.repository.is_empty()) {
            Some(at) => {
                super::point_in_time::read(control, Some(&repository), &request.name, at).await?
            }
            None => snapshots::read(control, &repository, &request.name).await?,
        };
        if let Some(at) = time {
            snapshots =
                control.read_own(|state| point_in_time::bases(state, &request, &snapshots, at))?;
        }
        // A user who names a snapshot wants all its volumes as they were then.
        if request.at.is_none() && !request.snapshot.is_empty() {
            snapshots
                .iter_mut()
                .flat_map(|snapshot| &mut snapshot.parts)
                .for_each(|part| part.log = None);
        }
        let (chosen, end) = settled(control, &request, &snapshots)?;
        let at = if request.at == Some(LATEST) {
            chosen.log_end(&request.name)
        } else {
            request.at.or(end)
        };
        point_in_time::check_end(chosen, &request.name, at)?;
        let is_latest = request.at.is_none() && at.is_some();
        // The user has seen this choice, whatever changes meanwhile.
        let request = RestoreVolumeRequest {
            snapshot: chosen.id.clone(),
            at,
            ..request.clone()
        };
        let begin = |state: &State, _| {
            find(state, &chosen.repository)?;
            let (ops, answer) =
                restore_plan::begin(state, &request, &snapshots, &mut rand::random)?;
            Ok(Change { ops, answer })
        };
        notes = control.change(begin).await?;
        let taken_at = api::text::format_timestamp(chosen.at);
        notes.extend(at.map(|_| api::message!("the database's settings files, such as pg_hba.conf, come from its backup of {taken_at}")));
        notes.extend(is_latest.then(|| api::message!("this restores the newest archived commits"; "to undo a mistake, add --at with a time before it")));
    }
    notes.extend(remark);
    let started = control
        .read(|state| status(control, state, target))
        .await??;
    Ok(RestoreStatus {
        notes: notes.wire_text(),
        notes_marks: notes.wire_marks(),
        ..started
    })
}

/// Returns true if a request asks for nothing other than this restore.
fn repeats(state: &State, request: &RestoreVolumeRequest, restore: &VolumeRestore) -> bool {
    let is_its_node = || lookup::node(state, &request.node).is_ok_and(|node| node.id == restore.to);
    restore.source == request.name
        && restore.snapshot.starts_with(&request.snapshot)
        && request
            .at
            .is_none_or(|at| restore.replays && [LATEST, restore.taken_at.0].contains(&at))
        && request.copy.is_empty()
        && (request.repository.is_empty() || request.repository == restore.repository)
        && (request.node.is_empty() || is_its_node())
}

pub async fn get(control: &Control, place: VolumePlace) -> Result<RestoreStatus, Status> {
    let read = |state: &State| status(control, state, &place.name);
    Ok(control.read(read).await??)
}

fn last_restore<'s>(state: &'s State, name: &str) -> Result<&'s VolumeRestore, Refusal> {
    let last = state
        .volumes()
        .get(name)
        .and_then(|it| it.last_restore.as_ref());
    last.ok_or_else(|| Refusal::not_found(format!("{} is not being restored", data_title(name))))
}

fn status(control: &Control, state: &State, name: &str) -> Result<RestoreStatus, Refusal> {
    let (last, observed) = (last_restore(state, name)?, observe(state));
    let all: Vec<_> = restores::volumes_of(observed.volumes.values(), last.id).collect();
    let services = all
        .iter()
        .flat_map(|(it, _)| observed.demand.services(&it.name));
    let services = BTreeSet::from_iter(services.map(|service| service.spec.name.clone()));
    let kept = all
        .iter()
        .filter(|(_, it)| it.step == RestoreStep::Done && !it.message.is_empty());
    let RestoreProgress { report, trouble } = control.restores.of(last.id);
    let wait = all
        .iter()
        .find_map(|(volume, _)| restore_wait(state, volume));
    let node = state.nodes().get(&last.to);
    let notes = Vec::from_iter(kept.map(|(_, it)| it.message.clone()));
    Ok(RestoreStatus {
        state: Some(last.into()),
        volumes: all.iter().map(|(it, _)| it.name.clone()).collect(),
        node: node.map_or_else(|| last.to.to_string(), |node| lookup::name(node)),
        services: services.into_iter().collect(),
        progress: Some(report),
        trouble: wait.map_or(trouble, |wait| wait.to_string()),
        notes: notes.wire_text(),
        notes_marks: notes.wire_marks(),
    })
}

pub async fn cancel(control: &Control, place: VolumePlace) -> Result<RestoreStatus, Status> {
    let title = data_title(&place.name);
    let seen = (control.read(|state| last_restore(state, &place.name).cloned())).await??;
    let is_taken_back = seen.step == RestoreStep::Switching;
    if is_taken_back {
        undo_switch(control, seen.id).await.map_err(|status| {
            let reason = status.message();
            Status::failed_precondition(format!(
                "the restore of {title} has reached its switch, and can't be cancelled: {reason}"
            ))
        })?;
    }
    let undo = |state: &State, _| {
        let last = last_restore(state, &place.name)?;
        let observed = observe(state);
        let holds_tasks = restores::volumes_of(observed.volumes.values(), last.id)
            .any(|(volume, _)| restores::failed_without_data(volume).is_some());
        let is_taken_back = is_taken_back && last.id == seen.id;
        match last.step {
            _ if is_taken_back || holds_tasks => {}
            RestoreStep::Done | RestoreStep::Undone => {
                let text = format!("{title} is not being restored; its last restore has ended");
                return Err(Refusal::first(text));
            }
            RestoreStep::Switching => {
                let text = format!("the restore of {title} has just reached its switch; try again");
                return Err(Refusal::first(text));
            }
            RestoreStep::Filling | RestoreStep::Stopping => {}
        }
        let undone = restores::cancel(&observed, last.id);
        Ok(Change {
            ops: undone.into_iter().map(put).collect(),
            answer: (),
        })
    };
    control.change(undo).await?;
    get(control, place).await
}

/// Returns the snapshot that a request names, or else the best one with the end of its log. In doubt, the user is asked or warned.
pub(super) fn settled<'s>(
    control: &Control,
    request: &RestoreVolumeRequest,
    snapshots: &'s [VolumeSnapshot],
) -> Result<(&'s VolumeSnapshot, Option<i64>), Status> {
    let (name, title) = (&request.name, data_title(&request.name));
    let (chosen, ranking) = control.read_own(|state| choose(state, request, snapshots))?;
    let needs_user = |doubt: &Doubt| match control.in_doubt {
        InDoubt::Warn => *doubt == Doubt::SeveralClusters,
        // Its user expects the last snapshot.
        InDoubt::Unheard => matches!(
            doubt,
            Doubt::SeveralClusters | Doubt::MoreData | Doubt::Restored
        ),
        InDoubt::Ask | InDoubt::Continue => false,
    };
    if let Some(doubt) = ranking.doubt.filter(needs_user) {
        return Err(refusal(
            Code::FailedPrecondition,
            message!(
                "{}", doubt.text(&title);
                "see {command}, and choose one with --snapshot" => volume_snapshots(None)
            ),
        ));
    }
    control.settle(name, &ranking.to_message(&title))?;
    Ok((
        chosen,
        ranking.copies.first().and_then(|best| Some(best.until?.0)),
    ))
}
