//! The dialog that precedes an action: its effect, the user's choice, and its command.

use super::action::{Action, Verb};
use super::{consent, plan};
use crate::session::{Session, reason};
use crate::view::parts::{self, Tone};
use crate::view::{releases, text};
use api::message;
use api::proto::{ListRepositoriesRequest, PlanDrainRequest};
use maud::{Markup, html};
use rpc::messages::refusal;
use tonic::{Code, Status};

/// Content of a dialog.
struct Question {
    /// Text of the button, and beginning of the title.
    label: &'static str,
    body: Markup,
    /// The action stops tasks.
    is_destructive: bool,
}

/// Returns the dialog. An empty `value` gets its default.
pub(super) async fn render(session: &Session, mut action: Action) -> Result<Markup, Status> {
    let question = match action.verb {
        Verb::Scale => scale(session, &mut action).await?,
        Verb::Restart => Question {
            label: "Restart",
            body: html! { p { "All tasks are replaced, in the way of the service's updates. Its configuration stays." } },
            is_destructive: true,
        },
        Verb::Stop | Verb::StopStack => Question {
            label: "Stop",
            body: html! { p { "All tasks end, until you start or deploy them again. The configuration and the data stay." } },
            is_destructive: true,
        },
        Verb::Start | Verb::StartStack => Question {
            label: "Start",
            body: html! { p { "The stopped tasks start again. Jobs that have completed aren't repeated." } },
            is_destructive: false,
        },
        Verb::Rollback => rollback(session, &action).await?,
        Verb::Release => {
            if action.value.is_empty()
                && let Some(number) = session.releases(&action.name).await?.rollback_to
            {
                action.value = number.to_string();
            }
            release(session, &action).await?
        }
        Verb::Drain => drain(session, &action).await?,
        Verb::Activate => Question {
            label: "Activate",
            body: html! { p { "The node receives new tasks again. Running tasks stay where they are." } },
            is_destructive: false,
        },
        Verb::Move => relocate(session, &mut action).await?,
        Verb::BackUp => back_up(session, &action).await?,
        Verb::Restore | Verb::RestoreAt => restore(&action),
    };
    // The dialog also opens if the leader refuses the plan, because another value may work.
    let plan = plan::of(session, &action).await;
    if let Err(status) = &plan
        && matches!(
            status.code(),
            Code::PermissionDenied | Code::Unauthenticated
        )
    {
        return Err(status.clone());
    }
    Ok(html! {
        form {
            h2 id="dialog-title" { (question.label) " " (action.name) }
            input type="hidden" name="do" value=(action.verb.word());
            input type="hidden" name="name" value=(action.name);
            input type="hidden" name="from" value=(action.from);
            (question.body)
            @match &plan {
                Ok(None) => {}
                Ok(Some(plan)) => div id="plan" { input type="hidden" name="plan" value=(plan.digest); (plan.text) },
                Err(status) => div id="refusal" { (parts::error(reason(status))) },
            }
            (parts::command(&action.command()))
            div.outcome data-keep {}
            div.buttons {
                button type="button" data-close autofocus[question.is_destructive] { "Cancel" }
                button class=(if question.is_destructive { "danger" } else { "primary" }) disabled[plan.is_err()] { (question.label) }
            }
        }
    })
}

async fn scale(session: &Session, action: &mut Action) -> Result<Question, Status> {
    let now = session
        .service(&action.name)
        .await?
        .service
        .spec
        .mode
        .replicas()
        .unwrap_or_default();
    if action.value.is_empty() {
        action.value = now.to_string();
    }
    let surplus = now.saturating_sub(action.replicas().unwrap_or(now));
    let body = html! {
        label { "Number of tasks" input type="number" name="value" min="0" step="1" value=(action.value) required autofocus; }
        p id="effect" {
            "The service has " (text::count(now, "task")) " now."
            @if surplus > 0 { " " strong { "This stops " @if surplus == now { "all" } @else { (surplus) } " of them." } }
        }
    };
    Ok(Question {
        label: "Scale",
        body,
        is_destructive: surplus > 0,
    })
}

