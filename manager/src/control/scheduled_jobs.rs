//! Scheduled jobs: runs that users start, and the remarks of deploys.

use super::{Change, Control};
use api::proto::{self, RunJobRequest};
use planner::lookup;
use planner::refusal::Refusal;
use tonic::Status;

pub async fn run(control: &Control, request: RunJobRequest) -> Result<proto::JobRun, Status> {
    control
        .change(|state, at| {
            let service = lookup::service(state, &request.service)?;
            let hint = match service.spec.schedule {
                Some(_) => "",
                None => "and a command after `--` runs with its settings",
            };
            let (op, run) = scheduler::run_now(&service, at)
                .map_err(|reason| Refusal::first(reason.joined(", ", hint)))?;
            Ok(Change {
                ops: vec![op],
                answer: (&run).into(),
            })
        })
        .await
}
