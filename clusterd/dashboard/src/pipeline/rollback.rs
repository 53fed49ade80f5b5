//! `POST rollback`: returns the stack to an earlier release, without its data, and waits for the result.

use super::caller::Caller;
use crate::fields::Fields;
use crate::response::{self, Response};
use api::model::{LEVEL, ReleaseResult};
use api::proto::{ReleaseRow, RollbackStackRequest};
use http::StatusCode;
use hyper::body::{Body, Incoming};
use tonic::Status;

pub(super) async fn answer(
    caller: &Caller,
    query: &Fields,
    body: &Incoming,
) -> Result<Response, Status> {
    if body.size_hint().lower() > 0 {
        return Err(Status::invalid_argument(
            "a rollback takes no body; name a release in the URL, as in ?to=7",
        ));
    }
    let stack = &caller.stack;
    let to = super::number(query, "to")?;
    let releases = caller.existing_releases().await?;
    if let Some(number) = to
        && releases.iter().all(|release| release.number != number)
    {
        return Err(Status::not_found(format!(
            "stack {stack} keeps no release {number}; /stacks/{stack}/status lists its releases"
        )));
    }
    let request = RollbackStackRequest {
        stack: stack.clone(),
        to,
        level: LEVEL,
        ..RollbackStackRequest::default()
    };
    let response = caller.client().rollback_stack(request).await?;
    let warnings = rpc::remarks::read(response.metadata());
    let reply = response.into_inner();
    let mut lines: Vec<String> = warnings
        .iter()
        .chain(&reply.remarks())
        .map(ToString::to_string)
        .collect();
    let target = reply.restores.unwrap_or_default();
    let Some(number) = reply.release else {
        return Ok(response::text(
            StatusCode::OK,
            &format!("Stack {stack} is on release {target} already."),
        ));
    };

    let release = caller.wait_for(|| ended_release(caller, number)).await?;
    let result = release.outcome();
    lines.extend(release.notes);
    let code = match result {
        ReleaseResult::Succeeded => {
            lines.push(format!(
                "Stack {stack} is back on release {target}, as release {number}."
            ));
            StatusCode::OK
        }
        ReleaseResult::Failed => {
            lines.push(format!(
                "error: the rollback to release {target} has failed: {}",
                release.reason
            ));
            lines.extend(release.aftermath);
            lines.push(
                "To return to the last release that worked, POST rollback without ?to=.".to_owned(),
            );
            StatusCode::UNPROCESSABLE_ENTITY
        }
        ReleaseResult::Replaced | ReleaseResult::Deploying => return Err(replaced()),
    };
    Ok(response::text(code, &lines.join("\n")))
}

async fn ended_release(caller: &Caller, number: u32) -> Result<Option<ReleaseRow>, Status> {
    let release = caller
        .releases()
        .await?
        .into_iter()
        .find(|release| release.number == number)
        .ok_or_else(replaced)?;
    let has_ended = release.outcome() != ReleaseResult::Deploying && !release.is_returning;
    Ok(has_ended.then_some(release))
}

fn replaced() -> Status {
    Status::aborted("another change has replaced this rollback")
}
