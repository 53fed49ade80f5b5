//! `POST run`: runs the body as a command with the settings of a service, like `clusterctl service run`.

use super::caller::Caller;
use super::tail::Tail;
use crate::fields::{FORM_MAX, Fields};
use crate::response::Response;
use crate::session::reason;
use api::Streaming;
use api::proto::exec_input::Input;
use api::proto::exec_output::Output;
use api::proto::{ExecInput, ExecOutput, ExecStart};
use futures_util::stream;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use tonic::{Code, Status};

/// Characters that a shell would interpret, and that a program would get among its arguments.
const SHELL_OPERATORS: &str = "&|;<>\n";

pub(super) async fn answer(
    caller: &Caller,
    query: &Fields,
    body: &mut Incoming,
) -> Result<Response, Status> {
    let target = match query.get("service") {
        "" => {
            return Err(Status::invalid_argument(
                "the command needs a service; name it in the URL, as in ?service=web",
            ));
        }
        name => caller.service_name(name).await?,
    };
    let args = read_command(body).await?;
    caller.check_again().await?;
    let start = ExecStart {
        target,
        args,
        ..ExecStart::default()
    };
    let inputs =
        [Input::Start(start), Input::StdinEnd(true)].map(|input| ExecInput { input: Some(input) });
    let messages = caller
        .client()
        .run_command(stream::iter(inputs))
        .await?
        .into_inner();

    let mut output = Tail::default();
    let ended = collect(messages, &mut output).await;
    let problem = match &ended {
        // A cut dump must not pass for a whole one.
        Ok(0) if output.is_cut() => Some(
            "the command has succeeded, but its output has more than 1 MB and is incomplete here"
                .to_owned(),
        ),
        Ok(0) => None,
        Ok(code) => Some(format!("the command has exited with code {code}")),
        Err(status) if status.code() == Code::Unauthenticated => return Err(status.clone()),
        Err(status) => Some(reason(status).to_owned()),
    };
    let mut response = match problem {
        None => output.into_response(StatusCode::OK),
        Some(problem) => {
            output.push_line(&format!("error: {problem}"));
            output.into_response(StatusCode::UNPROCESSABLE_ENTITY)
        }
    };
    if let Ok(code) = ended {
        response.headers_mut().insert("x-exit-code", code.into());
    }
    Ok(response)
}

/// Splits the body into words, with the quotes of a shell.
async fn read_command(body: &mut Incoming) -> Result<Vec<String>, Status> {
    let Ok(content) = Limited::new(body, FORM_MAX).collect().await else {
        return Err(Status::out_of_range(format!(
            "a command may have {FORM_MAX} bytes"
        )));
    };
    let text = String::from_utf8_lossy(&content.to_bytes()).replace("\r\n", "\n");
    let words = shlex::split(text.trim_start_matches('\u{feff}'))
        .ok_or_else(|| Status::invalid_argument("a quote in the command has no end"))?;
    if words.is_empty() {
        return Err(Status::invalid_argument(
            "there is no command; send it as the body, as with curl -d 'ls -l'",
        ));
    }
    if let Some(operator) = unquoted_operator(text.trim()) {
        return Err(Status::invalid_argument(format!(
            "the command has {operator:?}, but runs without a shell; write sh -c \"COMMAND\""
        )));
    }
    Ok(words)
}

fn unquoted_operator(command: &str) -> Option<char> {
    let mut quote = None;
    let mut characters = command.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None | Some('"'), '\\') => _ = characters.next(),
            (None, '"' | '\'') => quote = Some(character),
            (None, _) if SHELL_OPERATORS.contains(character) => return Some(character),
            (Some(open), _) if open == character => quote = None,
            _ => {}
        }
    }
    None
}

/// Reads both outputs, and returns the exit code.
async fn collect(mut messages: Streaming<ExecOutput>, output: &mut Tail) -> Result<i32, Status> {
    while let Some(message) = messages.message().await? {
        match message.output {
            Some(Output::Stdout(bytes) | Output::Stderr(bytes)) => output.push(&bytes),
            Some(Output::ExitCode(code)) => return Ok(code),
            None => {}
        }
    }
    Err(Status::unavailable(
        "the connection to the leader was lost, which ends the command",
    ))
}
