//! The plans of rollbacks and restores. A dialog shows the leader's dry run, and its form names that plan. So the click does
//! what the user has seen, or nothing.

use super::action::{Action, Verb};
use super::consent;
use crate::response;
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::plan;
use api::model::{Feature, Message};
use api::plan_text;
use api::proto::{
    DeployStackReply, GetStatusRequest, RestoreVolumeRequest, RollbackStackRequest, StackChange,
    stack_change,
};
use api::wire::{Marked, StackObject};
use maud::{Markup, html};
use tonic::Status;

pub(super) struct Plan {
    pub text: Markup,
    /// Identifies the plan.
    pub digest: String,
}

/// Returns the plan of an action, if it has one.
pub(super) async fn of(session: &Session, action: &Action) -> Result<Option<Plan>, Status> {
    match action.verb {
        Verb::Release => of_rollback(session, action).await.map(Some),
        Verb::Restore | Verb::RestoreAt => of_restore(session, action).await.map(Some),
        Verb::Scale
        | Verb::Restart
        | Verb::Rollback
        | Verb::Stop
        | Verb::Start
        | Verb::StopStack
        | Verb::StartStack
        | Verb::Drain
        | Verb::Activate
        | Verb::Move
        | Verb::BackUp => Ok(None),
    }
}

async fn of_rollback(session: &Session, action: &Action) -> Result<Plan, Status> {
    let request = RollbackStackRequest {
        dry_run: true,
        ..action.rollback_request()?
    };
    let (headers, mut planned, _) = session.write().rollback_stack(request).await?.into_parts();
    let summary = if planned.changes.is_empty() {
        planned.changes = names_only(&planned);
        format!("{}.", plan_text::counts(&planned.changes))
    } else {
        plan_text::summary(&planned.changes)
    };
    let mut remarks = rpc::remarks::read(&headers);
    remarks.extend(planned.remarks());
    Ok(Plan {
        text: html! {
            (plan::changes(&planned.changes, &summary))
            (notes(&remarks))
            (consent::ask(planned.question.as_ref(), &[]))
        },
        digest: digest(&planned.changes),
    })
}

/// Returns the changes without their settings and tasks, which the leader withholds from operators.
fn names_only(planned: &DeployStackReply) -> Vec<StackChange> {
    let mut changes = Vec::new();
    for (action, objects) in [
        (stack_change::Action::Created, &planned.created),
        (stack_change::Action::Changed, &planned.updated),
        (stack_change::Action::Removed, &planned.removed),
        (stack_change::Action::Unchanged, &planned.unchanged),
    ] {
        for text in objects {
            let StackObject { kind, name } = StackObject::from_wire(text);
            changes.push(StackChange {
                kind: kind.into(),
                name: name.into(),
                action: action.into(),
                ..StackChange::default()
            });
        }
    }
    changes
}

async fn of_restore(session: &Session, action: &Action) -> Result<Plan, Status> {
    let request = RestoreVolumeRequest {
        dry_run: true,
        ..action.restore_request()?
    };
    require(session, plan_text::RESTORE_PLAN).await?;
    let (headers, planned, _) = session.write().restore_volume(request).await?.into_parts();
    let mut remarks = rpc::remarks::read(&headers);
    remarks.extend(Vec::<Message>::from_wire(
        planned.notes.clone(),
        planned.notes_marks.clone(),
    ));
    let snapshot = planned.state.as_ref().map(|state| &state.snapshot);
    Ok(Plan {
        text: html! {
            @for line in plan_text::restore(&planned, jiff::Timestamp::now()) { p { (line) } }
            (notes(&remarks))
            (consent::ask(planned.question.as_ref(), &[]))
        },
        digest: response::digest(&(&action.value, snapshot, &planned.volumes, &planned.node)),
    })
}

fn notes(remarks: &[Message]) -> Markup {
    html! {
        @for remark in remarks {
            @let tone = if remark.is_warning() { Tone::Warn } else { Tone::Idle };
            @let text = remark.to_string();
            (parts::notice(tone, &text))
        }
    }
}

/// Identifies the changes of a stack. The numbers of tasks are left out, because they change while tasks restart.
pub(super) fn digest(changes: &[StackChange]) -> String {
    let objects: Vec<_> = changes
        .iter()
        .map(|change| (&change.kind, &change.name, change.action, &change.settings))
        .collect();
    response::digest(&objects)
}

/// Refuses a feature that a leader of an earlier release would ignore without an error.
pub(super) async fn require(session: &Session, feature: Feature) -> Result<(), Status> {
    let status = session
        .write()
        .get_status(GetStatusRequest::default())
        .await?;
    feature
        .require(status.get_ref().level)
        .map_err(|missing| Status::failed_precondition(missing.to_string()))
}
