//! Endpoints for additional processes in a container.

use super::detach_keys::DetachKeys;
use super::logs::OutputFormat;
use super::{attach, settings};
use crate::protocol::{Request, Response, Result, response};
use docker_types::container::Created;
use docker_types::exec::{Create, Details, Process, Start};
use engine::{Container, Engine, ExecRequest, ExecState};
use http::StatusCode;
use runtime::{ExecSpec, TerminalSize};

fn size(console_size: Option<[u16; 2]>) -> Option<TerminalSize> {
    console_size.map(|[rows, columns]| TerminalSize { rows, columns })
}

pub(super) async fn create(
    engine: &Engine,
    container: &Container,
    mut request: Request,
) -> Result<Response> {
    let mut body: Create = request.json().await?;
    DetachKeys::parse(&body.detach_keys)?;
    settings::check_env(&body.env)?;
    // `-e NAME` of a variable that the client doesn't have.
    body.env.retain(|entry| entry.contains('='));
    let exec = ExecRequest {
        spec: ExecSpec {
            terminal: body
                .tty
                .then(|| size(body.console_size).unwrap_or_default()),
            args: body.cmd,
            env: body.env,
            cwd: (!body.working_dir.is_empty()).then(|| body.working_dir.into()),
            capabilities: body.privileged.then(agent::shared::all_capabilities),
            ..ExecSpec::default()
        },
        user: body.user,
        stdin: body.attach_stdin,
        stdout: body.attach_stdout,
        stderr: body.attach_stderr,
        detach_keys: body.detach_keys,
    };
    let id = engine.create_exec(container, exec).await?;
    Ok(response::created(&Created { id }))
}

pub(super) async fn start(engine: &Engine, id: &str, mut request: Request) -> Result<Response> {
    let body: Start = request.json().await?;
    let exec = &engine.find_exec(id)?.1.request;
    let streams = engine
        .start_exec(id, body.detach, size(body.console_size))
        .await?;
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
    let mut args = request.spec.args.iter().cloned();
    Ok(response::json(&Details {
        id: id.to_owned(),
        container_id: container.id.clone(),
        running: pid.is_some(),
        pid: pid.unwrap_or(0),
        exit_code,
        open_stdin: request.stdin,
        open_stdout: request.stdout,
        open_stderr: request.stderr,
        process_config: Process {
            entrypoint: args.next().unwrap_or_default(),
            arguments: args.collect(),
            tty: request.spec.terminal.is_some(),
            user: request.user.clone(),
            privileged: request.spec.capabilities.is_some()
                || container.record().config.spec.privileged,
        },
    }))
}
