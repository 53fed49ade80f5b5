//! Releases of stacks: list, compare and roll back.

use super::{Change, Control, actor, images, sources};
use api::model::{
    Command, LEVEL_0_5, Message, Release, ReleaseData, ReleaseResult, RestoreSource, short_snapshot,
};
use api::proto::{
    self, CompareReleasesReply, CompareReleasesRequest, DeployStackReply, Done, ListReleasesReply,
    ListReleasesRequest, ReleaseImage, ReleaseRow, ReportRoutesRequest, RollbackStackRequest,
};
use api::state::{State, Stored};
use api::wire::Marked;
use api::{message, warning};
use planner::deploy::{Author, Rollback};
use planner::findings::aftermath;
use planner::refusal::Refusal;
use planner::sources::tokens;
use planner::{deploy, lookup};
use rpc::messages::refusal;
use scheduler::releases::{is_retried, steps};
use std::time::Duration;
use tonic::{Code, Status};

/// Longest time for which the reply to a client before 0.5.0 waits for the switch.
const SWITCH_BOUND: Duration = Duration::from_secs(3_600);

/// Holds the reply to a client before 0.5.0 until the services have their new configurations. It would take the old tasks for the result.
pub(super) async fn await_switch(
    control: &Control,
    level: u32,
    stack: &str,
    number: Option<u32>,
) -> Result<(), Status> {
    let Some(number) = number.filter(|_| level < LEVEL_0_5) else {
        return Ok(());
    };
    let unapplied = |state: &State| {
        let release = lookup::release(state, stack, number).ok();
        release
            .filter(|it| !it.is_applied())
            .map(|it| (it.result, it.reason.clone()))
    };
    let is_over =
        |state: &State| unapplied(state).is_none_or(|it| it.0 != ReleaseResult::Deploying);
    control.wait_until(SWITCH_BOUND, is_over).await;
    match control.local.handle.read(unapplied) {
        None => Ok(()),
        Some((ReleaseResult::Failed, reason)) => Err(Status::failed_precondition(format!(
            "release {number} has failed: {reason}"
        ))),
        Some(_) => Err(refusal(
            Code::FailedPrecondition,
            message!(
                "release {number} has not reached the services";
                "see {command}" => stack_history(&stack)
            ),
        )),
    }
}

pub async fn list(
    control: &Control,
    request: ListReleasesRequest,
) -> Result<ListReleasesReply, Status> {
    let name = &request.stack;
    let reply = control.read_visible(|state| {
        lookup::stack(state, name)?;
        let last = state.releases(name).take(1);
        Ok::<_, Refusal>(ListReleasesReply {
            releases: state
                .releases(name)
                .map(|it| row(control, state, &it))
                .collect(),
            rollback_to: state.rollback_target(name).map(|target| target.number),
            notices: last.flat_map(|it| it.content.notices.clone()).collect(),
        })
    });
    Ok(reply.await??)
}

/// Returns false for a person who is limited to some stacks: the reason why a task gets no node may name a service of another.
/// A pipeline needs the reason, and gets it without those names.
fn gets_reasons(control: &Control) -> bool {
    !control.is_limited() || control.principal.is_deployer()
}

