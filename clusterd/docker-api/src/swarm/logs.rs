//! Logs of services and tasks.

use super::{services, tasks};
use crate::Api;
use crate::protocol::response::{self, BodySender};
use crate::protocol::{ApiError, Request, Response, Result, time};
use api::model::Service;
use api::proto::{LogRecord, LogsRequest};
use api::{Streaming, convert};
use bytes::Bytes;
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of the stream whose content clients report as an error.
const ERROR_STREAM: u8 = 3;
/// Maximum number of tasks whose details are cached.
const DETAILS_MAX: usize = 2_048;

pub(super) async fn of_service(api: &Arc<Api>, name: &str, request: Request) -> Result<Response> {
    let service = services::find(api, name).await?;
    logs(api, &service, service.id.to_string(), request).await
}

pub(super) async fn of_task(api: &Arc<Api>, name: &str, request: Request) -> Result<Response> {
    let (task, _) = tasks::find(api, name).await?;
    let service = services::find(api, &task.service.to_string()).await?;
    logs(api, &service, task.id.to_string(), request).await
}

async fn logs(
    api: &Arc<Api>,
    service: &Service,
    target: String,
    request: Request,
) -> Result<Response> {
    let (stdout, stderr) = (request.flag("stdout"), request.flag("stderr"));
    if !stdout && !stderr {
        return Err(ApiError::invalid(
            "choose a stream with stdout=1 or stderr=1",
        ));
    }
    let tail = match request.param("tail") {
        Some("all") => None,
        _ => request
            .number::<i64>("tail")?
            .and_then(|lines| lines.try_into().ok()),
    };
    let since = request.param("since").map(time::parse).transpose()?;
    let query = LogsRequest {
        target,
        follow: request.flag("follow"),
        tail,
        since: since.map(Timestamp::as_millisecond),
        ..LogsRequest::default()
    };
    let records = api.control().logs(query).await?.into_inner();
    let tty = service.spec.template.container.tty;
    let (body, response) = response::stream(response::output_type(tty, request.version));
    let writer = Writer {
        api: api.clone(),
        tty,
        stdout,
        stderr,
        timestamps: request.flag("timestamps"),
        details: request.flag("details").then(BTreeMap::new),
    };
    support::task::spawn(async move {
        tokio::select! {
            () = writer.copy(records, &body) => {}
            () = body.closed() => {}
        }
    });
    Ok(response)
}

/// Converts log records to Docker's frames.
struct Writer {
    api: Arc<Api>,
    tty: bool,
    stdout: bool,
    stderr: bool,
    timestamps: bool,
    /// Start of the lines of each task, if the client has requested details.
    details: Option<BTreeMap<Bytes, String>>,
}

impl Writer {
    /// Sends all lines, and then an error if the log is incomplete.
    async fn copy(mut self, mut records: Streaming<LogRecord>, body: &BodySender) {
        let mut problem = None;
        loop {
            let record = match records.message().await {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(status) => {
                    problem = Some(status.message().to_owned());
                    break;
                }
            };
            let is_chosen = if record.stderr {
                self.stderr
            } else {
                self.stdout
            };
            if record.notice.is_empty() && is_chosen {
                match self.frame(&record).await {
                    Ok(frame) => _ = body.send(frame).await,
                    Err(error) => problem = Some(error.message),
                }
            } else if !record.notice.is_empty() && !record.delayed {
                problem = Some(record.notice);
            }
        }
        if let Some(problem) = problem {
            let text = format!("the log is incomplete: {problem}\n");
            let mut frame = response::output_frame(self.tty, true, text.as_bytes()).to_vec();
            if !self.tty {
                frame[0] = ERROR_STREAM;
            }
            body.send(frame.into()).await;
        }
    }

    async fn frame(&mut self, record: &LogRecord) -> Result<Bytes> {
        let mut line = Vec::new();
        if self.timestamps {
            let at = Timestamp::from_nanosecond(record.at_ns.into()).unwrap_or_default();
            line.extend(time::format(at).bytes().chain(*b" "));
        }
        if let Some(cache) = &mut self.details {
            if !cache.contains_key(&record.task_id) {
                if cache.len() == DETAILS_MAX {
                    cache.clear();
                }
                cache.insert(
                    record.task_id.clone(),
                    details(&self.api, &record.task_id).await?,
                );
            }
            line.extend_from_slice(cache[&record.task_id].as_bytes());
        }
        line.extend_from_slice(&record.line);
        if !record.partial {
            line.push(b'\n');
        }
        Ok(response::output_frame(self.tty, record.stderr, &line))
    }
}

/// Returns the attributes from which clients derive a line's prefix.
async fn details(api: &Api, task: &Bytes) -> Result<String> {
    let id = convert::task_id(task).map_err(ApiError::internal)?;
    let (task, _) = tasks::find(api, &id.to_string()).await?;
    let node = task.node.map(|node| node.to_string()).unwrap_or_default();
    Ok(format!(
        "com.docker.swarm.node.id={node},com.docker.swarm.service.id={},com.docker.swarm.task.id={id} ",
        task.service
    ))
}
