//! `GET logs`: the last lines of the stack, or of one of its services.

use super::caller::Caller;
use super::tail::Tail;
use crate::fields::Fields;
use crate::response::Response;
use api::proto::LogsRequest;
use api::text::format_timestamp;
use http::StatusCode;
use tonic::Status;

const LINES_DEFAULT: u32 = 200;
const LINES_MAX: u32 = 10_000;

pub(super) async fn answer(caller: &Caller, query: &Fields) -> Result<Response, Status> {
    let lines = super::number(query, "tail")?.unwrap_or(LINES_DEFAULT);
    if lines > LINES_MAX {
        return Err(Status::invalid_argument(format!(
            "?tail= may be at most {LINES_MAX}"
        )));
    }
    caller.existing_releases().await?;
    let service = query.get("service");
    let request = LogsRequest {
        target: match service {
            "" => caller.stack.clone(),
            name => caller.service_name(name).await?,
        },
        is_stack: service.is_empty(),
        tail: Some(lines.into()),
        ..LogsRequest::default()
    };
    let mut records = caller.client().logs(request).await?.into_inner();
    let mut output = Tail::default();
    while let Some(record) = records.message().await? {
        if record.notice.is_empty() {
            let time = format_timestamp(record.at_ns / 1_000_000);
            output.push_line(&format!(
                "{time} {} | {}",
                record.task,
                String::from_utf8_lossy(&record.line)
            ));
        } else {
            output.push_line(&format!("warning: {}", record.notice));
        }
    }
    // Each task has sent this many.
    output.keep_lines(lines as usize);
    Ok(output.into_response(StatusCode::OK))
}
