//! `POST /hooks/STACK`: a webhook or a pipeline asks the leader to poll a stack's source. The managers check the secret.

use crate::fields::Fields;
use crate::response::{self, Response};
use crate::server::Dashboard;
use crate::session::{unreadable, within};
use api::model::{RunResult, StackSource};
use api::proto::{Confidential, NotifySourceRequest, SourceName, SourceRow};
use http::header::RETRY_AFTER;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

const BODY_BYTES_MAX: usize = 3 << 20;
const CALL_BOUND: Duration = Duration::from_secs(10);
/// Longest wait for a commit, below the time that the proxy and CDNs wait for a response.
const WAIT_MAX: Duration = Duration::from_secs(45);
const POLL_PAUSE: Duration = Duration::from_millis(250);
/// Shortest start of a commit's id.
const COMMIT_MIN: usize = 7;
/// Headers with an HMAC of the body, and those with the secret itself. Each with the start of its value.
const SIGNATURES: [(&str, &str); 3] = [
    ("x-hub-signature-256", "sha256="),
    ("x-gitea-signature", ""),
    ("x-forgejo-signature", ""),
];
const SECRETS: [(&str, &str); 2] = [("x-gitlab-token", ""), ("authorization", "Bearer ")];

/// Bodies of unknown senders that are in memory at one time.
static BODIES: Semaphore = Semaphore::const_new(8);

pub(crate) async fn answer(
    dashboard: &Dashboard,
    stack: &str,
    request: Request<Incoming>,
) -> Response {
    let (status, text) = notify(dashboard, stack, request)
        .await
        .unwrap_or_else(|status| match status.code() {
            Code::Unauthenticated => (
                StatusCode::UNAUTHORIZED,
                "The secret or the stack is wrong.".into(),
            ),
            Code::InvalidArgument => (StatusCode::BAD_REQUEST, status.message().into()),
            // Other errors describe the cluster, and the sender may be unknown.
            _ => (
                StatusCode::SERVICE_UNAVAILABLE,
                "The managers don't answer; try again.".into(),
            ),
        });
    let mut response = response::text(status, &format!("{text}\n"));
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(RETRY_AFTER, 1.into());
    }
    response
}

async fn notify(
    dashboard: &Dashboard,
    stack: &str,
    request: Request<Incoming>,
) -> Result<(StatusCode, String), Status> {
    let (head, body) = request.into_parts();
    let query = Fields::parse(head.uri.query().unwrap_or_default().as_bytes());
    let commit = query.get("commit").to_ascii_lowercase();
    if head.uri.query().is_some()
        && (commit.len() < COMMIT_MIN || !commit.bytes().all(|b| b.is_ascii_hexdigit()))
    {
        return Err(Status::invalid_argument(
            "The query is not valid; write ?commit=ID.",
        ));
    }
    let value =
        |(name, start): &(&str, &str)| head.headers.get(*name)?.to_str().ok()?.strip_prefix(*start);
    // Without a secret, Gitea sends empty signatures.
    let signature = SIGNATURES
        .iter()
        .filter_map(value)
        .find(|it| !it.is_empty());
    // Of a form, Gitea and Forgejo sign only one field.
    let is_form = value(&("content-type", "application/x-www-form-urlencoded")).is_some();
    let signs_field = is_form && SIGNATURES[1..].iter().any(|it| value(it).is_some());
    let proof = signature
        .or_else(|| SECRETS.iter().find_map(value))
        .ok_or_else(|| Status::unauthenticated(""))?;
    let mut client = dashboard.own_client(false);
    let notified = within(CALL_BOUND, async {
        let (mut content, mut _permit) = (None, None);
        let mut body = Limited::new(body, BODY_BYTES_MAX);
        if signature.is_some() {
            _permit = BODIES.acquire().await.ok();
            let read = body.collect().await;
            content = Some(
                read.map_err(|_| Status::invalid_argument("The body is incomplete or too large."))?
                    .to_bytes(),
            );
            content = content.map(|body| {
                match Fields::parse(if signs_field { &body } else { b"" }).get("payload") {
                    "" => body,
                    field => field.to_owned().into(),
                }
            });
        } else {
            // A close with unread bytes would reset the connection, and the sender would miss the answer.
            while let Some(Ok(_)) = body.frame().await {}
        }
        let proof = Some(Confidential {
            text: proof.trim().into(),
        });
        client
            .notify_source(NotifySourceRequest {
                stack: stack.into(),
                proof,
                body: content,
            })
            .await
    });
    let mut source = source_of(Some(notified.await?.into_inner()))?;
    if commit.is_empty() {
        return Ok((StatusCode::ACCEPTED, "Accepted.".into()));
    }
    let (requested, end) = (source.requested, Instant::now() + WAIT_MAX);
    loop {
        if let Some(result) = result(&source, &commit, requested) {
            return Ok(result);
        }
        if Instant::now() >= end {
            return Ok((
                StatusCode::SERVICE_UNAVAILABLE,
                "The commit is being deployed; ask again.".into(),
            ));
        }
        sleep(POLL_PAUSE).await;
        let listed = within(
            CALL_BOUND,
            client.list_sources(SourceName {
                stack: stack.into(),
            }),
        )
        .await?;
        source = source_of(listed.into_inner().sources.pop())?;
    }
}

fn source_of(row: Option<SourceRow>) -> Result<StackSource, Status> {
    let source = row
        .and_then(|row| row.source)
        .ok_or_else(|| Status::unauthenticated(""))?;
    source.try_into().map_err(unreadable)
}

/// Returns the answer for a pipeline, once a poll after its request has ended.
fn result(source: &StackSource, commit: &str, requested: u64) -> Option<(StatusCode, String)> {
    let run = source
        .runs
        .iter()
        .find(|run| run.commit.starts_with(commit));
    // A later commit may be running already.
    let is_passed = run.is_some_and(|run| run.number < source.runs[0].number);
    let is_settled =
        source.running().is_none() && (source.answered >= requested || source.is_paused);
    let refusal = |text: &str| {
        (
            StatusCode::CONFLICT,
            format!("The commit was not deployed: {text}."),
        )
    };
    Some(match run {
        _ if !(is_settled || is_passed && source.answered >= requested) => return None,
        Some(run) if run.is_cancelled => refusal(&run.reason),
        Some(run) if run.result == RunResult::Succeeded && run.is_rolled_back => (
            StatusCode::CONFLICT,
            format!(
                "Commit {} doesn't run: release {} was rolled back.",
                run.title(),
                run.release
            ),
        ),
        Some(run) if run.result == RunResult::Succeeded && run.is_unchanged => (
            StatusCode::OK,
            format!("Commit {} changes nothing in the stack.", run.title()),
        ),
        Some(run) if run.result == RunResult::Succeeded => (
            StatusCode::OK,
            format!("The deploy of commit {} has succeeded.", run.title()),
        ),
        Some(run) => (
            StatusCode::UNPROCESSABLE_ENTITY,
            format!(
                "Commit {} has failed: {}\nResult: {}",
                run.title(),
                run.reason,
                run.long_label()
            ),
        ),
        None if source.is_paused => refusal("the source is paused"),
        None if !source.failure.is_empty() => refusal(&source.failure),
        None => refusal("it is not the newest one of the branch, or that of the highest tag"),
    })
}
