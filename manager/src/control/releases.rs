//! Releases of stacks: list, compare, roll back.

use super::deploy::{self, Author, Rollback};
use super::{Change, Control, actor, images, lookup};
use crate::refusal::Refusal;
use api::model::{Release, ReleaseResult};
use api::proto::{
    self, CompareReleasesReply, CompareReleasesRequest, DeployStackReply, Done, ListReleasesReply,
    ListReleasesRequest, ReleaseImage, ReleaseRow, ReportRoutesRequest, RollbackStackRequest,
};
use api::state::{State, Stored};
use tonic::Status;

pub async fn list(
    control: &Control,
    request: ListReleasesRequest,
) -> Result<ListReleasesReply, Status> {
    let name = &request.stack;
    let reply = control.read_visible(|state| {
        lookup::stack(state, name)?;
        let last = state.releases(name).take(1);
        Ok::<_, Refusal>(ListReleasesReply {
            releases: state.releases(name).map(|it| row(control, &it)).collect(),
            rollback_to: state.rollback_target(name).map(|target| target.number),
            notices: last.flat_map(|it| it.content.notices.clone()).collect(),
        })
    });
    Ok(reply.await??)
}

fn row(control: &Control, stored: &Stored<'_, Release>) -> ReleaseRow {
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
    ReleaseRow {
        number: release.number,
        at: stored.meta.created_at.0,
        user: release.user.clone(),
        message: release.message.clone(),
        restores: release.restores,
        result: proto::ReleaseResult::from(release.result).into(),
        // The reason for which a task gets no node may name a service of another stack.
        reason: match control.is_limited() {
            true => String::new(),
            false => release.reason.clone(),
        },
        images: images.collect(),
        commit: release.commit.clone(),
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

pub async fn report_routes(
    control: &Control,
    request: ReportRoutesRequest,
) -> Result<Done, Status> {
    let changed = control.change_stack(&request.stack, |state, _| {
        let release = lookup::release(state, &request.stack, request.number)?;
        let judged = match &request.failure {
            Some(failure) => Release {
                is_final: true,
                ..release.with_result(ReleaseResult::Failed, failure)
            },
            // The scheduler judges it again.
            None if release.is_final => Release {
                is_final: false,
                ..release.with_result(ReleaseResult::Deploying, "")
            },
            None => release.clone(),
        };
        let op = (judged != *release).then(|| state.put_record(&judged.record_name(), judged));
        Ok(Change {
            ops: Vec::from_iter(op),
            answer: Done {},
        })
    });
    changed.await
}

pub async fn rollback(
    control: &Control,
    request: RollbackStackRequest,
) -> Result<DeployStackReply, Status> {
    let rollback = Rollback {
        stack: &request.stack,
        to: request.to,
        show_values: request.show_values,
        with_data: request.with_data,
    };
    if request.with_data && !control.principal.may_call("RestoreVolume") {
        return Err(super::permission::denied(
            "--data replaces the data of volumes, which only an administrator may do",
        )
        .into());
    }
    let target = |state: &State| {
        let release = lookup::rollback_target(state, rollback.stack, rollback.to)?;
        Ok::<_, Refusal>(release.services.clone())
    };
    let specs = control.read_visible(target).await??;
    let specs: Vec<_> = specs.iter().collect();
    let masked = |refusal| without_cause(control, &request.stack, refusal);
    let checked = deploy::check_route_ports(control, &specs, Some(&request.stack)).await;
    checked.map_err(masked)?;
    // Without a chosen build, nodes would look the name up again.
    let mut unpinned = specs.clone();
    unpinned.retain(|spec| spec.template.container.pinned_image.is_none());
    let reviewed = images::review::review(control, &unpinned).await;
    reviewed.map_err(masked)?;
    let changed = control.change_stack(&request.stack, |state, at| {
        let author = Author {
            user: actor::text(state, &control.principal).unwrap_or_default(),
            message: request.message.clone(),
            ..Author::default()
        };
        let planned = deploy::rollback(state, &rollback, &author, at, rand::random);
        let (mut ops, mut answer) = planned.map_err(masked)?;
        if request.dry_run {
            control.judge(state, &mut ops, at)?;
            (ops, answer.release) = (Vec::new(), None);
        }
        Ok(Change { ops, answer })
    });
    let mut reply = changed.await?;
    if !control.principal.sees_values() {
        reply.changes.clear();
    }
    if control.is_limited() {
        reply.notes.clear();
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
