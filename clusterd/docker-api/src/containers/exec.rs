//! Endpoints for additional processes in a container.

use super::attach;
use super::detach_keys::DetachKeys;
use super::logs::OutputFormat;
use crate::protocol::{Request, Response, Result, refuse_unknown, response};
use engine::{Container, Engine, ExecRequest, ExecState};
use http::StatusCode;
use runtime::{ExecSpec, TerminalSize};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// Body of `create` and of `start`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Body {
    cmd: Vec<String>,
    env: Vec<String>,
    user: String,
    working_dir: String,
    tty: Option<bool>,
    console_size: Option<[u16; 2]>,
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach: bool,
    #[serde(alias = "detachKeys")]
    detach_keys: String,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl Body {
    fn size(&self) -> Option<TerminalSize> {
        self.console_size
            .map(|[rows, columns]| TerminalSize { rows, columns })
    }
}

pub(super) async fn create(
    engine: &Engine,
    container: &Container,
    mut request: Request,
) -> Result<Response> {
    let mut body: Body = request.json().await?;
    // Some clients repeat the container's id. All processes of a privileged container are privileged.
    let is_privileged = container.record().config.spec.privileged;
    body.rest.retain(|key, _| {
        !(["Container", "containerId"].contains(&key.as_str())
            || (is_privileged && key == "Privileged"))
    });
    refuse_unknown("Exec", &body.rest)?;
    DetachKeys::parse(&body.detach_keys)?;
    // `-e NAME` of a variable that the client doesn't have.
    body.env.retain(|entry| entry.contains('='));
    let exec = ExecRequest {
        spec: ExecSpec {
            terminal: (body.tty == Some(true)).then(|| body.size().unwrap_or_default()),
            args: body.cmd,
            env: body.env,
            cwd: (!body.working_dir.is_empty()).then(|| body.working_dir.into()),
            ..ExecSpec::default()
        },
        user: body.user,
        stdin: body.attach_stdin,
        stdout: body.attach_stdout,
        stderr: body.attach_stderr,
        detach_keys: body.detach_keys,
    };
    Ok(response::created(
        &json!({ "Id": engine.create_exec(container, exec)? }),
    ))
}

pub(super) async fn start(engine: &Engine, id: &str, mut request: Request) -> Result<Response> {
    let body: Body = request.json().await?;
    let exec = &engine.find_exec(id)?.1.request;
    let streams = engine.start_exec(id, body.detach, body.size()).await?;
    if body.detach {
        return Ok(response::empty(StatusCode::OK));
    }
    let format = OutputFormat {
        tty: body.tty.unwrap_or(exec.spec.terminal.is_some()),
        stdout: exec.stdout,
        stderr: exec.stderr,
    };
    Ok(attach::respond(
        format,
        DetachKeys::parse(&exec.detach_keys)?,
        None,
        Some(streams),
        request,
    ))
}

pub(super) async fn resize(engine: &Engine, id: &str, request: Request) -> Result<Response> {
    engine
        .find_exec(id)?
        .1
        .resize(attach::terminal_size(&request)?)
        .await?;
    Ok(response::empty(StatusCode::OK))
}

pub(super) fn inspect(engine: &Engine, id: &str) -> Result<Response> {
    let (container, exec) = engine.find_exec(id)?;
    let (pid, exit_code) = match exec.state() {
        ExecState::Created { .. } => (None, None),
        ExecState::Starting => (Some(0), None),
        ExecState::Running { pid, .. } => (Some(pid), None),
        ExecState::Exited { code, .. } => (None, Some(code)),
    };
    let request = &exec.request;
    Ok(response::json(&json!({
        "ID": id,
        "ContainerID": container.id,
        "Running": pid.is_some(),
        "Pid": pid.unwrap_or(0),
        "ExitCode": exit_code,
        "OpenStdin": request.stdin,
        "OpenStdout": request.stdout,
        "OpenStderr": request.stderr,
        "ProcessConfig": {
            "entrypoint": request.spec.args.first(),
            "arguments": request.spec.args.get(1..),
            "tty": request.spec.terminal.is_some(),
            "user": request.user,
            "privileged": container.record().config.spec.privileged,
        },
    })))
}