fn row(control: &Control, state: &State, stored: &Stored<'_, Release>) -> ReleaseRow {
    let release = stored.content;
    let images = release.services.iter().map(|spec| {
        let container = &spec.template.container;
        let id = container.pinned_image.as_ref().map(|it| it.id.clone());
        ReleaseImage {
            service: spec.name.clone(),
            image: container.image.clone(),
            id: id.unwrap_or_default(),
        }
    });
    let mut reason = Message::default();
    let mut notes = Vec::new();
    if gets_reasons(control) {
        reason = release.reason.clone();
        notes.extend(
            release
                .data
                .iter()
                .filter_map(|data| data_note(release, data)),
        );
        notes.extend(aftermath::warnings(release));
    }
    let mut folder = String::new();
    if !control.is_limited() {
        folder.clone_from(&release.folder);
    }
    let is_current = state
        .applied_releases(&release.stack)
        .next()
        .is_none_or(|last| last.number <= release.number);
    let mut aftermath = Vec::new();
    let mut suspects = Vec::new();
    if is_current {
        let has_problem = release.rollback.iter().any(|back| !back.problem.is_empty());
        if !has_problem || gets_reasons(control) {
            aftermath = aftermath::lines(state, release);
        }
        for task in planner::release::suspects::tasks(state, release) {
            suspects.push(proto::SuspectTask {
                id: api::convert::id_bytes(task.id.0),
                name: task.name(),
            });
        }
    }
    let checks = &release.watch.checks;
    let live = checks
        .iter()
        .filter(|check| !check.url.is_empty() && check.after.works());
    let staying = release.services.iter().filter(|spec| {
        release
            .returned()
            .is_some_and(|rollback| rollback.leaves_out(&spec.name))
    });
    ReleaseRow {
        number: release.number,
        at: stored.meta.created_at.0,
        user: release.user.clone(),
        message: release.message.clone(),
        restores: release.restores,
        result: proto::ReleaseResult::from(release.result).into(),
        reason: reason.wire_text(),
        reason_marks: reason.wire_marks(),
        images: images.collect(),
        commit: release.commit.clone(),
        folder,
        phase: proto::ReleasePhase::from(release.phase).into(),
        cause: proto::FailureCause::from(release.cause).into(),
        culprit: release.culprit.clone(),
        is_retried: is_retried(state, release, rpc::now()),
        activity: activity(control, release),
        notes: notes.wire_text(),
        notes_marks: notes.wire_marks(),
        returned_to: release.returned().map(|back| back.to),
        data_rollback_to: aftermath::data_rollback(state, release).filter(|_| is_current),
        is_returning: is_current && release.is_returning(),
        aftermath: aftermath.wire_text(),
        aftermath_marks: aftermath.wire_marks(),
        live_urls: live.map(|check| check.url.clone()).collect(),
        is_site_failing: checks.iter().any(|check| check.after.fails()),
        suspects,
        staying: staying.map(|spec| spec.name.clone()).collect(),
    }
}

/// Returns the line about a volume that a rollback has restored, or has failed to save.
fn data_note(release: &Release, data: &ReleaseData) -> Option<Message> {
    let (name, snapshot) = (&data.volume, short_snapshot(&data.snapshot));
    if (release.saves_data || release.is_applied() && !release.returns_data())
        && !data.failure.is_empty()
    {
        let kind = if release.saves_data {
            "rollback"
        } else {
            "release"
        };
        return Some(warning!("the {kind} goes on although {}", data.failure));
    }
    let source = match data.kind() {
        RestoreSource::PointInTime => format!(
            "its archive, as of {}",
            api::text::format_timestamp(data.taken_at.0)
        ),
        _ => format!("snapshot {snapshot}"),
    };
    let line = format!("Restored {name} from {source}. {}", data.restored.as_ref()?);
    Some(line.trim_end().into())
}

/// Returns the leader's present work for a release, with the error of a download that it repeats.
fn activity(control: &Control, release: &Release) -> String {
    let activity = steps::activity(release);
    let restores = release.data.iter().filter_map(|it| it.restore);
    let mut troubles = restores.map(|id| control.restores.of(id).trouble);
    match troubles.find(|it| !it.is_empty() && !activity.is_empty() && !control.is_limited()) {
        Some(trouble) => format!("{activity}, after an error: {trouble}"),
        None => activity,
    }
}

pub async fn compare(
    control: &Control,
    request: CompareReleasesRequest,
) -> Result<CompareReleasesReply, Status> {
    let name = &request.stack;
    let reply = control.read_visible(|state| {
        let kept = lookup::releases(state, name)?;
        let newest = kept.first().map_or(0, |newest| newest.number);
        let to = lookup::release(state, name, request.to.unwrap_or(newest))?;
        let from = match request.from {
            Some(number) => lookup::release(state, name, number)?,
            None => kept
                .iter()
                .find(|it| it.number < to.number)
                .ok_or_else(|| {
                    Refusal::first(format!(
                        "stack {name} keeps no release before {}",
                        to.number
                    ))
                })?,
        };
        Ok::<_, Refusal>(CompareReleasesReply {
            from: from.number,
            to: to.number,
            changes: deploy::between_releases(state, from, to, request.show_values),
        })
    });
    Ok(reply.await??)
}

/// Accepts the report of a client before 0.5.0. The leader tries the routes itself.
pub async fn report_routes(
    control: &Control,
    request: ReportRoutesRequest,
) -> Result<Done, Status> {
    let find = |state: &State| lookup::release(state, &request.stack, request.number).map(drop);
    control.read_visible(find).await??;
    Ok(Done {})
}

