//! Deploy of a pasted Compose file. The first request returns the plan, and the second names that plan.

use super::{consent, pasted, plan};
use crate::fields::{FORM_MAX, Fields};
use crate::pages::{Address, Page};
use crate::response::{self, Response};
use crate::session::{Session, within};
use crate::view::parts::{self, Tone};
use crate::view::{self, text};
use api::model::StackSpec;
use api::plan_text;
use api::proto::stack_change::Action;
use api::proto::{DeployStackReply, DeployStackRequest, StackChange};
use api::wire::Marked;
use compose::FILE_LIMIT;
use http::StatusCode;
use hyper::body::Incoming;
use maud::{Markup, html};
use std::time::Duration;
use tonic::Status;

/// A byte of the file takes up to three in the form.
const BODY_MAX: usize = 3 * FILE_LIMIT + FORM_MAX;
/// The leader may ask registries.
const CALL_BOUND: Duration = Duration::from_secs(120);
const EXAMPLE: &str = "services:\n  web:\n    image: nginx:alpine\n    ports: [\"8080:80\"]";

/// Spares the manager the reading of a file whose deploy the leader would refuse.
fn check_role(session: &Session) -> Result<(), Status> {
    match session.may("DeployStack") {
        true => Ok(()),
        false => Err(Status::permission_denied(
            "only an admin may deploy; ask an administrator of the cluster",
        )),
    }
}

pub(crate) fn page(session: &Session, address: &Address) -> Result<Markup, Status> {
    check_role(session)?;
    Ok(html! {
        (parts::title("Deploy a stack"))
        form id="deploy" data-keep {
            div.card { div.body {
                label { "Name of the stack" input name="stack" value=(address.name()) autocapitalize="none" autocomplete="off" placeholder="shop"; }
                label { "Compose file" textarea name="file" rows="16" spellcheck="false" autocapitalize="none" wrap="off" placeholder=(EXAMPLE) required {} }
                p.muted { "The file can't use other files or variables. Nothing changes before you confirm the plan." }
                div.buttons { button.primary formnovalidate { "Show the plan" } }
            } }
            div.outcome tabindex="-1" {}
        }
    })
}

pub(crate) async fn submit(session: &Session, body: Incoming) -> Result<Response, Status> {
    check_role(session)?;
    let form = Fields::read(body, BODY_MAX).await?;
    let read = rpc::blocking(|| pasted::read(form.get("stack").trim(), form.get("file")));
    Ok(match read {
        Ok((spec, warnings)) => {
            let outcome =
                within(CALL_BOUND, plan_or_deploy(session, &form, &spec, &warnings)).await?;
            response::html(StatusCode::OK, outcome)
        }
        Err(errors) => response::html(
            StatusCode::BAD_REQUEST,
            html! { @for error in &errors { (parts::error(error)) } },
        ),
    })
}

async fn plan_or_deploy(
    session: &Session,
    form: &Fields,
    spec: &StackSpec,
    warnings: &[String],
) -> Result<Markup, Status> {
    if let Some(feature) = spec.newest_feature() {
        plan::require(session, feature).await?;
    }
    // A pasted file gets no variables.
    let inputs = api::proto::DeployInputs {
        has_unset_variables: form.get("file").contains('$'),
        ..api::proto::DeployInputs::default()
    };
    let request = DeployStackRequest {
        dry_run: Some(spec.into()),
        inputs: Some(inputs.clone()),
        level: api::model::LEVEL,
        ..DeployStackRequest::default()
    };
    let mut planned = with_remarks(session.write().deploy_stack(request).await?);
    planned.hide_unchecked_values();
    let digest = response::digest(&(&spec.name, form.get("file"), plan::digest(&planned.changes)));
    let line = text::command(&["deploy", "-c", "compose.yml", &spec.name]);
    let command = parts::command(&line);
    if form.get("plan") != digest {
        return Ok(html! {
            @if !form.get("plan").is_empty() {
                (parts::notice(Tone::Warn, "The file or the stack has changed since the plan. Nothing was deployed; this is the new plan."))
            }
            @for warning in warnings.iter().chain(&planned.notes) { (parts::notice(Tone::Warn, warning)) }
            (plan_card(&planned.changes, &consent::ask(planned.question.as_ref(), &[]), &digest, &command))
        });
    }
    let request = DeployStackRequest {
        spec: Some(spec.into()),
        inputs: Some(inputs),
        level: api::model::LEVEL,
        ..DeployStackRequest::default()
    };
    let accepted = consent::accepted(form);
    match session
        .write_accepting(&accepted)
        .deploy_stack(request)
        .await
    {
        Ok(done) => {
            let command = consent::command(line, &accepted);
            Ok(deployed(&spec.name, &with_remarks(done), &command))
        }
        Err(status) => {
            let question = api::consent::question(&status).ok_or(status)?;
            let effects = consent::ask(Some(&question), &accepted);
            Ok(plan_card(&planned.changes, &effects, &digest, &command))
        }
    }
}

/// Returns a reply whose notes begin with its remarks about data.
fn with_remarks(response: tonic::Response<DeployStackReply>) -> DeployStackReply {
    let (headers, mut reply, _) = response.into_parts();
    reply
        .notes
        .splice(..0, rpc::remarks::read(&headers).wire_text());
    reply
}

fn plan_card(changes: &[StackChange], effects: &Markup, digest: &str, command: &Markup) -> Markup {
    let is_destructive = changes
        .iter()
        .any(|change| change.action() == Action::Removed || change.tasks_stopped > 0);
    let content = html! {
        div.body {
            (view::plan::changes(changes, &plan_text::summary(changes)))
            @if !plan_text::is_idle(changes) {
                (effects)
                (command)
                div.buttons { button class=(if is_destructive { "danger" } else { "primary" }) name="plan" value=(digest) { "Deploy" } }
            }
        }
    };
    parts::card("plan", "Plan", &content)
}

fn deployed(stack: &str, done: &DeployStackReply, command: &Markup) -> Markup {
    let content = html! {
        div.body {
            (parts::notice(Tone::Good, &format!("Stack {stack} is being deployed.")))
            @for note in &done.notes { p { (parts::prose(note)) } }
            @for url in &done.urls { p { (view::services::route_link(url)) } }
            (command)
            div.buttons { a.button.primary href=(Page::Stack.url_of(stack)) { "Open the stack" } }
        }
    };
    parts::card("deployed", "Deployed", &content)
}
