//! `GET status`: the services, the releases and the last deploy, as JSON.

use super::caller::Caller;
use crate::response::{self, Response};
use api::model::SourceRun;
use api::proto::ReleaseRow;
use http::StatusCode;
use serde::Serialize;
use tonic::Status;

#[derive(Serialize)]
struct StackStatus<'a> {
    stack: &'a str,
    is_paused: bool,
    services: Vec<ServiceStatus>,
    /// The newest first.
    releases: Vec<ReleaseStatus>,
    last_run: Option<RunStatus>,
}

#[derive(Serialize)]
struct ServiceStatus {
    name: String,
    image: String,
    is_job: bool,
    running: u32,
    wanted: u32,
    completed: u32,
    release: Option<u32>,
}

#[derive(Serialize)]
struct ReleaseStatus {
    number: u32,
    /// Milliseconds since the Unix epoch.
    at: i64,
    user: String,
    message: String,
    result: &'static str,
    reason: String,
    restores: Option<u32>,
    returned_to: Option<u32>,
}

impl From<ReleaseRow> for ReleaseStatus {
    fn from(row: ReleaseRow) -> Self {
        Self {
            result: row.outcome().as_str(),
            number: row.number,
            at: row.at,
            user: row.user,
            message: row.message,
            reason: row.reason,
            restores: row.restores,
            returned_to: row.returned_to,
        }
    }
}

#[derive(Serialize)]
struct RunStatus {
    #[serde(flatten)]
    run: SourceRun,
    output: Option<String>,
}

pub(super) async fn answer(caller: &Caller) -> Result<Response, Status> {
    let source = caller.source().await?;
    let mut last_run = None;
    if let Some(run) = source.runs.into_iter().next() {
        let output = caller.output(run.number).await;
        last_run = Some(RunStatus { run, output });
    }
    let releases = caller
        .releases()
        .await?
        .into_iter()
        .map(Into::into)
        .collect();
    let services = caller
        .services()
        .await?
        .into_iter()
        .map(|(service, row)| ServiceStatus {
            name: service.spec.name,
            image: service.spec.template.container.image,
            is_job: service.spec.job,
            running: row.running,
            wanted: row.wanted,
            completed: row.completed,
            release: row.release,
        });
    let status = StackStatus {
        stack: &caller.stack,
        is_paused: source.is_paused,
        services: services.collect(),
        releases,
        last_run,
    };
    let json = serde_json::to_string_pretty(&status)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(response::with_body(
        StatusCode::OK,
        "application/json",
        response::whole(json + "\n"),
    ))
}
