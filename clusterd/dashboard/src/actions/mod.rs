//! Actions. `GET action` returns the dialog that asks, and `POST action` with the dialog's form runs the action.

mod action;
mod backups;
mod consent;
pub mod deploy;
mod dialog;
mod pasted;
mod plan;

use api::wire::Marked;
pub(crate) use backups::Backups;

use crate::fields::Fields;
use crate::response::{self, Response};
use crate::session::{Client, Session, within};
use crate::view::parts::{self, Tone};
use crate::view::text;
use action::{Action, Verb};
use api::proto::{
    Availability, BackUpVolumeRequest, RestartServiceRequest, RollbackServiceRequest,
    ScaleServiceRequest, StartServicesRequest, StopServicesRequest, UpdateNodeRequest, VolumePlace,
};
use http::StatusCode;
use maud::html;
use std::time::Duration;
use tonic::Status;

const CALL_BOUND: Duration = Duration::from_secs(60);

/// Returns the dialog of an action.
pub(crate) async fn ask(session: &Session, query: &Fields) -> Result<Response, Status> {
    let dialog = within(CALL_BOUND, dialog::render(session, Action::parse(query)?)).await?;
    Ok(response::html(StatusCode::OK, dialog))
}

/// Runs an action, and returns a message with its command. If its effects lack consent, returns them for its dialog instead.
pub(crate) async fn run(session: &Session, form: &Fields) -> Result<Response, Status> {
    let action = Action::parse(form)?;
    within(CALL_BOUND, check_plan(session, &action, form.get("plan"))).await?;
    let mut remarks = Vec::new();
    let accepted = consent::accepted(form);
    let client = session.write_accepting(&accepted);
    let outcome = match within(CALL_BOUND, call(session, client, &action, &mut remarks)).await {
        Ok(outcome) => outcome,
        Err(status) => {
            let question = api::consent::question(&status).ok_or(status)?;
            let effects = consent::ask(Some(&question), &accepted);
            return Ok(response::html(StatusCode::CONFLICT, effects));
        }
    };
    let message = html! {
        @for remark in &remarks { (parts::notice(Tone::Warn, remark)) }
        (parts::notice(Tone::Good, &outcome))
        (consent::command(action.command(), &accepted))
    };
    Ok(response::html(StatusCode::OK, message))
}

/// Refuses an action whose plan is no longer the one that its dialog has shown.
async fn check_plan(session: &Session, action: &Action, shown: &str) -> Result<(), Status> {
    if shown.is_empty() {
        return Ok(());
    }
    match plan::of(session, action).await? {
        Some(plan) if plan.digest != shown => Err(Status::aborted(
            "the plan has changed, so nothing was done; check the new plan, and confirm it",
        )),
        _ => Ok(()),
    }
}

/// Returns the outcome, and adds the remarks of the reply.
async fn call(
    session: &Session,
    mut client: Client,
    action: &Action,
    remarks: &mut Vec<String>,
) -> Result<String, Status> {
    let name = &action.name;
    let availability = |availability: Availability| UpdateNodeRequest {
        node: name.clone(),
        availability: Some(availability.into()),
        ..UpdateNodeRequest::default()
    };
    Ok(match action.verb {
        Verb::Scale => {
            let replicas = action.replicas()?;
            let reply = client
                .scale_service(ScaleServiceRequest {
                    service: name.clone(),
                    replicas,
                })
                .await?;
            *remarks = rpc::remarks::read(reply.metadata()).wire_text();
            format!("Scaling {name} to {}.", text::count(replicas, "task"))
        }
        Verb::Restart => {
            let reply = client
                .restart_service(RestartServiceRequest {
                    service: name.clone(),
                })
                .await?;
            *remarks = rpc::remarks::read(reply.metadata()).wire_text();
            format!("Restarting {name}.")
        }
        Verb::Rollback => {
            let reply = client
                .rollback_service(RollbackServiceRequest {
                    service: name.clone(),
                })
                .await?;
            *remarks = rpc::remarks::read(reply.metadata()).wire_text();
            format!("Rolling {name} back.")
        }
        Verb::Stop | Verb::StopStack => {
            let mut request = StopServicesRequest::default();
            if action.verb == Verb::StopStack {
                request.stack = Some(name.clone());
            } else {
                request.services.push(name.clone());
            }
            client.stop_services(request).await?;
            format!("Stopping {name}.")
        }
        Verb::Start | Verb::StartStack => {
            let mut request = StartServicesRequest::default();
            if action.verb == Verb::StartStack {
                request.stack = Some(name.clone());
            } else {
                request.services.push(name.clone());
            }
            client.start_services(request).await?;
            format!("Starting {name}.")
        }
        Verb::Release => {
            let number = action.release()?;
            let reply = client.rollback_stack(action.rollback_request()?).await?;
            *remarks = rpc::remarks::read(reply.metadata()).wire_text();
            format!("Rolling {name} back to release {number}.")
        }
        Verb::Drain => {
            client
                .update_node(availability(Availability::Drain))
                .await?;
            format!("Draining {name}.")
        }
        Verb::Activate => {
            client
                .update_node(availability(Availability::Active))
                .await?;
            format!("Node {name} accepts tasks again.")
        }
        Verb::Move => {
            let place = VolumePlace {
                name: name.clone(),
                node: action.value.clone(),
                from: action.from.clone(),
            };
            let status = client.move_volume(place).await?.into_inner();
            let started = format!("Moving {} to {}.", status.volumes.join(", "), status.to);
            std::iter::once(started)
                .chain(status.notes)
                .collect::<Vec<_>>()
                .join("\n")
        }
        Verb::Restore | Verb::RestoreAt => {
            let request = action.restore_request()?;
            let status = client.restore_volume(request).await?.into_inner();
            *remarks = status.notes;
            format!(
                "Restoring {}. The restore continues if you close this page.",
                status.volumes.join(", ")
            )
        }
        Verb::BackUp => {
            let place = VolumePlace {
                name: name.clone(),
                node: action.from.clone(),
                from: String::new(),
            };
            let request = BackUpVolumeRequest {
                place: Some(place),
                repository: action.value.clone(),
                ..BackUpVolumeRequest::default()
            };
            session
                .dashboard
                .backups
                .start(client, name, request)
                .await?;
            format!("Backing up {name}. The backup continues if you close this page.")
        }
    })
}
