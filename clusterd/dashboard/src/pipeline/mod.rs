//! `/stacks/STACK/ACTION`: the requests of a pipeline with a deploy token.
//!
//! The token is checked before the body is read. Each call then has the token's own principal, so the managers decide its rights.

mod caller;
mod deploy;
mod logs;
mod open_requests;
mod rollback;
mod run;
mod status;
mod tail;

pub(crate) use open_requests::OpenRequests;

use crate::fields::Fields;
use crate::response::{self, Response, code_of};
use crate::server::Dashboard;
use crate::session::reason;
use caller::Caller;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Longest time of a request. The proxy waits longer.
const REQUEST_BOUND: Duration = Duration::from_mins(50);
/// Time for which the body of a refused request is discarded.
const LINGER: Duration = Duration::from_secs(2);
const RETRY_SECONDS: u32 = 5;

#[derive(Clone, Copy)]
enum Action {
    Deploy,
    Status,
    Logs,
    Rollback,
    Run,
}

impl Action {
    fn parse(method: &str, name: &str) -> Result<Self, Status> {
        match (method, name) {
            ("POST", "deploy") => Ok(Self::Deploy),
            ("GET", "status") => Ok(Self::Status),
            ("GET", "logs") => Ok(Self::Logs),
            ("POST", "rollback") => Ok(Self::Rollback),
            ("POST", "run") => Ok(Self::Run),
            _ => Err(Status::not_found(format!(
                "there is no such request as {method} {name:?}; a token can POST to deploy, rollback and run, and GET status and logs"
            ))),
        }
    }

    /// Reads the query. An unknown parameter, such as `data` in a rollback, must not seem to have worked.
    fn query(self, text: &str) -> Result<Fields, Status> {
        let known: &[&str] = match self {
            Self::Deploy => &["message"],
            Self::Status => &[],
            Self::Logs => &["service", "tail"],
            Self::Rollback => &["to"],
            Self::Run => &["service"],
        };
        let query = Fields::parse(text.as_bytes());
        if let Some(name) = query.names().find(|name| !known.contains(name)) {
            let list = if known.is_empty() {
                "none".to_owned()
            } else {
                format!("only ?{}=", known.join("= and ?"))
            };
            return Err(Status::invalid_argument(format!(
                "this request has no parameter {name:?}; it takes {list}"
            )));
        }
        Ok(query)
    }
}

/// Answers a request whose path continues with `path` after `/stacks/`.
pub(crate) async fn answer(
    dashboard: &Dashboard,
    path: &str,
    request: Request<Incoming>,
) -> Response {
    let (head, mut body) = request.into_parts();
    let response = match timeout(REQUEST_BOUND, serve(dashboard, path, &head, &mut body)).await {
        Ok(Ok(response)) => response,
        Ok(Err(status)) => refusal(&status),
        Err(_) => refusal(&Status::unavailable(format!(
            "there is no result after {} minutes; a command has been stopped, and a deploy or a rollback goes on",
            REQUEST_BOUND.as_secs() / 60
        ))),
    };
    // A close with unread bytes would reset the connection, and the sender would miss the answer.
    tokio::spawn(timeout(LINGER, async move {
        while let Some(Ok(_)) = body.frame().await {}
    }));
    response
}

async fn serve(
    dashboard: &Dashboard,
    path: &str,
    head: &Parts,
    body: &mut Incoming,
) -> Result<Response, Status> {
    let (stack, name) = path.split_once('/').unwrap_or((path, ""));
    let caller = Caller::authenticate(dashboard, &head.headers, stack).await?;
    let action = Action::parse(head.method.as_str(), name.trim_matches('/'))?;
    let query = action.query(head.uri.query().unwrap_or_default())?;
    let _place = dashboard.pipeline_requests.enter(stack)?;
    match action {
        Action::Deploy => deploy::answer(&caller, &query, body).await,
        Action::Status => status::answer(&caller).await,
        Action::Logs => logs::answer(&caller, &query).await,
        Action::Rollback => rollback::answer(&caller, &query, body).await,
        Action::Run => run::answer(&caller, &query, body).await,
    }
}

fn refusal(status: &Status) -> Response {
    let text = match status.code() {
        Code::Unauthenticated => {
            "the token is wrong or empty, has expired, or was revoked; send a valid one as \"Authorization: Bearer TOKEN\""
        }
        _ => reason(status),
    };
    let code = code_of(status);
    let mut response = response::text(code, &format!("error: {text}"));
    if code == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    } else if code == StatusCode::SERVICE_UNAVAILABLE {
        response
            .headers_mut()
            .insert(RETRY_AFTER, RETRY_SECONDS.into());
    }
    response
}

/// Returns the value of a parameter that is a number, if the query has it.
fn number(query: &Fields, name: &str) -> Result<Option<u32>, Status> {
    if query.names().all(|given| given != name) {
        return Ok(None);
    }
    match query.get(name).parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(Status::invalid_argument(format!("?{name}= needs a number"))),
    }
}
