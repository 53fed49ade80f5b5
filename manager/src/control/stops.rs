//! Stops and starts of services and stacks.

use super::{Change, Control};
use api::model::ServiceStop;
use api::proto::{SelectedServices, StartServicesRequest, StopServicesRequest};
use api::state::State;
use planner::refusal::{Refusal, denied};
use planner::stops;
use tonic::Status;

/// Longest name of a signal, with room to spare. The node checks the name itself.
const SIGNAL_LEN_MAX: usize = 32;

pub async fn stop(
    control: &Control,
    request: StopServicesRequest,
) -> Result<SelectedServices, Status> {
    let stop = ServiceStop::try_from(request.stop.unwrap_or_default()).map_err(Refusal::from)?;
    if stop != ServiceStop::default() && !control.principal.may_call("Exec") {
        return Err(denied("only an admin may choose the signal or the timeout of a stop").into());
    }
    if stop
        .signal
        .as_ref()
        .is_some_and(|name| name.len() > SIGNAL_LEN_MAX)
    {
        return Err(Status::invalid_argument(
            "the name of the signal is too long",
        ));
    }
    control
        .change(|state, now| {
            let visible = control.visible(state);
            let services = stops::select(&visible, request.stack.as_deref(), &request.services)?;
            let (ops, answer) = stops::stopping(state, &services, &stop, now)?;
            Ok(Change { ops, answer })
        })
        .await
}

pub async fn start(
    control: &Control,
    request: StartServicesRequest,
) -> Result<SelectedServices, Status> {
    let select = |state: &State| {
        stops::select(
            &control.visible(state),
            request.stack.as_deref(),
            &request.services,
        )
    };
    // A service that this manager doesn't have yet is refused or started below.
    let selected = control.read_own(select).unwrap_or_default();
    let specs: Vec<_> = selected.iter().map(|service| &service.spec).collect();
    control
        .with_other_writers(&specs)
        .await
        .change(|state, now| {
            let (ops, answer) = stops::starting(state, &select(state)?, now);
            Ok(Change { ops, answer })
        })
        .await
}
