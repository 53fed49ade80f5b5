//! Restart of a service: an update that changes no setting.

use super::{Change, Control, services};
use api::message;
use api::model::Service;
use api::proto::{self, RestartServiceRequest};
use api::state::Op;
use planner::refusal::Refusal;
use planner::{lookup, stops};
use tonic::Status;

pub async fn restart(
    control: &Control,
    request: RestartServiceRequest,
) -> Result<proto::Service, Status> {
    let id = control
        .change(|state, _| {
            let service = lookup::service(&control.visible(state), &request.service)?;

            Ok(Change {
                ops: restarting(&service)?,
                answer: service.id,
            })
        })
        .await?;
    services::get(control, |state| state.services().get(&id).cloned())
}

/// Returns the change that replaces all tasks by the service's update policy, and starts a stopped service. They keep their image.
fn restarting(service: &Service) -> Result<Vec<Op>, Refusal> {
    let spec = &service.spec;
    if spec.schedule.is_some() {
        return Err(Refusal::invalid(message!(
            "service {} runs on a schedule", spec.name;
            "{command} runs it now" => service_run(&spec.name)
        )));
    }
    let mut ops = vec![stops::replacement(service)];
    ops.extend(stops::start(service));
    Ok(ops)
}
