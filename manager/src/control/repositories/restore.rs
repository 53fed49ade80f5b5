//! Starts, shows and cancels restores of volumes.

use super::snapshots;
use crate::control::{Change, Control};
use crate::jobs::restores::undo_switch;
use crate::leader::progress::RestoreProgress;
use api::model::{
    Command, DataCopy, LATEST, Message, RestoreSource, RestoreStep, VolumeRestore, bin_origin,
    data_title,
};
use api::proto::{RestoreStatus, RestoreVolumeRequest, VolumePlace, VolumeSnapshot};
use api::state::{Op, State};
use api::wire::Marked;
use planner::findings::backups::restore_wait;
use planner::refusal::Refusal;
use planner::repositories::{find, repository_for};
use planner::restore::backup::{self, Choice};
use planner::restore::{Planned, filled_volume, put_back};
use planner::volumes::bin;
use planner::{lookup, volumes};
use rpc::messages::{of_status, refusal};
use scheduler::volumes::{Observed, observe, put, restores};
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;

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
    super::resolve_bind(control, &mut request.name);
    let remark = consider_bin(control, &mut request).await?;
    let target = filled_volume(&request);
    let is_put_back = put_back::origin(&request).is_some();
    if is_put_back && request.at.is_some() {
        let name = &request.name;
        let text = format!("{name} has only the files of one moment; give --at the name {target}");
        return Err(Refusal::invalid(text).into());
    }

    // The same command follows a restore that is in progress.
    let is_running = control
        .read(|state| {
            let restore = state
                .volumes()
                .get(target)
                .and_then(|volume| volume.restoring());
            restore.is_some_and(|restore| repeats(state, &request, restore))
        })
        .await?;
    if is_running && !request.dry_run {
        let running = control
            .read(|state| status(control, state, target))
            .await??;
        return Ok(running);
    }
    if is_put_back {
        let plan = |state: &State| put_back::begin(state, &request, &mut rand::random);
        return begin(control, &request, plan).await;
    }
    start_from_backup(control, &request, remark).await
}

/// Begins a restore from a repository. `remark` becomes its last note.
async fn start_from_backup(
    control: &Control,
    request: &RestoreVolumeRequest,
    remark: Option<Message>,
) -> Result<RestoreStatus, Status> {
    let name = &request.name;
    let repository = control.read_own(|state| {
        volumes::refuse_plugin(state, filled_volume(request))?;
        repository_for(state, &request.repository, name, "--from")
    })?;
    crate::jobs::archives::refresh(control, name).await;
    let snapshots = match request.at {
        Some(at) if at != LATEST && request.repository.is_empty() => {
            super::point_in_time::read(control, Some(&repository), name, at).await?
        }
        _ => snapshots::read(control, &repository, name).await?,
    };
    let candidates = control.read_own(|state| backup::candidates(state, request, snapshots))?;
    let choice = settled(control, request, &candidates, backup::command_with)?;
    begin(control, request, |state| {
        find(state, &choice.snapshot.repository)?;
        let mut planned = backup::begin(state, request, &choice, &mut rand::random)?;
        planned.notes.extend(remark.clone());
        Ok(planned)
    })
    .await
}

/// Begins the restore that `plan` returns, unless the request is a dry run. Returns its first status, with the plan's notes.
async fn begin(
    control: &Control,
    request: &RestoreVolumeRequest,
    plan: impl Fn(&State) -> Result<Planned, Refusal> + Send + Sync,
) -> Result<RestoreStatus, Status> {
    let name = filled_volume(request);
    let build = |state: &State, _| {
        let Planned { mut ops, notes } = plan(state)?;
        let mut observed = observe(state);
        for op in &ops {
            if let Op::PutVolume(volume) = op {
                observed
                    .volumes
                    .insert(volume.name.clone(), (**volume).clone());
            }
        }
        let restore = observed
            .volumes
            .get(name)
            .and_then(|volume| volume.restoring());
        let restore = restore.ok_or_else(|| not_restored(name))?;
        let mut answer = RestoreStatus {
            notes: notes.wire_text(),
            notes_marks: notes.wire_marks(),
            ..status_of(control, state, &observed, restore)
        };
        if request.dry_run {
            answer.question = control.preview(state, std::mem::take(&mut ops))?;
        }
        Ok(Change { ops, answer })
    };
    control.change(build).await
}

/// Returns true if a request asks for nothing other than this restore.
fn repeats(state: &State, request: &RestoreVolumeRequest, restore: &VolumeRestore) -> bool {
    let is_its_node = || lookup::node(state, &request.node).is_ok_and(|node| node.id == restore.to);
    restore.source == request.name
        && restore.snapshot.starts_with(&request.snapshot)
        && request.at.is_none_or(|at| {
            restore.kind() == RestoreSource::PointInTime
                && [LATEST, restore.taken_at.0].contains(&at)
        })
        && request.copy.is_empty()
        && (request.repository.is_empty() || request.repository == restore.repository)
        && (request.node.is_empty() || is_its_node())
}

pub async fn get(control: &Control, mut place: VolumePlace) -> Result<RestoreStatus, Status> {
    super::resolve_bind(control, &mut place.name);
    let read = |state: &State| status(control, state, &place.name);
    Ok(control.read(read).await??)
}

fn last_restore<'s>(state: &'s State, name: &str) -> Result<&'s VolumeRestore, Refusal> {
    let last = state
        .volumes()
        .get(name)
        .and_then(|it| it.last_restore.as_ref());
    last.ok_or_else(|| not_restored(name))
}

fn not_restored(name: &str) -> Refusal {
    Refusal::not_found(format!("{} is not being restored", data_title(name)))
}

fn status(control: &Control, state: &State, name: &str) -> Result<RestoreStatus, Refusal> {
    let last = last_restore(state, name)?;
    Ok(status_of(control, state, &observe(state), last))
}

fn status_of(
    control: &Control,
    state: &State,
    observed: &Observed<'_>,
    last: &VolumeRestore,
) -> RestoreStatus {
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
    RestoreStatus {
        state: Some(last.into()),
        volumes: all.iter().map(|(it, _)| it.name.clone()).collect(),
        node: node.map_or_else(|| last.to.to_string(), |node| lookup::name(node)),
        services: services.into_iter().collect(),
        progress: Some(report),
        question: None,
        trouble: wait.map_or(trouble, |wait| wait.to_string()),
        notes: notes.wire_text(),
        notes_marks: notes.wire_marks(),
    }
}

pub async fn cancel(control: &Control, mut place: VolumePlace) -> Result<RestoreStatus, Status> {
    super::resolve_bind(control, &mut place.name);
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

/// Returns the snapshot that a request names, or else the best one with the end of its log. In doubt, refuses the request with
/// the `command` for each candidate.
pub(super) fn settled<'s>(
    control: &Control,
    request: &RestoreVolumeRequest,
    snapshots: &'s [VolumeSnapshot],
    command: fn(&RestoreVolumeRequest, &DataCopy) -> Command,
) -> Result<Choice<'s>, Status> {
    let choice = control.read_own(|state| backup::choose(state, request, snapshots))?;
    let candidates = choice.ranking.candidates().iter();
    let choices = candidates.map(|copy| copy.choice(command(request, copy), rpc::now()));
    let title = data_title(&request.name);
    let asked = choice.ranking.to_message(&title);
    if choice.ranking.copies.len() > 1 {
        control.settle(&asked, choices.collect())?;
    } else if !asked.doubt.is_empty() {
        // The only snapshot leaves no choice, and the restore sets the present data aside.
        control.remarks().push(api::warning!("{}", asked.doubt));
    }
    Ok(choice)
}