pub async fn rollback(
    control: &Control,
    request: RollbackStackRequest,
) -> Result<DeployStackReply, Status> {
    let mut rollback = Rollback {
        stack: &request.stack,
        to: request.to,
        show_values: request.show_values,
        with_data: request.with_data,
        ..Rollback::default()
    };
    if request.with_data && !control.principal.may_call("RestoreVolume") {
        return Err(planner::refusal::denied(
            "--data replaces the data of volumes, which only an administrator may do",
        )
        .into());
    }
    // Only a user who could deploy a removed stack may bring it back.
    let revive = |state: &State| match control.principal.may_call("DeployStack") {
        true => deploy::removed_stack::revive(state, &request.stack, rpc::now()),
        false => Ok((Vec::new(), state.clone())),
    };
    let (_, revived) = control.read_visible(revive).await??;
    if let Some(at) = request.at.filter(|_| request.with_data) {
        let (ran, data) = super::repositories::point_in_time::of_stack(
            control,
            &revived,
            &request.stack,
            request.to,
            at,
        )
        .await?;
        rollback.ran = Some(ran);
        rollback.data = Some(data);
    }
    let target = rollback.target(&revived)?;
    let specs = Vec::from_iter(&target.services);
    let masked = |refusal| without_cause(control, &request.stack, refusal);
    let checked =
        super::route_ports::check_route_ports(control, &specs, Some(&request.stack)).await;
    checked.map_err(masked)?;
    // Without a chosen build, nodes would look the name up again.
    let mut unpinned = specs.clone();
    unpinned.retain(|spec| spec.template.container.pinned_image.is_none());
    let reviewed = images::review::review(control, &unpinned).await;
    reviewed.map_err(masked)?;
    let with_options = sources::volumes_with_options(control, &specs).await;
    let command = Command::stack_rollback_to(target.number.into(), &request.stack);
    let control = &control
        .with_command(command)
        .with_other_writers(&specs)
        .await;
    let mut site = None;
    if !request.dry_run {
        site = Some(crate::leader::site::measure_before(control, &request.stack).await);
    }
    let plan = |state: &State, at| {
        let (revival, revived) = revive(state)?;
        let state = &revived;
        let target = &rollback.target(state)?;
        if control.principal.is_deployer() {
            tokens::admit_rollback(state, target, &with_options)?;
        }
        planner::sources::admission::admit_release(
            state,
            rollback.stack,
            target.number,
            &target.services,
            &with_options,
        )
        .map_err(masked)?;
        let author = Author {
            user: actor::text(state, &control.principal).unwrap_or_default(),
            message: request.message.clone(),
            site: site.clone(),
            ..Author::default()
        };
        let planned = deploy::rollback(state, &rollback, &author, at, rand::random);
        let (mut ops, mut answer) = planned.map_err(masked)?;
        if request.dry_run {
            answer.question = control.preview(state, ops)?;
            (ops, answer.release) = (Vec::new(), None);
        } else if !revival.is_empty() {
            control.admit_change(state, &mut ops, at)?;
            (ops, answer.release) = (Vec::new(), None);
        }
        // A removed stack returns only if its rollback is possible, which is then planned again.
        Ok(match request.dry_run || revival.is_empty() {
            true => Change {
                ops,
                answer: Some(answer),
            },
            false => Change {
                ops: revival,
                answer: None,
            },
        })
    };
    let mut reply = loop {
        if let Some(reply) = control.change_stack(&request.stack, plan).await? {
            break reply;
        }
    };
    if !request.dry_run {
        for data in std::mem::take(&mut reply.data) {
            reply.add_remarks(planner::restore::notes::new_archive(&revived, &data.volume));
        }
        await_switch(control, request.level, &request.stack, reply.release).await?;
    }
    if !control.principal.sees_values() {
        reply.changes.clear();
    }
    if !gets_reasons(control) {
        (reply.notes, reply.notes_marks) = Default::default();
    }
    Ok(reply)
}

/// Replaces the cause of a refusal for a caller who is limited to some stacks: it may name a service of another.
fn without_cause(control: &Control, stack: &str, refusal: Refusal) -> Refusal {
    match control.is_limited() {
        true => Refusal::first(format!(
            "that release of stack {stack} needs something that was removed or is in use now; ask an administrator of the \
             cluster"
        )),
        false => refusal,
    }
}