async fn rollback(session: &Session, action: &Action) -> Result<Question, Status> {
    let service = session.service(&action.name).await?.service;
    let body = html! {
        p { "The service returns to its configuration before the last change, or to the last one that worked. Tasks that differ from it are replaced." }
        @if let Some(previous) = &service.previous {
            @let images = (&service.spec.template.container.image, &previous.template.container.image);
            @if images.0 != images.1 { p { "Image: " code { (images.0) } " → " code { (images.1) } } }
        }
    };
    Ok(Question {
        label: "Roll back",
        body,
        is_destructive: true,
    })
}

async fn release(session: &Session, action: &Action) -> Result<Question, Status> {
    let (number, kept) = (
        action.release()?,
        session.releases(&action.name).await?.releases,
    );
    let target = kept.iter().find(|it| it.number == number).ok_or_else(|| {
        Status::not_found(format!(
            "release {number} is no longer kept; reload the page"
        ))
    })?;
    let body = html! {
        input type="hidden" name="value" value=(number);
        p {
            "Services, jobs and routes return to " strong { "release " (number) } " " (releases::badge(target))
            ", deployed " (text::ago(target.at))
            @if !target.user.is_empty() { " by " (target.user) }
            @if !target.message.is_empty() { ": " (target.message) }
        }
        p { "No backup is restored, and migrations don't run again." }
    };
    Ok(Question {
        label: "Roll back",
        body,
        is_destructive: true,
    })
}

async fn drain(session: &Session, action: &Action) -> Result<Question, Status> {
    let request = PlanDrainRequest {
        node: action.name.clone(),
        is_dry_run: true,
        ..PlanDrainRequest::default()
    };
    let plan = session.read().plan_drain(request).await?.into_inner();
    let body = html! {
        p { "The node's tasks move to other nodes, and it receives no new ones." }
        @for line in &plan.stops { (parts::notice(Tone::Warn, line)) }
        @if !plan.volumes.is_empty() {
            p { "To keep their services running, first " a href="volumes" { "move these volumes" } ": " (plan.volumes.join(", ")) }
        }
        (consent::ask(plan.question.as_ref(), &[]))
    };
    Ok(Question {
        label: "Drain",
        body,
        is_destructive: true,
    })
}

async fn relocate(session: &Session, action: &mut Action) -> Result<Question, Status> {
    let nodes = session.nodes(Vec::new()).await?;
    let ready = nodes.all.iter().filter(|view| view.state().0 == Tone::Good);
    let targets: Vec<String> = ready
        .map(|view| nodes.word(view.node.id))
        .filter(|word| *word != action.from)
        .collect();
    let Some(first) = targets.first() else {
        return Err(Status::failed_precondition(format!(
            "no other node is ready to take volume {}",
            action.name
        )));
    };
    if action.value.is_empty() {
        action.value.clone_from(first);
    }
    let body = html! {
        p { "The files are copied while the services run. Then the services stop for the last changes, and start on the other node. Their other volumes move too." }
        label { "From " (action.from) " to"
            select name="value" { @for target in &targets { option value=(target) selected[*target == action.value] { (target) } } }
        }
    };
    Ok(Question {
        label: "Move",
        body,
        is_destructive: true,
    })
}

fn restore(action: &Action) -> Question {
    let body = html! {
        @if action.verb == Verb::RestoreAt {
            label { "Time, with Z for UTC or an offset such as +01:00" input name="value" value=(action.value) required; }
        } @else {
            input type="hidden" name="value" value=(action.value);
        }
    };
    Question {
        label: "Restore",
        body,
        is_destructive: true,
    }
}

async fn back_up(session: &Session, action: &Action) -> Result<Question, Status> {
    let request = ListRepositoriesRequest::default();
    let repositories = session
        .read()
        .list_repositories(request)
        .await?
        .into_inner()
        .repositories;
    if repositories.is_empty() {
        return Err(refusal(
            Code::FailedPrecondition,
            message!("the cluster has no repository for backups"; "add one with {command}" => any_repository_create()),
        ));
    }
    let body = html! {
        p { "The files are copied while the services run. The services are frozen for the last changes." }
        @if let [only] = repositories.as_slice() { p { "Repository: " strong { (only.name) } } } @else {
            label { "Repository"
                select name="value" {
                    option value="" { "That of x-backup or of the last backup" }
                    @for row in &repositories { option value=(row.name) selected[row.name == action.value] { (row.name) } }
                }
            }
        }
    };
    Ok(Question {
        label: "Back up",
        body,
        is_destructive: false,
    })
}
