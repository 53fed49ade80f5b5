//! Restart of a service: an update that changes no setting.

use super::{Change, Control, services};
use api::message;
use api::model::Service;
use api::proto::{self, RestartServiceRequest};
use api::state::Op;
use planner::lookup;
use planner::refusal::Refusal;
use tonic::Status;

pub async fn restart(
    control: &Control,
    request: RestartServiceRequest,
) -> Result<proto::Service, Status> {
    let id = control
        .change(|state, _| {
            let service = lookup::service(&control.visible(state), &request.service)?;

            Ok(Change {
                ops: vec![restarting(&service)?],
                answer: service.id,
            })
        })
        .await?;
    services::get(control, |state| state.services().get(&id).cloned())
}

/// Returns the change that replaces all tasks by the service's update policy. They keep their image.
fn restarting(service: &Service) -> Result<Op, Refusal> {
    let mut spec = service.spec.clone();
    if spec.schedule.is_some() {
        return Err(Refusal::invalid(message!(
            "service {} runs on a schedule", spec.name;
            "{command} runs it now" => service_run(&spec.name)
        )));
    }
    spec.template.force = spec.template.force.wrapping_add(1);
    Ok(Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    })
}
